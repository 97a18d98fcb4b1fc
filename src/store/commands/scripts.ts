/**
 * EVAL, EVALSHA and SCRIPT. A script is written to the log as the client sent it, and runs on every node when
 * the entry is applied; see `src/store/scripts/engine.ts`. A replicated table caches scripts by SHA-1 digest,
 * so EVALSHA finds them on every node and after a restart.
 */
import type { Call, DataCommand, Run } from '../command.ts';
import { type Context, inputOf, memoryStateIn } from '../context.ts';
import { NOT_AN_INTEGER, rejectWith } from '../errors.ts';
import { keysCountedAt, type KeySpec } from '../key-specs.ts';
import {
  cachedScript,
  flushScripts,
  loadScript,
  useScript,
  useScriptInRead,
  visibleScript,
} from '../scripts/cache.ts';
import type { ReplyWriter } from '../reply.ts';
import type { CommandFinder } from '../scripts/calls.ts';
import { type CompiledScript, engine, type Prepared } from '../scripts/engine.ts';
import type { Image } from '../scripts/lua.ts';
import { codeFor, readCounts, runFor, type ScriptRun } from '../scripts/run.ts';
import { sha1OfScript } from '../scripts/sha1.ts';
import { readScript } from '../scripts/shebang.ts';
import { NO_KEYS } from './positions.ts';
import { commandsOf, type DataRow, internalCommand } from './rows.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { earlierRuns, parsedArguments } from '../estimate.ts';
import type { ReplicatedState } from '../replicated-state.ts';
import { compilationError, LIMIT_ERRORS, limitText } from '../limit-errors.ts';

const SHA1_CHARACTERS = 40;
export const NO_SCRIPT = 'NOSCRIPT No matching script. Please use EVAL.';
export const NOT_BUSY = 'NOTBUSY No scripts in execution right now.';

const compile = (code: string, followsRedis8: boolean): Prepared<CompiledScript> =>
  engine.script(code, followsRedis8);

/** Returns the compiled script. Rejects a script that fails to compile. */
function compiledScript(
  context: Context,
  body: string,
): Pick<ScriptRun, 'flags'> & { readonly image: Image } {
  const text = readScript(body, context.format);
  if (typeof text === 'string') rejectWith(text);
  const compiled = codeFor(context, text.code, compile);
  if (typeof compiled === 'string') rejectWith(compiled);
  if (compiled.kind === 'failed') rejectWith(compilationError(compiled.error));
  return { image: compiled.image, flags: text.flags };
}

/**
 * EVAL and EVALSHA. `readOnly`: their _RO forms.
 */
function runEval(finder: CommandFinder, bySha: boolean, readOnly: boolean): Run {
  return (context, args, reply) => {
    const [, script = ''] = args;
    if (bySha && script.length !== SHA1_CHARACTERS) rejectWith(NO_SCRIPT);
    const { keys, rest } = readCounts(args, NOT_AN_INTEGER);
    const sha = bySha ? script.toLowerCase() : sha1OfScript(script);
    const cached = visibleScript(context, sha) ?? null;
    const body = bySha ? inputOf(context, cached) : (cached ?? script);
    if (body === null) rejectWith(NO_SCRIPT);
    const { image, flags } = compiledScript(context, body);
    if (readOnly && !context.canRollBack) useScriptInRead(context, sha, body);
    else if (cached !== null || memoryStateIn(context) !== 'exhausted') useScript(context, sha, body);
    runFor(
      { finder, context, reply, name: sha, given: script, keys, args: rest, flags, readOnly },
      (invocation, recording) => engine.runScript(image, invocation, recording),
    );
  };
}

function runCaching(cache: typeof loadScript): Run {
  return (context, args, reply) => {
    const body = args.at(-1) ?? '';
    const sha = sha1OfScript(body);
    if (cachedScript(context.replicated, sha) === undefined) compiledScript(context, body);
    cache(context, sha, body);
    reply.bulk(sha);
  };
}

