/**
 * The slow logs of all nodes, merged into one list, because a command is logged on the node that was the
 * leader at the time.
 */
import type { VNode } from 'preact';
import { useContext, useState } from 'preact/hooks';
import { type Session, SLOW_ORDERS, SLOW_ROWS_MAX } from '../../server/console/views.ts';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import { command, view } from '../base/api.ts';
import { shown, shownArguments } from '../base/bytes.ts';
import { duration, localTime } from '../base/format.ts';
import { may } from '../base/permissions.ts';
import { useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Bar, Choice, Cut, Empty, Gaps, Pending, Table } from '../parts/widgets.tsx';

const ARGUMENTS_CHARS_MAX = 400;

export function SlowLog({ session }: { session: Session }): VNode {
  const loaded = useLoad(() => view('slowlog'), [], 'live');
  const confirm = useContext(Confirm);
  const [order, setOrder] = useState<keyof typeof SLOW_ORDERS>('Slowest');
  if (loaded.data === undefined) return <Pending of={loaded} />;
  const { items, slowerThanMicroseconds } = loaded.data;
  const thresholdMs = slowerThanMicroseconds / 1000;
  const longest = Math.max(1, ...items.map(({ microseconds }) => microseconds));
  const change = (): void =>
    confirm({
      title: 'Change the threshold on all nodes',
      body: (
        <label>
          Log commands that take at least this many milliseconds
          <input
            name="ms"
            type="number"
            min="0"
            step="any"
            defaultValue={thresholdMs < 0 ? '' : `${thresholdMs}`}
            required
          />
        </label>
      ),
      verb: 'Change',
      async act(responses) {
        await command([
          'CONFIG',
          'SET',
          'slowlog-log-slower-than',
          `${Math.round(1000 * Number(responses('ms')))}`,
        ]);
        loaded.reload();
        return 'The threshold is changed.';
      },
    });
  return (
    <>
      <div class="row">
        <Choice name="Order" among={['Slowest', 'Newest']} value={order} choose={setOrder} />
        <p class="muted grow">
          {thresholdMs < 0
            ? 'The slow log is off.'
            : `Commands that ran for ${duration(thresholdMs)} or longer, on any node.`}
        </p>
        {may(session, 'config|set') && <button onClick={change}>Change threshold</button>}
      </div>
      <Pending of={loaded} />
      <Gaps of={loaded} />
      <div class="card">
        <Table name="Slow commands" class="records" columns={['Duration', 'Time', 'Node', 'Command']}>
          {items
            .toSorted(SLOW_ORDERS[order])
            .slice(0, SLOW_ROWS_MAX)
            .map(({ microseconds, at, node, address, name, args: [first = '', ...rest] }) => (
              <tr>
                <td>
                  <strong>{duration(microseconds / 1000)}</strong>
                  <Bar share={microseconds / longest} />
                </td>
                <td class="muted">{localTime(1000 * at)}</td>
                <td>{nodeNameOf(node)}</td>
                <td>
                  <p class="data">
                    <strong>{shown(first)}</strong> {shownArguments(rest, ARGUMENTS_CHARS_MAX)}
                  </p>
                  <small>
                    {address} {shown(name)}
                  </small>
                </td>
              </tr>
            ))}
        </Table>
        <Cut first={SLOW_ROWS_MAX} total={items.length} />
        {items.length === 0 && <Empty of={loaded}>No command was that slow.</Empty>}
      </div>
    </>
  );
}
