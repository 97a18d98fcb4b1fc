/**
 * The host environment of a running script: everything that it can access apart from the interpreter's own
 * libraries.
 */
import type { RedisRandom } from './random.ts';
import type { Recording } from '../recording.ts';
import type { RequestStopped } from '../base/meter.ts';

/** Permissions and state of one run of a script. */
export interface ScriptHost {
  /**
   * Clears `reply`, runs a command and writes its reply there. Returns an error if the command is not allowed
   * to run at all, otherwise null.
   */
  call(args: readonly string[], reply: Recording): string | null;
  /** Cost of the last `call` in steps, excluding its arguments and reply. */
  readonly callSteps: number;
  /** Whether there is a command with this name, for ACL checks. */
  knows(args: readonly string[]): boolean;
  /** Whether a known command has the right number of arguments. */
  hasArity(args: readonly string[]): boolean;
  /** Whether the user who runs the script may run the command. */
  permits(args: readonly string[]): boolean;
  /**
   * Whether the additional step charges of log format 5 apply. False for older entries, whose scripts must
   * stop at the same point in every release.
   */
  readonly countsAll: boolean;
  /** Whether `server` is an alias of `redis`, as in Valkey. False before log format 6. */
  readonly hasServer: boolean;
  /**
   * Whether the script behaves as in Redis 8.6 where that differs from 7.0. Depends on the entry's log
   * format.
   */
  readonly followsRedis8: boolean;
  /** Whether the checks of `guards.ts` apply. False before log format 11. */
  readonly isGuarded: boolean;
  /** Whether the interpreter may grow beyond its base memory. False before log format 12. */
  readonly usesWholeBudget: boolean;
  /** Whether numbers become integers and text exactly as in Redis on x86-64. False before log format 13. */
  readonly hasRedisNumbers: boolean;
  /** The protocol in which the script sees replies. */
  protocol: 2 | 3;
  readonly random: RedisRandom;
  readonly stepLimit: number;
  /** The limit of the steps outside of commands; 0 for none. */
  readonly computeLimit: number;
  /** Set by the engine if a limit has stopped the script. */
  stop: RequestStopped | null;
}

/** A function that a library registers. */
export interface RegisteredFunction {
  readonly name: string;
  readonly description: string | null;
  readonly flags: readonly ScriptFlag[];
}

/** Redis's script flags in the order of FUNCTION LIST. */
export const SCRIPT_FLAGS = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
] as const;
export type ScriptFlag = (typeof SCRIPT_FLAGS)[number];
