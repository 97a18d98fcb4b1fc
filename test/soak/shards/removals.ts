/**
 * Deletes keys during a migration. The other clients seldom leave a key deleted for long enough to notice if
 * it reappears.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { keySlot } from '../../../src/store/slots/slot.ts';
import type { Machine } from '../../support/faults/machines.ts';
import { ClusterClient } from '../../support/nodes/cluster-client.ts';
import type { Call } from '../../support/linearizability/history.ts';
import type { WireReply } from '../../support/resp-client.ts';
import { waitFor } from '../../support/wait.ts';

const KEYS = 500;
const PAUSE_MS = 10;
const TIMEOUT_MS = 1000;
let rounds = 0;

/**
 * Deletes keys in these slots one by one while `move` runs. Rejects unless exactly the undeleted keys remain.
 */
export async function whileRemoving<Result>(
  nodes: readonly Machine[],
  slots: { readonly first: number; readonly last: number },
  move: () => Promise<Result>,
): Promise<Result> {
  const client = new ClusterClient({ addresses: () => nodes, timeoutMs: TIMEOUT_MS });
  const replyTo = async (call: Call): Promise<WireReply | undefined> => {
    const { replies } = await waitFor(`a reply to ${call[0]}`, async () => {
      const giveUpAt = performance.now() + TIMEOUT_MS;
      const result = await client.execute([call], () => performance.now() > giveUpAt);
      return result.kind === 'replied' && result;
    });
    return replies[0];
  };
  const prefix = `${tagIn(slots.first, slots.last)}removed${rounds++}:`;
  const keys = Array.from({ length: KEYS }, (_, at) => `${prefix}${at}`);
  const over = new AbortController();
  let removed = 0;
  const remove = async (): Promise<void> => {
    for (; !over.signal.aborted && removed < KEYS; await sleep(PAUSE_MS))
      await replyTo(['DEL', keys[removed++]!]);
  };
  try {
    await replyTo(['MSET', ...keys.flatMap((key) => [key, ''])]);
    const [result] = await Promise.all([move().finally(() => over.abort()), remove()]);
    const values = (await replyTo(['MGET', ...keys])) as readonly WireReply[];
    const wrong = keys.filter((_, at) => values[at] !== (at < removed ? null : ''));
    if (wrong.length > 0)
      throw new Error(
        `the first ${removed} keys were removed; reappeared or lost: ${wrong.slice(0, 20).join()}`,
      );
    await replyTo(['DEL', ...keys]);
    return result;
  } finally {
    client.close();
  }
}

/** Returns a hash tag whose slot is in the range. */
export function tagIn(first: number, last: number): string {
  for (let at = 0; ; at++) if (keySlot(`${at}`) >= first && keySlot(`${at}`) <= last) return `{${at}}`;
}
