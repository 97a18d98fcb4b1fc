/**
 * Until an upgrade is finalized, nodes of both releases run the same entries and read each other's snapshots.
 * Both stores run in this process.
 */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import * as library from '../../src/embedded/index.ts';
import { type Call, type DataCommand, isKnownAt } from '../../src/store/command.ts';
import { BatchEncoder } from '../../src/store/encoding/batch.ts';
import { loggedCommand, optionTooNew } from '../../src/store/encoding/logged.ts';
import { FORMAT_OF_ALL, FORMAT_OF } from '../../src/store/entry-format.ts';
import type { Once } from '../../src/store/replicated/exactly-once.ts';
import { settings } from '../../src/store/replicated/settings.ts';
import { StateMachine } from '../../src/store/state-machine.ts';
import * as table from '../../src/store/table.ts';
import { commandOf, type Group, Source } from '../differential/group.ts';
import { commandsFor } from '../differential/newer-recordings.ts';
import { NEWER } from '../differential/newer.ts';
import { replicatedGroups } from '../replicas/commands.ts';
import { folder } from '../support/resources.ts';
import { PreviousRelease } from './release.ts';

const SEEDS = 25;
const ENTRIES = 60;
/** At this entry, each store is replaced with one restored from the other's snapshot. */
const SNAPSHOT_AT = 30;
const START = 1_700_000_000_000;

let before: PreviousRelease;
let StoreBefore: typeof StateMachine;
let groups: readonly Group[];

beforeAll(async () => {
  before = await PreviousRelease.checkOut();
  ({ Store: StoreBefore } = await before.load<{ Store: typeof StateMachine }>('store/store.ts'));
  groups = await replicatedGroups();
});

afterAll(() => before?.remove());

function commandsOf({ dataCommands, dataSubcommands }: typeof table): Map<string, DataCommand> {
  return new Map([...dataCommands, ...dataSubcommands]);
}

test('commands of the previous release keep their metadata, and new commands declare a minimum cluster version', async () => {
  const old = commandsOf(await before.load<typeof table>('store/table.ts'));
  const now = commandsOf(table);
  const facts = ({ write, arity, keys, flags, categories }: DataCommand): unknown => ({
    write,
    arity,
    keys,
    flags,
    categories,
  });
  for (const [name, command] of old) {
    const same = now.get(name);
    expect(same && facts({ ...same, ...same.beforeFormat8, ...same.beforeFormat6 }), name).toEqual(
      facts(command),
    );
  }
  const untold = [...now.values()].filter(
    ({ name, clusterVersion = 0 }) => !old.has(name) && clusterVersion <= FORMAT_OF_ALL,
  );
  expect(untold.map(({ name }) => name)).toEqual([]);
});

/**
 * CONFIG SET of a new setting would change only some members, so new settings must wait for a newer cluster
 * version.
 */
test('both releases accept the same settings', async () => {
  const old = await before.load<{ settings: typeof settings }>('store/settings.ts');
  const isAccepted = (name: string): boolean => {
    const args = ['config', 'set', name, 'K'];
    return optionTooNew({ command: loggedCommand(args, false)!, args }, FORMAT_OF_ALL) === null;
  };
  expect([...settings.keys()].filter(isAccepted)).toEqual([...old.settings.keys()]);
});

/**
 * Returns an entry with random writes, as a leader of this release makes it before the upgrade is finalized.
 */
function writeEntry(encoder: BatchEncoder, source: Source, chosen: readonly Group[]): string[][] {
  const asked: string[][] = [];
  for (let left = 1 + source.below(4); left > 0; left -= 1) {
    const calls: Call[] = [];
    for (let size = source.chance(0.2) ? 4 : 1; size > 0; size -= 1) {
      const args = commandOf(source.pick(chosen), source);
      const command = loggedCommand(args, false);
      if (command !== undefined && isKnownAt(command, FORMAT_OF_ALL)) calls.push({ command, args });
    }
    const [first] = calls;
    if (first === undefined) continue;
    asked.push(...calls.map(({ args }) => [...args]));
    const once = source.chance(0.2) ? nameOf(source) : null;
    if (calls.length === 1) encoder.addCommand(first.args, once);
    else encoder.addTransaction(calls, [], once);
  }
  return asked;
}

/** Returns a random idempotency key or session sequence number. The first entry opens session 1. */
function nameOf(source: Source): Once {
  if (source.chance(0.3)) return { kind: 'key', key: source.member(), fingerprint: source.member() };
  return { kind: 'session', session: 1, sequence: 1 + source.below(20) };
}

