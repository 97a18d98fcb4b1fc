/**
 * Writes `docs/reference/commands.md` from the command table; with `--check`, fails if the file is out of
 * date. Always fails if a command of Redis 7.0.15 (`redis-7.0.15-commands.txt`) is neither supported nor
 * declared absent with a reason.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { commandTable } from '../src/server/commands/table.ts';
import { versionNumber } from '../src/store/base/redis-version.ts';
import type { CommandSpec } from '../src/store/command.ts';
import { fixedSettings, NEW_CLUSTER_SETTINGS, settings } from '../src/store/replicated/settings.ts';
import { writeOrCheck } from './generated.ts';
import {
  aliases,
  constantSettings,
  inertSettings,
  rejectedSettings,
} from '../src/store/replicated/tuning.ts';

const REDIS_COMMANDS = join(import.meta.dirname, 'redis-7.0.15-commands.txt');

/** The sections of the page: one for each command group in the command table, as on redis.io. */
const SECTIONS: readonly (readonly [group: string, title: string])[] = [
  ['string', 'Strings'],
  ['generic', 'Keys'],
  ['list', 'Lists'],
  ['hash', 'Hashes'],
  ['set', 'Sets'],
  ['sorted-set', 'Sorted sets'],
  ['stream', 'Streams'],
  ['bitmap', 'Bitmaps'],
  ['hyperloglog', 'HyperLogLogs'],
  ['geo', 'Geospatial indexes'],
  ['bf', 'Bloom filters'],
  ['json', 'JSON documents'],
  ['pubsub', 'Publish and subscribe'],
  ['transactions', 'Transactions'],
  ['scripting', 'Scripts and functions'],
  ['connection', 'Connections'],
  ['cluster', 'Cluster'],
  ['server', 'Server'],
  ['lock', 'Leases and locks'],
  ['kvorum', 'Sessions'],
];

const SETTINGS_NOTE = `## Parameters of CONFIG SET

Parameters are stored in the log. They are the same on all nodes and survive restarts and failovers:
`;

const HEAD = `# Commands

<!-- Written by scripts/command-docs.ts from the command table: change the declarations there, then run npm run docs. -->

The commands follow Redis 8.6: arguments, replies and error messages are the same, over RESP2 and RESP3. Random tests compare them
with a real server. The additions of Valkey up to 9.1 are supported too, and the newer commands have [examples](#examples-of-newer-commands).
These differences apply to all commands:

- Writes go through the log: the reply is sent when a majority has the write on disk. A follower redirects commands
  on keys with \`-MOVED\`, or forwards them to the leader; see [Clients](../guides/clients.md).
- Modules can't be loaded; this page lists the module commands that are built in.
- In a transaction, commands that a node handles locally, such as \`INFO\`, run after all others. [A few](consistency.md#transactions) are rejected there.

The last column describes how individual commands intentionally differ from Redis; edge cases are listed in
[test/differential/README.md](../../test/differential/README.md). For commands that a node handles locally, it also gives their
[consistency](consistency.md#local-commands-and-pushes).

`;

