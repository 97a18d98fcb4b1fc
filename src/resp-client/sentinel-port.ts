/** Recognizes a Sentinel port that was given instead of a client port. */
import { CliError } from '../common/cli-error.ts';
import { type Address, nameOf } from './address.ts';
import { itemsOf, type Reply } from './replies.ts';

/** Throws if the reply to ROLE is that of a Sentinel port. */
export function rejectSentinel(address: Address, [role]: readonly Reply[]): void {
  if (itemsOf(role)[0] === 'sentinel')
    throw new CliError(
      `${nameOf(address)} is a Sentinel port; specify the client port or the HTTP port with --url`,
    );
}
