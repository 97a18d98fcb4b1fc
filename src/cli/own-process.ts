/**
 * Applies settings that Node accepts only at startup: the heap size, that SIGUSR1 does not open the
 * debugger, and the allocator's environment variables.
 *
 * So `kvorum serve` begins by replacing its process with one that has the right flags. `execve` leaves the
 * process id, the signals and the standard streams as they are, so the parent process notices nothing.
 * Replacing the process takes about 50 ms.
 */
import { flushCompileCache } from 'node:module';
import { getHeapStatistics } from 'node:v8';
import { nodeFlag } from '../memory/node-flags.ts';
import { allocatorVariables, defaultMemory, heapFlags } from '../memory/process-memory.ts';
import { CliError } from '../common/cli-error.ts';
import { SETTINGS } from '../server/config/config.ts';
import { signalsHandled } from './process-one.ts';
import { HEADROOM_BYTES, headroomFlags, OLD_SPACE_FLAG } from '../memory/headroom.ts';

const NO_DEBUGGER = '--disable-sigusr1';
/** Growing the young generation from V8's default takes 8 % of the CPU time of a start. */
const INITIAL_SEMI_SPACE = '--min-semi-space-size=4';
/**
 * V8 may conclude from one collection that the objects of requests are long-lived, and allocate all later
 * ones in the old generation, which then fills with 60 MB of garbage.
 */
const NO_PRETENURING = '--no-allocation-site-pretenuring';
const HEAP_FLAGS = ['--max-old-space-size-percentage', '--max-heap-size', OLD_SPACE_FLAG];

/** Returns the flags with which a node of this `--memory` has no need to replace its process. */
export function nodeFlagsFor(memory: number): string[] {
  const [oldSpace, semiSpace] = heapFlags(memory);
  const heapMib = Number(oldSpace.split('=')[1]);
  return [NO_DEBUGGER, semiSpace, INITIAL_SEMI_SPACE, ...headroomFlags(heapMib), NO_PRETENURING];
}

/** Returns the flag that has set Node's heap size, if any. */
export function heapFlagGiven(): string | undefined {
  return HEAP_FLAGS.find((name) => nodeFlag(name) !== undefined);
}

/**
 * Whether the command is `serve` without a memory setting or a configuration file. The required Node flags
 * are then known without parsing the command line.
 */
export function servesWithDefaultMemory({ argv, env }: Pick<NodeJS.Process, 'argv' | 'env'>): boolean {
  const namesMemory = [...argv, ...Object.keys(env)].some((name) => /^(?:--memory|KVORUM_MEMORY)/.test(name));
  return argv[2] === 'serve' && !namesMemory && !argv.slice(3).some(namesFile);
}

function namesFile(arg: string, at: number, args: readonly string[]): boolean {
  if (arg.startsWith('-')) return arg === '--' || arg === '-' || arg.startsWith('--config');
  return !Object.values(SETTINGS).some(
    ({ flag, argument }) => argument !== null && args[at - 1] === `--${flag}`,
  );
}

/**
 * Replaces this process, unless it has all flags. `memory`: bytes that the process may take; `null`: the
 * machine's default. Returns why the process could not be replaced, for the operator; `null` if there is
 * nothing to do.
 */
export async function withNodeFlags(memory: number | null): Promise<string | null> {
  const flags = nodeFlag(NO_DEBUGGER) === undefined ? [NO_DEBUGGER] : [];
  const bytes = memory ?? defaultMemory(getHeapStatistics().heap_size_limit);
  const heap = heapFlags(bytes);
  const given = heapFlagGiven();
  if (given === undefined) flags.push(heap[1], INITIAL_SEMI_SPACE);
  else if (memory !== null && !process.execArgv.includes(heap[0]))
    throw new CliError(
      `--memory: Node was started with ${given}, which also sets the heap size; specify only one of them`,
    );
  const heapMib = Number(given === undefined ? heap[0].split('=')[1] : nodeFlag(given));
  // A node that has all other flags also works without headroom.
  const isReplaceable = process.execve !== undefined && !process.channel;
  if (
    HEADROOM_BYTES === 0 &&
    (given ?? OLD_SPACE_FLAG) === OLD_SPACE_FLAG &&
    heapMib > 0 &&
    (isReplaceable || flags.length > 0)
  )
    flags.push(...headroomFlags(heapMib));
  const [, script] = process.argv;
  if (flags.length === 0 || script === undefined) return null;
  // This flag alone does not justify replacing the process.
  flags.push(NO_PRETENURING);
  const { execPath, execArgv, argv } = process;
  const remedy = `start it with node ${flags.join(' ')} ${script}`;
  if (process.execve === undefined) return `this system can't replace a process: ${remedy}`;
  // Replacing a process that has an IPC channel would make its parent consider the node dead.
  if (process.channel !== undefined && process.channel !== null)
    return `a process with a channel to the one that forked it can't be replaced: ${remedy}`;
  // `execve` skips the normal exit, during which Node writes the cache.
  flushCompileCache();
  await signalsHandled();
  try {
    return process.execve(execPath, [execPath, ...execArgv, ...flags, ...argv.slice(1)], {
      ...allocatorVariables(bytes),
      ...process.env,
    });
  } catch (error) {
    return `the process can't be replaced (${String(error)}): ${remedy}`;
  }
}
