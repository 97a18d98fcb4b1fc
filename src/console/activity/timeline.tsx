/** The events of all nodes with their causes, newest first. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { EVENTS_PER_KIND_MAX, type TimelineEvent } from '../../server/console/views.ts';
import { view } from '../base/api.ts';
import { visible } from '../base/bytes.ts';
import { localTime } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Choice, Empty, Gaps, Pending, Table } from '../parts/widgets.tsx';
import { rowsOf } from './timeline-rows.ts';

const KINDS: Readonly<Record<TimelineEvent['kind'], string>> = {
  election: 'Elections',
  member: 'Members',
  snapshot: 'Snapshots',
  alarm: 'Alarms',
  refusal: 'Rejections',
  stall: 'Stalls',
  audit: 'Audit',
  other: 'Other',
};

export function Timeline(): VNode {
  const loaded = useLoad(() => view('timeline'), [], 'live');
  const [wanted, setWanted] = useState('All');
  const events = loaded.data?.items.filter(({ kind }) => wanted === 'All' || KINDS[kind] === wanted) ?? [];
  const rows = rowsOf(events);
  const lists = Map.groupBy(events, ({ node, kind }) => `${node} ${kind}`);
  const isCut = [...lists.values()].some(({ length }) => length >= EVENTS_PER_KIND_MAX);
  return (
    <>
      <Choice
        name="Kind of event"
        among={['All', ...Object.values(KINDS)]}
        value={wanted}
        choose={setWanted}
      />
      <Pending of={loaded} />
      <Gaps of={loaded} />
      {loaded.data && (
        <div class="card">
          <Table name="Events" class="records" columns={['Time', 'Kind', 'Nodes', 'What happened']}>
            {rows.map(({ at, kind, level, nodes, message, details }) => (
              <tr key={`${at} ${nodes[0]} ${message}`}>
                <td class="muted">{localTime(at)}</td>
                <td>
                  <span class={`badge ${kind === 'election' ? 'accent' : level}`}>
                    {kind === 'other' ? level : kind === 'refusal' ? 'rejection' : kind}
                  </span>
                </td>
                <td>{nodes.sort().join(', ')}</td>
                <td>
                  <span class={kind === 'audit' ? 'data' : undefined}>{visible(message)}</span>{' '}
                  <small class={kind === 'election' ? 'causes' : 'data'}>{visible(details)}</small>
                </td>
              </tr>
            ))}
          </Table>
          {isCut && (
            <p class="muted">A node keeps only its latest {EVENTS_PER_KIND_MAX} events of each kind.</p>
          )}
          {rows.length === 0 && <Empty of={loaded}>No such event since the nodes started.</Empty>}
        </div>
      )}
    </>
  );
}
