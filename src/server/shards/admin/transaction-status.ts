/** A node's report on transactions across shards, for `GET /v1/status`. */
import { joined, rangesText } from '../../../store/slots/ranges.ts';
import type { Engine } from '../../engine/engine.ts';
import type { NodeTransactions } from './status-types.ts';
import type { Transactions } from '../proxy/transactions.ts';

const LISTED_TRANSACTIONS_MAX = 10;

export function transactionStatusOf(
  transactions: Transactions,
  waits: Engine['slotWaits'],
): NodeTransactions {
  const { committed, aborted, unknown } = transactions.statistics;
  const { waiting, total, timedOut } = waits;
  const { prepares } = transactions.open();
  const overdue = prepares.filter(({ isOverdue }) => isOverdue);
  return {
    open: prepares.length,
    waiting,
    committed,
    aborted,
    unknown,
    resolved: transactions.resolved,
    waits: total,
    waitTimeouts: timedOut,
    oldest: prepares
      .slice(0, LISTED_TRANSACTIONS_MAX)
      .map((prepare) => ({ ...prepare, slots: rangesText(prepare.slots) })),
    overdue: Array.from(
      Map.groupBy(overdue, ({ coordinator }) => coordinator),
      ([coordinator, group]) => ({
        coordinator,
        slots: rangesText(joined(group.flatMap(({ slots }) => slots))),
      }),
    ),
  };
}
