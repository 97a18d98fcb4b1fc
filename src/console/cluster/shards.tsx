/** The whole cluster: totals, the slot map, each shard, transactions and slot migrations. */
import type { VNode } from 'preact';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import type { Session, ShardsView, ShardView } from '../../server/console/views.ts';
import { view } from '../base/api.ts';
import { count, counted, duration, localTime, rate, size, slotRanges } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Bar, Empty, Fact, Gaps, Pending, Table } from '../parts/widgets.tsx';
import type { MoveStatus } from '../../server/shards/admin/status-types.ts';
import { SlotMap, SLOTS } from './slot-map.tsx';
import { Transactions } from './transactions.tsx';

export function ShardsPage({ session }: { session: Session }): VNode {
  const loaded = useLoad(() => view('shards'), [], 'live');
  if (loaded.data === undefined) return <Pending of={loaded} />;
  const { shards, moves, unavailable } = loaded.data;
  const open = moves.filter(({ endedAt }) => endedAt === 0);
  const ended = moves.filter(({ endedAt }) => endedAt > 0).reverse();
  return (
    <>
      <Pending of={loaded} />
      <Totals of={loaded.data} isStale={loaded.error !== undefined} />
      {unavailable.map(({ slots, reason, remedy }) => (
        <p class="notice error">
          <strong>Unavailable slots</strong> {slotRanges(slots)}: {reason}
          <br />
          What to do: {remedy}
        </p>
      ))}
      <h2>Slot map</h2>
      <SlotMap summary={loaded.data} />
      <div class="grid">
        {shards.map((shard) => (
          <Shard key={shard.name} shard={shard} isOwn={shard.name === session.shard} />
        ))}
      </div>
      <h2>Transactions across shards</h2>
      <Transactions summary={loaded.data} />
      <h2>Migrations</h2>
      <Gaps of={loaded} />
      <div class="card">
        <Table name="Migrations" class="records" columns={['State', 'Time', 'From', 'To', 'Slots']}>
          {[...open, ...ended].map((move) => (
            <Move key={move.id} move={move} />
          ))}
        </Table>
        {moves.length === 0 && (
          <Empty of={loaded}>
            No slots have moved. <code>kvorum shard rebalance</code> spreads them over the shards.
          </Empty>
        )}
      </div>
    </>
  );
}

function Totals({ of: cluster, isStale }: { of: ShardsView; isStale: boolean }): VNode {
  const { nodes, nodesUp, keys, bytes, withoutKeys, rates, withoutRates } = cluster.totals;
  const [tone, verdict] = isStale ? ['error', 'Out of date'] : verdictOf(cluster);
  const except = (names: readonly string[]): VNode | false =>
    names.length > 0 && <small> without {names.join(', ')}</small>;
  return (
    <section class="card summary" aria-label="Totals">
      <div>
        <p class={`verdict ${tone}`} aria-live="polite">
          {verdict}
        </p>
        <p class="muted">{counted(cluster.shards.length, 'shard')}</p>
      </div>
      <dl>
        <Fact name="Nodes up">
          {nodesUp} of {nodes}
        </Fact>
        <Fact name="Commands">
          {rate(rates.reads + rates.writes)}
          {except(withoutRates)}
        </Fact>
        <Fact name="Keys">
          {count(keys)}
          {except(withoutKeys)}
        </Fact>
        <Fact name="Data">
          {size(bytes)}
          {except(withoutKeys)}
        </Fact>
      </dl>
    </section>
  );
}

function verdictOf({ totals, shards }: ShardsView): [tone: string, text: string] {
  if (totals.unavailableSlots > 0)
    return ['error', `${counted(totals.unavailableSlots, 'slot')} unavailable`];
  const alarms = shards.flatMap((shard) => shard.alarms);
  if (alarms.some(({ level }) => level === 'error')) return ['error', 'Needs attention'];
  const isHealthy =
    alarms.length === 0 && totals.nodesUp >= totals.nodes && shards.every(({ state }) => state === 'ok');
  return isHealthy ? ['good', 'Healthy'] : ['warning', 'Needs attention'];
}

function Shard({ shard, isOwn }: { shard: ShardView; isOwn: boolean }): VNode {
  const { name, state, problem, leader, leaderUrl, urls, slots, slotCount, keys, bytes } = shard;
  const { nodesUp, rates, transactions, alarms } = shard;
  return (
    <article class="card stack member" aria-label={name}>
      <div class="row">
        <h2>{name}</h2>
        {isOwn && <span class="badge accent">this shard</span>}
        {state !== 'ok' && <span class="badge error">{state}</span>}
      </div>
      {state === 'unreachable' ? (
        <>
          <p class="muted">{problem}</p>
          {urls.map((url) => (
            <a href={url}>{hostOf(url)}</a>
          ))}
        </>
      ) : (
        <>
          <dl class="facts">
            <Fact name="Leader">
              {leaderUrl === null ? (
                'none'
              ) : (
                <a href={leaderUrl}>{`${nodeNameOf(leader ?? '')} at ${hostOf(leaderUrl)}`}</a>
              )}
            </Fact>
            <Fact name="Nodes up">
              {nodesUp} of {urls.length}
            </Fact>
            <Fact name="Keys">{count(keys)}</Fact>
            <Fact name="Data">{size(bytes)}</Fact>
            <Fact name="Writes">{rates === null ? '–' : rate(rates.writes)}</Fact>
            <Fact name="Reads">{rates === null ? '–' : rate(rates.reads)}</Fact>
            <Fact name="Rejected">{rates === null ? '–' : rate(rates.rejected)}</Fact>
            <Fact name="Transactions">
              {transactions === null ? '–' : `${count(transactions.open)} open`}
            </Fact>
            <Fact name="Waiting">
              {transactions === null ? '–' : counted(transactions.waiting, 'request')}
            </Fact>
            <Fact name="Slots">
              {count(slotCount)} <small>of {count(SLOTS)}</small>
              <Bar share={slotCount / SLOTS} />
            </Fact>
          </dl>
          <p class="muted">{slotRanges(slots)}</p>
        </>
      )}
      {alarms.map(({ name, level, message }) => (
        <p class={`notice ${level}`}>
          <strong>{name}</strong>: {message}
        </p>
      ))}
      {state === 'restored' && (
        <p>
          Serves no keys until <code>kvorum shard recover</code>.
        </p>
      )}
    </article>
  );
}

function Move({ move }: { move: MoveStatus }): VNode {
  const { phase, from, to, slots, note, keys, bytes, share, pauseMs, createdAt, startedAt, endedAt } = move;
  const figures = [
    ...(phase === 'copying' ? [`${Math.floor(100 * share)} %`] : []),
    ...(startedAt > 0 ? [`${count(keys)} ${keys === 1 ? 'key' : 'keys'}`, size(bytes)] : []),
    ...(pauseMs === null ? [] : [`paused for ${duration(pauseMs)}`]),
    ...(note === '' ? [] : [note]),
  ];
  return (
    <tr>
      <td>
        <span class={`badge ${phase === 'failed' ? 'error' : endedAt === 0 ? 'accent' : ''}`}>{phase}</span>
        {phase === 'copying' && <Bar share={share} />}
      </td>
      <td class="muted">{localTime(endedAt || startedAt || createdAt)}</td>
      <td>{from}</td>
      <td>{to}</td>
      <td>
        <p>{slotRanges(slots)}</p>
        <small>{figures.join(' · ')}</small>
      </td>
    </tr>
  );
}

function hostOf(url: string): string {
  return url.replace(/^.*\/\//, '');
}