/** Caches a script as EVAL does, without running it. */
export const cacheScriptCommand: DataCommand = internalCommand({
  name: 'kvorum.cachescript',
  arity: 2,
  write: true,
  takesLittle: true,
  estimate: parsedArguments,
  clusterVersion: FORMAT_OF.scriptEviction,
  run: runCaching(useScript),
});

/** Counts as a use of the scripts with these digests. Replies with the number of those that are evictable. */
export const touchScriptsCommand: DataCommand = internalCommand({
  name: 'kvorum.touchscripts',
  arity: -2,
  write: true,
  unmetered: true,
  clusterVersion: FORMAT_OF.scriptEviction,
  run(context, args, reply) {
    let count = 0;
    for (const sha of args.slice(1)) {
      const script = context.replicated.evalScripts.get(sha);
      if (script === undefined) continue;
      useScript(context, sha, script.body);
      count++;
    }
    reply.integer(count);
  },
});

export const scriptCacheCalls: ReadonlyMap<string, DataCommand> = new Map(
  [cacheScriptCommand, touchScriptsCommand].map((command) => [command.name, command]),
);

/** Reads can't change the cache. Returns the write that records their uses since the last call, if any. */
export function takeScriptUses({ evalScripts }: ReplicatedState): Call | null {
  const shas = evalScripts.takeRead();
  return shas && { command: touchScriptsCommand, args: [touchScriptsCommand.name, ...shas] };
}

const runExists: Run = (context, args, reply) => {
  reply.array(args.length - 2);
  for (const sha of args.slice(2))
    reply.integer(visibleScript(context, sha.toLowerCase()) === undefined ? 0 : 1);
};

const runShow: Run = (context, [, , sha = ''], reply) =>
  reply.bulk(visibleScript(context, sha.toLowerCase()) ?? rejectWith('NOSCRIPT No matching script.'));

