/** The consumer groups of a stream, with their consumers and pending entries. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { command } from '../base/api.ts';
import { bytesOf, type JsonBytes, shownKey } from '../base/bytes.ts';
import { count, duration } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Fact, Pending, Table, usePages } from '../parts/widgets.tsx';
import { type KeyFacts, timeOfStreamId } from './types.ts';

const PAGE_ROWS = 20;

interface Group {
  readonly name: JsonBytes;
  readonly consumers: number;
  readonly pending: number;
  readonly 'last-delivered-id': string;
  /** `null` if deletions make it unknown. */
  readonly lag: number | null;
}

interface Consumer {
  readonly name: JsonBytes;
  readonly pending: number;
  readonly idle: number;
}

type PendingEntry = readonly [id: string, consumer: JsonBytes, idleMs: number, deliveries: number];

/** Reading and acknowledging entries does not change the key's version, so these views poll on their own. */
export function ConsumerGroups({ facts }: { facts: KeyFacts }): VNode {
  const loaded = useLoad(() => command<Group[]>(['XINFO', 'GROUPS', facts.key]), [facts], 'live');
  const [groups, pager] = usePageOf(loaded.data);
  return (
    <div class="scroll stack">
      <Pending of={loaded} />
      {groups.map((group) => (
        <GroupView key={bytesOf(group.name)} facts={facts} group={group} />
      ))}
      {loaded.data?.length === 0 && <p class="empty">This stream has no consumer groups.</p>}
      {pager}
    </div>
  );
}

function GroupView({ facts, group }: { facts: KeyFacts; group: Group }): VNode {
  const [isOpen, setOpen] = useState(false);
  const { consumers, pending, lag, 'last-delivered-id': last } = group;
  const name = bytesOf(group.name);
  return (
    <article class="stack group" aria-label={shownKey(name)}>
      <h3>
        <button class="link data opens" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {shownKey(name)}
        </button>
      </h3>
      <dl class="row wide">
        <Fact name="Consumers">{count(consumers)}</Fact>
        <Fact name="Pending">{count(pending)}</Fact>
        <Fact name="Not yet read">{lag === null ? 'unknown' : count(lag)}</Fact>
        <Fact name="Last delivered">{last === '0-0' ? 'none' : timeOfStreamId(last) || last}</Fact>
      </dl>
      {isOpen && <Members facts={facts} group={name} />}
    </article>
  );
}

function Members({ facts, group }: { facts: KeyFacts; group: string }): VNode {
  const [from, pendingPager] = usePages('-');
  const loaded = useLoad(
    () =>
      Promise.all([
        command<Consumer[]>(['XINFO', 'CONSUMERS', facts.key, group]),
        command<PendingEntry[]>(['XPENDING', facts.key, group, from, '+', `${PAGE_ROWS + 1}`]),
      ]),
    [facts, from],
    'live',
  );
  const [all, pending = []] = loaded.data ?? [];
  const [consumers, consumerPager] = usePageOf(all);
  return (
    <>
      <Pending of={loaded} />
      {consumers.length > 0 && (
        <Table name="Consumers" class="fitted" columns={['Consumer', 'Pending', 'Idle']}>
          {consumers.map(({ name, pending: entries, idle }) => (
            <tr>
              <td class="data">{shownKey(bytesOf(name))}</td>
              <td>{count(entries)}</td>
              <td>{duration(idle)}</td>
            </tr>
          ))}
        </Table>
      )}
      {consumerPager}
      {pending.length > 0 && (
        <Table name="Pending entries" class="fitted" columns={['Pending entry', 'Deliveries', 'Idle']}>
          {pending.slice(0, PAGE_ROWS).map(([id, consumer, idleMs, deliveries]) => (
            <tr>
              <td>
                <p class="data">{id}</p>
                <small class="data">{shownKey(bytesOf(consumer))}</small>
              </td>
              <td>{count(deliveries)}</td>
              <td>{duration(idleMs)}</td>
            </tr>
          ))}
        </Table>
      )}
      {pendingPager(pending[PAGE_ROWS]?.[0] ?? null, loaded.isCurrent && pending.length === 0)}
      {all?.length === 0 && <p class="muted">No consumer has read from this group.</p>}
    </>
  );
}

/** Pages through a list that the server returns whole. */
function usePageOf<Item>(items: readonly Item[] = []): [readonly Item[], VNode | null] {
  const [from, pager] = usePages(0);
  const end = from + PAGE_ROWS;
  return [items.slice(from, end), pager(end < items.length ? end : null, from >= items.length)];
}