function copyOf(from: StateMachine, To: typeof StateMachine): StateMachine {
  const encoder = from.startSnapshot();
  const copy = new To();
  const decoder = copy.beginRestore();
  for (let piece = encoder.next(1 << 16); piece !== null; piece = encoder.next(1 << 16)) decoder.push(piece);
  decoder.finish();
  return copy;
}

test("both releases reach the same state from random writes, and read each other's snapshots", () => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const source = new Source(seed);
    const encoder = new BatchEncoder();
    const chosen = [source.pick(groups), source.pick(groups)];
    let [old, now] = [new StoreBefore(), new StateMachine()];
    let time = START;
    encoder.addCommand(['KVORUM.SESSION', 'OPEN']);
    for (let index = 1; index <= ENTRIES; index += 1) {
      const asked = index === 1 ? [] : writeEntry(encoder, source, chosen);
      time += source.below(60);
      const payload = encoder.finish(time);
      old.applyBatch(index, payload);
      now.applyBatch(index, payload);
      if (index === SNAPSHOT_AT) [old, now] = [copyOf(now, StoreBefore), copyOf(old, StateMachine)];
      expect(now.digest(), `seed ${seed}, entry ${index}: ${JSON.stringify(asked)}`).toBe(old.digest());
    }
  }
});

test.each([...NEWER.redis, ...NEWER.valkey])(
  'scripts get the same replies to the newer $name commands in both releases',
  (group) => {
    const script = "redis.call('SET', 'seen', cmsgpack.pack(redis.pcall(unpack(ARGV))))";
    const encoder = new BatchEncoder();
    const [old, now] = [new StoreBefore(), new StateMachine()];
    for (const [at, args] of commandsFor(group, 1).entries()) {
      encoder.addCommand(['EVAL', script, '0', ...args]);
      const payload = encoder.finish(START);
      for (const store of [old, now]) store.applyBatch(at + 1, payload);
      expect(now.peek('seen'), args.join(' ')).toBe(old.peek('seen') ?? 'a reply');
    }
  },
);

test('entries of format 7 behave exactly as in release 0.4.0, including the memory addresses in scripts', async () => {
  const release = await PreviousRelease.checkOut('0.4.0');
  onTestFinished(() => release.remove());
  const previous = await release.load<{ StateMachine: typeof StateMachine }>('store/state-machine.ts');
  const script = "redis.call('SET', 'seen', cmsgpack.pack(redis.pcall(unpack(ARGV)), tostring({})))";
  for (const [seed, group] of groups.entries()) {
    const source = new Source(seed);
    const encoder = new BatchEncoder();
    const [old, now] = [new previous.StateMachine(), new StateMachine()];
    const commands = Array.from({ length: 300 }, () => commandOf(group, source));
    for (const [at, args] of commands
      .filter((each) => !each.some((arg) => /^#?\d{7,10}$/.test(arg)))
      .entries()) {
      const isScript = /^(?:eval|fcall)/i.test(args[0] ?? '') && loggedCommand(args, false) !== undefined;
      encoder.format = FORMAT_OF.shards;
      encoder.addCommand(isScript ? args : ['EVAL', script, '0', ...args]);
      const payload = encoder.finish(START + at);
      for (const store of [old, now]) store.applyBatch(at + 1, payload);
      expect(now.peek('seen'), args.join(' ')).toBe(old.peek('seen'));
    }
    expect(now.digest(), group.name).toBe(old.digest());
  }
});

test('both releases determine the same keys for a SORT in a script', () => {
  const encoder = new BatchEncoder();
  encoder.addCommand(['SET', 'secret', 'v']);
  encoder.addCommand(['ACL', 'SETUSER', 'ann', 'on', '~b*', '+@all']);
  const script = "redis.call('SET', 'b', 1) redis.call('SORT', 'b1', 'STORE', 'by', 'STORE', 'secret')";
  encoder.addCommand(['kvorum.as', 'ann', 'EVAL', script, '0']);
  const payload = encoder.finish(START);
  const [old, now] = [new StoreBefore(), new StateMachine()];
  for (const store of [old, now]) store.applyBatch(1, payload);
  expect(now.peek('b')).toBeDefined();
  expect(now.digest()).toBe(old.digest());
});

test('each release opens library stores that the other has written', async () => {
  const { open } = await before.load<typeof library>('embedded/index.ts');
  const directory = folder();
  const releases = [open, library.open, open, library.open, open];
  for (const [at, openStore] of releases.entries()) {
    const store = await openStore({ directory, valueCompression: 'gzip' });
    expect([...store.keys()].sort()).toEqual(releases.slice(0, at).map((_, written) => `key${written}`));
    await store.set(`key${at}`, 'value '.repeat(1000));
    // Tests both the log and a snapshot.
    if (at % 2 === 1) await store.snapshot();
    await store.close();
  }
});
