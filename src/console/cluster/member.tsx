/** The card that shows the status of one cluster member. */
import type { VNode } from 'preact';
import type { MemberView, NodeReport, Overview } from '../../server/console/views.ts';
import { count, duration, size } from '../base/format.ts';
import { Bar, Fact } from '../parts/widgets.tsx';
import type { Actions } from './actions.tsx';
import { Swatch } from './chart.tsx';
import { named } from './names.ts';

/**
 * A clock offset below this is shown as in sync, because a busy node measures this much even against a node
 * on the same machine.
 */
const IN_SYNC_MS = 50;

/** The lag from which a member is shown as lagging. Under load, some entries are always in flight. */
const LAG_MS = 500;

export function lags({ lagMs }: MemberView): boolean {
  return (lagMs ?? 0) >= LAG_MS;
}

export function Member({
  member,
  at,
  cluster,
  actions,
}: {
  member: MemberView;
  at: number;
  cluster: Overview;
  actions: Actions | null;
}): VNode {
  const { id, url, voter, report, problem } = member;
  const name = named(id, cluster.members);
  const leads = id === cluster.leader;
  const role = voter ? report?.role.replace('preC', 'c') : 'learner';
  return (
    <article class="card stack member" aria-label={name}>
      <div class="row">
        <h3 class="row" title={id}>
          <Swatch at={at} />
          {name}
        </h3>
        {role !== undefined && <span class={leads ? 'badge accent' : 'badge'}>{role}</span>}
        {report === null && <span class="badge error">no response</span>}
        {lags(member) && <span class="badge warning">lags</span>}
        <a class="address" href={url}>
          {url.replace(/^.*\/\//, '')}
        </a>
      </div>
      <dl class="facts">
        <Fact name="Lag">{leads ? '–' : lagText(member)}</Fact>
        {report !== null && <Figures report={report} />}
      </dl>
      {problem !== null && <p class="muted">{problem}</p>}
      {actions && cluster.members.length > 1 && (
        <div class="row actions">
          {leads && <button onClick={() => actions.transferLeadership(id, null)}>Step down</button>}
          {!leads && voter && report !== null && (
            <button onClick={() => actions.transferLeadership(cluster.leader, id)}>Make leader</button>
          )}
          {!voter && <button onClick={() => actions.promote(id)}>Promote</button>}
          <button class="danger" onClick={() => actions.remove(id)}>
            Remove
          </button>
        </div>
      )}
    </article>
  );
}

function lagText({ lagEntries, lagMs, report }: MemberView): string {
  if (lagEntries === null) return 'unknown';
  if (lagEntries === 0) return report === null ? 'unknown' : 'none';
  return `${count(lagEntries)} ${lagEntries === 1 ? 'entry' : 'entries'}${lagMs ? `, ${duration(lagMs)}` : ''}`;
}

function Figures({ report }: { report: NodeReport }): VNode {
  const { usage, clockOffsetMs: offset } = report;
  const { diskBytes, diskFreeBytes } = usage;
  return (
    <>
      <Fact name="Applied entry">{count(report.appliedIndex)}</Fact>
      <Fact name="Memory">
        {size(usage.heapBytes)} <small>of {size(usage.heapBytesMax)}</small>
        <Bar share={usage.heapBytes / usage.heapBytesMax} warns />
      </Fact>
      {diskBytes !== null && diskFreeBytes !== null && (
        <Fact name="Disk">
          {size(diskFreeBytes)} free
          <Bar share={1 - diskFreeBytes / diskBytes} warns />
        </Fact>
      )}
      {offset !== undefined && (
        <Fact name="Clock">
          {Math.abs(offset) < IN_SYNC_MS
            ? 'in sync'
            : `${duration(Math.abs(offset))} ${offset > 0 ? 'ahead' : 'behind'}`}
        </Fact>
      )}
      <Fact name="Version">
        {report.version}, up {duration(1000 * report.uptimeSeconds)}
      </Fact>
    </>
  );
}
