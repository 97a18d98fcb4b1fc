/** Transactions across shards: the totals of the cluster, and the oldest open ones. */
import type { VNode } from 'preact';
import type { ClusterSummary, TransactionSummary } from '../../server/shards/admin/status-types.ts';
import { count, duration, slotRanges } from '../base/format.ts';
import { Cut, Fact, Table } from '../parts/widgets.tsx';

const ID_CHARACTERS = 8;

export function Transactions({ summary }: { summary: ClusterSummary }): VNode {
  const { totals, shards, transactions } = summary;
  const { withoutTransactions } = totals;
  if (withoutTransactions.length === shards.length)
    return <p class="card empty">No shard's leader reports its transactions.</p>;
  const { open, waiting, committed, aborted, unknown, resolved, waits, waitTimeouts } = totals.transactions;
  const reasons = Object.entries(aborted).filter(([, attempts]) => attempts > 0);
  return (
    <section class="card stack" aria-label="Transactions">
      <dl class="facts counters">
        <Fact name="Open">{count(open)}</Fact>
        <Fact name="Requests waiting">{count(waiting)}</Fact>
        <Fact name="Committed">{count(committed)}</Fact>
        <Fact name="Attempts aborted">
          {count(reasons.reduce((sum, [, attempts]) => sum + attempts, 0))}{' '}
          <small>{reasons.map(([reason, attempts]) => `${reason} ${count(attempts)}`).join(', ')}</small>
        </Fact>
        <Fact name="Outcome unknown">{count(unknown)}</Fact>
        <Fact name="Resolved">{count(resolved)}</Fact>
        <Fact name="Waits">{count(waits)}</Fact>
        <Fact name="Waits timed out">{count(waitTimeouts)}</Fact>
      </dl>
      <p class="muted">
        Counted since each node started
        {withoutTransactions.length > 0 && `, without ${withoutTransactions.join(', ')}`}.
      </p>
      {transactions.length > 0 && (
        <Table
          name="Oldest open transactions"
          class="records"
          columns={['State', 'Age', 'Id', 'Locked slots']}
        >
          {transactions.map((each) => (
            <Open key={each.id} transaction={each} />
          ))}
        </Table>
      )}
      {transactions.length > 0 && <Cut first={transactions.length} total={open} />}
    </section>
  );
}

function Open({ transaction }: { transaction: TransactionSummary }): VNode {
  const { id, coordinator, slots, ageMs, isOverdue, shards } = transaction;
  return (
    <tr>
      <td>
        <span class={`badge ${isOverdue ? 'error' : 'accent'}`}>{isOverdue ? 'overdue' : 'open'}</span>
      </td>
      <td>{duration(ageMs)}</td>
      <td>
        <code>{id.slice(0, ID_CHARACTERS)}</code>
      </td>
      <td>
        <p>
          {slotRanges(slots)} in {shards.join(', ')}
        </p>
        <small>coordinator {coordinator}</small>
      </td>
    </tr>
  );
}