const TAIL = `
## Examples of newer commands

### Compare-and-set

The comparison and the write are one atomic step in the log. If several clients try to replace the same value, exactly one succeeds, even across
a failover. This example acquires, extends and releases a lock (replies follow \`#\`):

\`\`\`
SET lock ann NX PX 30000        # OK
SET lock ann IFEQ ann PX 30000  # OK
DELEX lock IFEQ bob             # 0
DELEX lock IFEQ ann             # 1
\`\`\`

For a long value, compare its digest instead. The digest is a 64-bit XXH3 hash, which does not protect against deliberate collisions.

\`\`\`
SET page draft
DIGEST page                            # 1aefdd99bbf79cc5
SET page final IFDEQ 1aefdd99bbf79cc5  # OK
SET page other IFDEQ 1aefdd99bbf79cc5  # nil
MSETEX 2 page x index y NX EX 60       # 0
\`\`\`

\`SET\` with \`IFNE\` or \`IFDNE\` creates a missing key. After \`-UNKNOWN\`, a retried comparison can fail because the first attempt succeeded. Use a
[session](../guides/sessions.md) to get the result of the first attempt.

### Streams as queues

\`CLAIM\` first delivers entries that have been pending for the given number of milliseconds, and then new ones. Each entry comes with its idle
time and its number of earlier deliveries. With \`BLOCK\`, the command also waits for a pending entry to reach that idle time. \`ACKED\` removes only
entries that all groups have acknowledged.

\`\`\`
XGROUP CREATE jobs workers 0 MKSTREAM
XADD jobs 1 task mail
XREADGROUP GROUP workers ann CLAIM 60000 STREAMS jobs >  # [[jobs [[1-0 [task mail] 0 0]]]]
XTRIM jobs MAXLEN 0 ACKED                                # 0
XACKDEL jobs workers ACKED IDS 1 1-0                     # [1]
\`\`\`

\`XNACK\` from Redis 8.8 releases entries that a consumer cannot process. They stay pending without a consumer, and \`CLAIM\` delivers them first, in the
order of their release. \`SILENT\` decrements the delivery count, \`FAIL\` keeps it, and \`FATAL\` sets it to the maximum. While a group has released
entries, \`XINFO STREAM FULL\` shows their \`nacked-count\`, and the stream's \`DUMP\` has the format of Redis 8.8.

### Idempotent producers

With \`IDMP\`, a producer passes its own ID and a message ID. A repeated \`XADD\` adds nothing and returns the ID of the original entry, so it is safe
to retry after \`-UNKNOWN\` or a failover. \`IDMPAUTO\` derives the message ID from the fields and values.

\`\`\`
XADD orders 4102444800000-1 item cup
XADD orders IDMP shop order-7 * item tea  # 4102444800000-2
XADD orders IDMP shop order-7 * item tea  # 4102444800000-2
XCFGSET orders IDMP-DURATION 600          # OK
\`\`\`

- A stream remembers the newest 100 messages of each producer for 100 seconds. \`XCFGSET\` raises these limits, up to 10,000 messages and one day.
  Changing them clears the remembered messages. \`XINFO STREAM\` shows the limits and the counts.
- As in Redis, the age of a message is computed from the timestamp in its entry ID. With IDs in the future, as above, it is remembered for longer.
- A message takes about 256 bytes plus its IDs. Each \`XADD\` to the stream frees up to eight expired messages.
- Snapshots, backups, slot migrations, \`COPY\` and [imports](../operations/formats.md#idempotent-producers) preserve the messages and the limits.
  \`DUMP\`, \`RESTORE\` and exports to files do not. A live export does, if Redis has \`XIDMPRECORD\`.

### Counters with bounds

\`INCREX\` from Redis 8.8 returns the new value and the applied increment. If the result would be out of bounds, it changes nothing. With \`SATURATE\`, it
stores the bound instead. With \`ENX\`, it keeps an existing expiry time.

\`\`\`
INCREX quota BYINT 7 UBOUND 10 EX 60 ENX  # [7 7]
INCREX quota BYINT 7 UBOUND 10 EX 60 ENX  # [7 0]
INCREX quota BYINT 7 UBOUND 10 SATURATE   # [10 3]
\`\`\`

### Other additions

With \`AGGREGATE COUNT\` from Redis 8.8, a member's score in a union or intersection is the sum of the weights of the sets that contain it.

As in Valkey, scripts may write \`server\` instead of \`redis\`. That name is not available while a library is loading.

## The reported version

\`INFO\`, \`HELLO\` and scripts report Redis 8.6.0, because client libraries treat the version as a lower bound: a lower one could only disable
features that work. \`kvorum_version\` in \`INFO\` is the kvorum release.

## What Redis 8.8 has and kvorum lacks

| feature | commands or settings |
|---|---|
| arrays | \`ARCOUNT\`, \`ARDEL\`, \`ARDELRANGE\`, \`ARGET\`, \`ARGETRANGE\`, \`ARGREP\`, \`ARINFO\`, \`ARINSERT\`, \`ARLASTITEMS\`, \`ARLEN\`, \`ARMGET\`, \`ARMSET\`, \`ARNEXT\`, \`AROP\`, \`ARRING\`, \`ARSCAN\`, \`ARSEEK\`, \`ARSET\` |
| vector sets | \`VADD\`, \`VCARD\`, \`VDIM\`, \`VEMB\`, \`VGETATTR\`, \`VINFO\`, \`VISMEMBER\`, \`VLINKS\`, \`VRANDMEMBER\`, \`VRANGE\`, \`VREM\`, \`VSETATTR\`, \`VSIM\` |
| search and time series | \`FT.*\`, \`TS.*\` |
| probabilistic types other than Bloom filters and HyperLogLogs | \`CF.*\`, \`CMS.*\`, \`TDIGEST.*\`, \`TOPK.*\` |
| other modules | \`MODULE LOAD\`, \`loadmodule\` |
| eviction of the least recently modified keys | \`allkeys-lrm\`, \`volatile-lrm\` |
| notifications about single hash fields, and about arrays | the flags \`S\`, \`T\`, \`I\`, \`V\` and \`a\` of \`notify-keyspace-events\` |
| statistics of CPU time, memory and traffic for each slot | \`CLUSTER SLOT-STATS\` has only \`key-count\` |
| Unix sockets, and renamed commands | \`unixsocket\`, \`rename-command\` |
| Redis's own replication, resharding and debugging | the [unsupported commands](#unsupported-commands) |

Use \`COMMAND INFO\` to check whether a command is available.
Libraries that need search, such as LangGraph's checkpointer and Redis OM, get \`ERR unknown command\`, which the node [reports](../operations/monitoring.md#limits).
`;

