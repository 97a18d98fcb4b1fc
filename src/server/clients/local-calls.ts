/** What local commands wait for before they run, alone or in a transaction. */
import { LONG_BYTES } from '../resp/writer.ts';
import { levelOf, strongestOf } from './consistency.ts';
import type { DispatchContext } from './dispatch-context.ts';
import type { NodeCall } from './transaction.ts';

/** Calls `run` when all earlier requests have their replies, and the calls have what they need. */
export function whenRunnable(
  connection: DispatchContext,
  calls: readonly Pick<NodeCall, 'command' | 'args'>[],
  run: () => void,
): void {
  const level = strongestOf(calls.map(({ command, args }) => levelOf(command, args, connection)));
  connection.identity.consistency.whenReached(level, () => {
    const fetches = calls.flatMap(({ command, args }) => command.prefetch?.(connection.port, args) ?? []);
    if (fetches.length === 0) return run();
    let bytes = 0;
    connection.pipeline.expectReply(() => whenAdmitted(connection, bytes, run));
    void Promise.all(fetches).then((sizes) => {
      bytes = sizes.reduce((sum, size) => sum + size, 0);
      connection.endPending();
    });
  });
}

/** One response can end the wait of many clients. They need a slice again, and memory for long replies. */
function whenAdmitted(connection: DispatchContext, bytes: number, run: () => void): void {
  const { localSlices, memory } = connection.port;
  if (!localSlices.holds(connection, false) && (bytes < LONG_BYTES || memory.admits(connection, true))) run();
  else connection.backPressure.hold(() => whenAdmitted(connection, bytes, run));
}
