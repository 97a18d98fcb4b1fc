/** The cluster at a glance: overall health, alarms, members, rates and latencies. */
import type { VNode } from 'preact';
import type { AlarmView, Overview, Session } from '../../server/console/views.ts';
import { view } from '../base/api.ts';
import { count, duration, rate, size } from '../base/format.ts';
import { useLoad } from '../base/use-load.ts';
import { Fact, Pending, Problem } from '../parts/widgets.tsx';
import { useActions } from './actions.tsx';
import { Chart } from './chart.tsx';
import { lags, Member } from './member.tsx';
import { named } from './names.ts';

export function OverviewPage({ session }: { session: Session }): VNode {
  const loaded = useLoad(() => view('overview'), [], 'live');
  const actions = useActions(session, loaded.reload);
  const { data, error } = loaded;
  if (data === undefined) return <Pending of={loaded} />;
  const { members, leader, term, clusterId } = data;
  const alarms = alarmsOf(data);
  const [tone, verdict] = error === undefined ? verdictOf(data, alarms) : ['error', 'Out of date'];
  const reportOf = (wanted: string | null) => members.find(({ id }) => id === wanted)?.report;
  const { keys = 0, usage } = (reportOf(leader)?.usage ? reportOf(leader) : reportOf(session.node)) ?? {};
  const transfer = reportOf(leader)?.transfer;
  const usages = members.flatMap(({ report }) => report?.usage ?? []);
  const latest = usages.flatMap(({ samples }) => samples.slice(-1));
  return (
    <>
      <Problem error={error}>
        {members.map(
          ({ id, url }) =>
            id !== session.node && (
              <>
                {' '}
                <a href={url}>Open {named(id, members)}</a>
              </>
            ),
        )}
      </Problem>
      <section class="card summary" aria-label="Summary">
        <div>
          <p class={`verdict ${tone}`} aria-live="polite">
            {named(verdict, members)}
          </p>
          <p class="muted">
            {leader === null ? 'No node' : named(leader, members)} leads in term {term} · cluster{' '}
            {clusterId.slice(0, 8)}
          </p>
        </div>
        <dl>
          <Fact name="Nodes up">
            {members.filter(({ report }) => report !== null).length} of {members.length}
          </Fact>
          <Fact name="Commands">
            {rate(latest.reduce((sum, { reads, writes }) => sum + reads + writes, 0))}
          </Fact>
          <Fact name="Clients">{count(usages.reduce((sum, { clients }) => sum + clients, 0))}</Fact>
          <Fact name="Keys">{count(keys)}</Fact>
          {usage && (
            <Fact name="Data">
              {size(usage.dataBytes)} <small>of {size(usage.dataBytesMax)}</small>
            </Fact>
          )}
        </dl>
      </section>
      {transfer?.problem === null && (
        <p class="notice">
          <strong>Live transfer</strong>: {transfer.summary}
        </p>
      )}
      {alarms.map(({ level, name, nodes, message, remedy }) => (
        <p class={`notice ${level}`}>
          <strong>{name}</strong> on {named(nodes.join(', '), members)}: {message}
          <br />
          What to do: {remedy}
        </p>
      ))}
      <div class="row">
        <h2 class="grow">Nodes</h2>
        {actions && <button onClick={actions.add}>Add a node</button>}
        {actions && <button onClick={actions.backUp}>Back up</button>}
      </div>
      <div class="grid">
        {members.map((member, at) => (
          <Member key={member.id} member={member} at={at} cluster={data} actions={actions} />
        ))}
      </div>
      <h2>Rates and latencies</h2>
      <div class="grid">
        <Chart title="Writes" members={members} of="writes" format={rate} />
        <Chart title="Reads" members={members} of="reads" format={rate} />
        <Chart title="Rejected requests" members={members} of="refused" format={rate} />
        <Chart title="Write commit, p99" members={members} of="commitMs" format={duration} />
        <Chart title="ReadIndex round, p99" members={members} of="readRoundMs" format={duration} />
        <Chart title="Disk sync, p99" members={members} of="fsyncMs" format={duration} />
      </div>
    </>
  );
}

/** Returns each alarm once, with the nodes that raise it; errors first. */
function alarmsOf({ members }: Overview): (AlarmView & { readonly nodes: string[] })[] {
  const found = new Map<string, AlarmView & { nodes: string[] }>();
  for (const { id, report } of members) {
    for (const alarm of report?.alarms ?? []) {
      const name = `${alarm.name} ${alarm.member ?? alarm.message}`;
      found.set(name, { ...alarm, nodes: [...(found.get(name)?.nodes ?? []), id] });
    }
  }
  return [...found.values()].sort((one, other) => one.level.localeCompare(other.level));
}

function verdictOf(
  { leader, members }: Overview,
  [worst]: readonly AlarmView[],
): [tone: string, text: string] {
  if (leader === null) return ['error', 'No leader'];
  const problems = members.flatMap((member) => {
    if (member.report === null) return `${member.id} does not respond`;
    return lags(member) ? `${member.id} lags` : [];
  });
  if (problems.length === 0 && worst === undefined) return ['good', 'Healthy'];
  return [worst?.level ?? 'warning', problems.join(', ') || 'Needs attention'];
}