interface Row {
  readonly name: string;
  readonly spec: CommandSpec;
}

/** Every command and subcommand, as a client writes it. */
function rows(): Row[] {
  const specs = [...new Set<CommandSpec>(commandTable.values())];
  return specs
    .flatMap((spec) => [spec, ...(spec.subcommands ?? [])])
    .map((spec) => ({ name: spec.name.replace('|', ' '), spec }));
}

function cell(text: string): string {
  return text.replaceAll('|', '\\|').replaceAll('<', '&lt;').replace(/\.$/, '');
}

function hasHelp({ name, subcommands }: CommandSpec): boolean {
  return subcommands?.some((subcommand) => subcommand.name === `${name}|help`) === true;
}

function consistencyNote(spec: CommandSpec): string {
  if (!('consistency' in spec) || hasHelp(spec)) return '';
  if (spec.consistency === 'node') return 'Consistency: node.';
  return 'isNodeOnly' in spec ? 'Consistency: cluster or node, by its arguments.' : 'Consistency: cluster.';
}

function rowText({ name, spec }: Row): string {
  const newer = versionNumber(spec.since) > versionNumber('7.0.15');
  const notes = [
    newer ? `Since ${spec.ofValkey === true ? 'Valkey' : 'Redis'} ${spec.since}.` : '',
    spec.differs ?? '',
    consistencyNote(spec),
  ].filter((note) => note !== '');
  const line = `${name.toUpperCase()} ${spec.usage ?? ''}`.trimEnd().replaceAll('|', '\\|');
  const title = `\`${line}\`${hasHelp(spec) ? `, \`${name.toUpperCase()} HELP\`` : ''}`;
  return `| ${title} | ${spec.since} | ${cell(spec.summary)} | ${notes.join(' ').replaceAll('|', '\\|')} |\n`;
}

/** Returns the whole text of the page. Throws if a command is missing or has no section. */
export function commandDocs(): string {
  const all = rows();
  const names = new Set(all.map(({ name }) => name));
  const missing = readFileSync(REDIS_COMMANDS, 'utf8')
    .trim()
    .split('\n')
    .filter((name) => !names.has(name));
  if (missing.length > 0)
    throw new Error(
      `commands of Redis that are neither in the table nor absent with a reason: ${missing.join(', ')}`,
    );
  const groups = new Set(SECTIONS.map(([group]) => group));
  const homeless = all.filter(({ spec }) => !groups.has(spec.group));
  if (homeless.length > 0)
    throw new Error(`commands of groups without a section: ${homeless.map(({ name }) => name).join(', ')}`);
  // HELP is listed in the row of its container command.
  const there = all.filter(({ name, spec }) => spec.absent !== true && !name.endsWith(' help'));
  const absent = all.filter(({ spec }) => spec.absent === true);
  const sections = SECTIONS.map(([group, title]) =>
    section(
      title,
      there.filter(({ spec }) => spec.group === group),
    ),
  );
  return [HEAD, contents(), ...sections, without(absent), parameters(), TAIL].join('');
}

function contents(): string {
  const titles = [...SECTIONS.map(([, title]) => title), 'Unsupported commands', 'Parameters of CONFIG SET'];
  const links = titles.map((title) => `[${title}](#${title.toLowerCase().replaceAll(' ', '-')})`);
  return `${links.join(' · ')}\n`;
}