const runFlush: Run = (context, args, reply) => {
  const mode = (args[2] ?? 'sync').toLowerCase();
  if (args.length > 3 || (mode !== 'sync' && mode !== 'async'))
    rejectWith('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  flushScripts(context);
  reply.ok();
};

/** Debugging is not supported, because a debugger would pause all nodes. */
function runDebug(_context: Context, args: readonly string[], reply: ReplyWriter): void {
  const mode = (args[2] ?? '').toLowerCase();
  if (mode === 'no') reply.ok();
  else if (mode === 'yes' || mode === 'sync') reply.error(limitText(LIMIT_ERRORS.scriptDebugging));
  else reply.error('ERR Use SCRIPT DEBUG YES/SYNC/NO');
}

/** Fields shared by the commands that run scripts or functions. */
type ScriptRowFields = Omit<DataRow, 'name' | 'usage' | 'summary' | 'since' | 'run'>;

const RUN_FLAGS = ['noscript', 'stale', 'skip_monitor', 'no_mandatory_keys', 'movablekeys'] as const;
const evaluation = {
  arity: -3,
  keys: NO_KEYS,
  runsScripts: true,
  estimate: earlierRuns(1),
  complexity: 'that of the script',
} as const;
const WRITTEN = keysCountedAt(2, 'RW access update');
const READ = keysCountedAt(2, 'RO access');
const worst = (spec: KeySpec, flags: string): KeySpec => ({
  ...spec,
  notes: `We cannot tell how the keys will be used so we assume the worst, ${flags}`,
});
export const WRITING: ScriptRowFields = {
  ...evaluation,
  flags: [...RUN_FLAGS, 'may_replicate'],
  keySpecs: [worst(WRITTEN, 'RW and UPDATE')],
  onFullDisk: 'ifShrinks',
};
export const READING: ScriptRowFields = {
  ...evaluation,
  flags: ['readonly', ...RUN_FLAGS],
  keySpecs: [worst(READ, 'RO and ACCESS')],
};

const management = { keys: NO_KEYS, since: '2.6.0', complexity: 'O(1)' };

export const scriptSubcommands: readonly DataCommand[] = commandsOf('scripting', [
  {
    ...management,
    name: 'script|load',
    onFullDisk: 'accepted',
    isPreparable: true,
    scriptBy: 'body',
    scope: 'everyShard',
    estimate: parsedArguments,
    write: true,
    anywhere: true,
    usage: '<script>',
    arity: 3,
    flags: ['noscript', 'stale'],
    takesLittle: true,
    summary: 'Caches a script without running it and returns its SHA-1 digest.',
    complexity: 'O(N) where N is the length of the script',
    run: runCaching(loadScript),
  },
  {
    ...management,
    name: 'script|exists',
    scriptBy: 'sha',
    scope: 'everyShard',
    usage: '<sha1> [<sha1> ...]',
    arity: -3,
    flags: ['noscript'],
    summary: 'Returns for each SHA-1 digest whether the script is cached.',
    complexity: 'O(N) where N is the number of scripts asked for',
    run: runExists,
  },
  {
    ...management,
    name: 'script|show',
    scriptBy: 'sha',
    write: false,
    usage: '<sha1>',
    arity: 3,
    flags: ['noscript', 'stale'],
    clusterVersion: FORMAT_OF.newerCommands,
    summary: 'Returns the source of a cached script.',
    since: '8.0.0',
    ofValkey: true,
    complexity: 'O(1)',
    run: runShow,
  },
  {
    ...management,
    name: 'script|flush',
    onFullDisk: 'accepted',
    audit: 'flush',
    isPreparable: true,
    needsEveryShard: true,
    scope: 'everyShard',
    write: true,
    anywhere: true,
    usage: '[ASYNC|SYNC]',
    arity: -2,
    flags: ['noscript'],
    summary: 'Removes all scripts from the cache.',
    run: runFlush,
  },
  {
    ...management,
    name: 'script|kill',
    arity: 2,
    flags: ['noscript', 'allow_busy'],
    summary: 'Returns an error: a script always ends before the next command runs.',
    run: (_context, _args, reply) => reply.error(NOT_BUSY),
  },
  {
    ...management,
    name: 'script|debug',
    usage: '(YES|SYNC|NO)',
    arity: 3,
    flags: ['noscript'],
    since: '3.2.0',
    summary: "Accepts only NO: scripts can't be debugged on a cluster.",
    run: runDebug,
  },
]);

export function scriptCommands(finder: CommandFinder): readonly DataCommand[] {
  return commandsOf('scripting', [
    {
      ...WRITING,
      name: 'eval',
      scriptBy: 'body',
      usage: '<script> <numkeys> [<key> ...] [<arg> ...]',
      summary: 'Runs a script',
      since: '2.6.0',
      run: runEval(finder, false, false),
    },
    {
      ...WRITING,
      name: 'evalsha',
      scriptBy: 'sha',
      keySpecs: [WRITTEN],
      usage: '<sha1> <numkeys> [<key> ...] [<arg> ...]',
      summary: 'Runs a cached script by its SHA-1 digest',
      since: '2.6.0',
      run: runEval(finder, true, false),
    },
    {
      ...READING,
      name: 'eval_ro',
      scriptBy: 'body',
      usage: '<script> <numkeys> [<key> ...] [<arg> ...]',
      summary: 'Runs a script that only reads',
      since: '7.0.0',
      run: runEval(finder, false, true),
    },
    {
      ...READING,
      name: 'evalsha_ro',
      scriptBy: 'sha',
      keySpecs: [READ],
      usage: '<sha1> <numkeys> [<key> ...] [<arg> ...]',
      summary: 'Runs a cached script that only reads by its SHA-1 digest',
      since: '7.0.0',
      run: runEval(finder, true, true),
    },
  ]);
}
