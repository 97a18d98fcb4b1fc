/** Recognizes a Sentinel port that was given instead of a client port. */
import { CommandError } from '../common/command-error.ts';
import { type Address, nameOf } from './address.ts';
import { itemsOf, type Reply } from './replies.ts';

/** Throws if the reply to ROLE is that of a Sentinel port. */
export function rejectSentinel(address: Address, [role]: readonly Reply[]): void {
  if (itemsOf(role)[0] === 'sentinel')
    throw new CommandError(
      `${nameOf(address)} is a Sentinel port; specify the client port or the HTTP port with --url`,
    );
}