function section(title: string, found: readonly Row[]): string {
  const sorted = [...found].sort((one, other) => (one.name < other.name ? -1 : 1));
  return `\n## ${title}\n\n| command | since | description | differences |\n|---|---|---|---|\n${sorted.map(rowText).join('')}`;
}

function without(absent: readonly Row[]): string {
  const sorted = [...absent].sort((one, other) => (one.name < other.name ? -1 : 1));
  const lines = sorted.map(({ name, spec }) => `| \`${name.toUpperCase()}\` | ${cell(spec.summary)} |\n`);
  return `\n## Unsupported commands\n\nThese commands return an error that gives the reason and the alternative:\n\n| command | reply |\n|---|---|\n${lines.join('')}`;
}

function shown(value: string): string {
  return value === '' ? '""' : value;
}

function parameters(): string {
  const lines = [...settings.values()].map(
    ({ name, initial, summary }) =>
      `| \`${name}\` | \`${shown(NEW_CLUSTER_SETTINGS.get(name) ?? initial)}\` | ${cell(summary)} |\n`,
  );
  const fixed = [...fixedSettings, ...constantSettings].flatMap(([name, value]) =>
    value === null ? [] : [`\`${name}\` (\`${shown(value)}\`)`],
  );
  const listed = (names: Iterable<string>): string =>
    Array.from(names, (name) => `\`${name}\``)
      .sort()
      .join(', ');
  const refused = rejectedSettings.map(({ patterns, reason }) => `| ${listed(patterns)} | ${reason} |\n`);
  return `\n${SETTINGS_NOTE}\n| parameter | default | meaning |\n|---|---|---|\n${lines.join('')}
These parameters are stored and reported, but have **no effect**, even on OBJECT ENCODING or on trimming with \`~\`: ${listed(inertSettings.keys())}.

These parameters can only be set to their current value: ${fixed.join(', ')}.

\`requirepass\` sets the password of the user \`default\`, or removes it if empty. It must be the only parameter, needs permission to run
\`ACL SETUSER\` as well, and is not shown by \`CONFIG GET\`.

These aliases are also accepted: ${listed(aliases.keys())}.

All remaining parameters of Redis and Valkey are rejected:

| parameters | reason |
|---|---|
${refused.join('')}`;
}

if (import.meta.main) writeOrCheck('docs/reference/commands.md', commandDocs());
