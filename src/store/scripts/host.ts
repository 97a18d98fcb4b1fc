/** The surroundings of a running script, besides the interpreter's own libraries. */
import type { RedisRandom } from './random.ts';
import type { Recording } from '../recording.ts';
import type { RequestStopped } from '../base/meter.ts';

/** Rights and state of one run of a script. */
export interface ScriptHost {
  /**
   * Runs a command and writes its reply to `reply`, which is cleared before. Returns an error if the command
   * may not run at all, otherwise null.
   */
  call(args: readonly string[], reply: Recording): string | null;
  /** Cost of that command in steps, besides arguments and reply. */
  readonly callSteps: number;
  /** Whether there is a command with this name, for ACL checks. */
  knows(args: readonly string[]): boolean;
  /** Whether a known command has the right number of arguments. */
  hasArity(args: readonly string[]): boolean;
  /** Whether the user who runs the script may run the command. */
  permits(args: readonly string[]): boolean;
  /** Whether all work is counted. False for older entries, whose scripts must stop where they always did. */
  readonly countsAll: boolean;
  /** Whether `server` is another name of `redis`, as in Valkey. False for older entries. */
  readonly hasServer: boolean;
  /** See `followsRedis8` in `entry-format.ts`. */
  readonly followsRedis8: boolean;
  /** The protocol in which the script sees replies. */
  protocol: 2 | 3;
  readonly random: RedisRandom;
  readonly stepLimit: number;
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
