/** What the user may do. The node checks every request anyway; this only decides what the page offers. */
import type { OfferedCommand } from '../../server/console/views.ts';

/** What every change to a key needs: see `keys/store.ts`. */
const FOR_CHANGES: readonly OfferedCommand[] = ['exists', 'kvorum.version'];

/** The session, or a key. */
interface Scope {
  readonly denied: readonly OfferedCommand[];
}

export function may({ denied }: Scope, ...commands: readonly OfferedCommand[]): boolean {
  return !commands.some((name) => denied.includes(name));
}

export function mayChange(scope: Scope, ...commands: readonly OfferedCommand[]): boolean {
  return may(scope, ...FOR_CHANGES, ...commands);
}
