/** The cost of moving values between Lua and the store. For the cost of commands, see `costs.ts`. */
import type { Recording } from '../recording.ts';

/** Cost of passing one argument or one element of a reply. */
export const WORD_STEPS = 64;

/** The cost of passing a reply to the script. */
export function replySteps({ length, bytes }: Recording): number {
  return length * WORD_STEPS + (bytes >> 2);
}
