/** Memory by prefix and by type. The tables fill as the scan progresses. */
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Session } from '../../server/console/views.ts';
import { ALL_SEPARATORS, ROW_NAME_BYTES_MAX } from '../../server/reports/key-tree.ts';
import { MemorySums, type MemoryUse } from '../../server/reports/memory-summary.ts';
import { selected } from '../base/api.ts';
import { count, counted, size } from '../base/format.ts';
import { changeParams, linkTo, type Params } from '../base/route.ts';
import { useLoad } from '../base/use-load.ts';
import { Problem, Search, ShareCell, Table } from '../parts/widgets.tsx';
import { KeyName, TypeBadge } from './key-name.tsx';
import { scan } from './scan.ts';

const PREFIXES_MAX = 20;
const FIGURES = ['Keys', 'Memory', 'Share'];

export function MemoryPage({
  session,
  params: { prefix = '' },
}: {
  session: Session;
  params: Params;
}): VNode {
  const [round, setRound] = useState(0);
  return (
    <>
      <div class="row">
        <Search
          name="Prefix"
          placeholder="Prefix"
          maxLength={ROW_NAME_BYTES_MAX}
          value={prefix}
          search={(text) => changeParams('memory', { prefix: text || undefined }, 'replace')}
        />
        <button onClick={() => setRound(round + 1)}>Scan again</button>
      </div>
      <MemoryScan key={`${round} ${prefix}`} prefix={prefix} buckets={session.buckets} />
    </>
  );
}

function MemoryScan({ prefix, buckets }: { prefix: string; buckets: number }): VNode {
  const [sums] = useState(() => new MemorySums());
  const [done, setDone] = useState(0);
  const { error } = useLoad(async (signal) => {
    const scope = { prefix, pattern: '', type: '', lease: 0, database: selected.database, buckets };
    for await (const [parts, share] of scan('memory', scope, { separators: ALL_SEPARATORS }, signal)) {
      sums.add(parts);
      setDone(share);
    }
  }, []);
  const { prefixes, types, total, other, otherDatabases } = sums.summary(PREFIXES_MAX);
  const row = (name: ComponentChildren, use: MemoryUse): VNode => (
    <tr>
      <td>{name}</td>
      <td data-label="Keys">{count(use.count)}</td>
      <td data-label="Memory">{size(use.bytes)}</td>
      <ShareCell part={use.bytes} total={total.bytes} />
    </tr>
  );
  const result = `${size(total.bytes)} in ${counted(total.count, 'key')} that you may read.`;
  return (
    <>
      <div class="row">
        <p class="muted grow" aria-live="polite">
          {done === 1 ? result : error ? 'Scan stopped.' : 'Scanning…'}
        </p>
        {done < 1 && <progress aria-label="Scan" value={done} />}
      </div>
      {otherDatabases.length > 0 && (
        <p>
          Other databases with keys:
          {otherDatabases.map((database, at) => (
            <>
              {at === 0 ? ' ' : ', '}
              <a href={linkTo('memory', { db: `${database}` })}>{database}</a>
            </>
          ))}
        </p>
      )}
      <Problem error={error} />
      {total.count > 0 && (
        <>
          <section class="card">
            <h2>By prefix</h2>
            <Table name="By prefix" class="labelled ranking" columns={['Prefix', ...FIGURES]}>
              {prefixes.map((each) =>
                row(
                  <a class="data" href={linkTo('memory', { prefix: each.id })}>
                    <KeyName name={each.id} />
                  </a>,
                  each,
                ),
              )}
              {other.count > 0 &&
                row(
                  <span class="muted">
                    {prefixes.length > 0 ? 'Other keys' : 'Keys without a further separator'}
                  </span>,
                  other,
                )}
            </Table>
          </section>
          <section class="card">
            <h2>By type</h2>
            <Table name="By type" class="labelled ranking" columns={['Type', ...FIGURES]}>
              {types.map((each) => row(<TypeBadge type={each.id} />, each))}
            </Table>
          </section>
        </>
      )}
    </>
  );
}
