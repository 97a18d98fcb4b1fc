/** The keys that use the most memory. The list fills as the scan progresses. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Views } from '../../server/console/views.ts';
import { view } from '../base/api.ts';
import { size } from '../base/format.ts';
import type { Params } from '../base/route.ts';
import { Bar, Problem, Table } from '../parts/widgets.tsx';
import { KeyName, TypeBadge } from './key-name.tsx';
import { wholeName } from './scan.ts';
import { Split, useOpenKey } from './split.tsx';

const KEYS_MAX = 50;
const BEGINNING: Views['largest'] = { keys: [], next: 0, end: 1 };

export function LargestKeys({ params }: { params: Params }): VNode {
  const [scan, setScan] = useState(BEGINNING);
  const [open, setOpen] = useOpenKey('largest', params);
  const [error, setError] = useState<Error>();
  const { keys, next, end } = scan;
  useEffect(() => {
    if (next === end) return;
    const add = (part: Views['largest']): void => {
      const all = [...keys, ...part.keys].sort((one, other) => other.size - one.size);
      setScan((now) => (now === scan ? { ...part, keys: all.slice(0, KEYS_MAX) } : now));
    };
    view('largest', { from: next }).then(add, setError);
  }, [scan]);
  const again = (): void => {
    setError(undefined);
    setScan({ ...BEGINNING });
  };
  return (
    <Split open={open} setOpen={setOpen} changed={again}>
      <div class="row">
        <p class="muted grow" aria-live="polite">
          {next === end ? 'All keys scanned.' : error ? 'Scan stopped.' : 'Scanning…'}
        </p>
        {next < end && <progress aria-label="Scan" value={next} max={end} />}
        <button onClick={again}>Scan again</button>
      </div>
      <Problem error={error} />
      <div class="scroll">
        <Table name="Keys" class="keys" columns={['Key', 'Type', 'Memory']}>
          {keys.map(({ key, cut, bucket, version, type, size: bytes }) => (
            <tr aria-current={key === open}>
              <td>
                <button
                  class="link data"
                  onClick={() =>
                    void wholeName({ name: key, bucket: cut ? bucket : null, version }).then(
                      setOpen,
                      setError,
                    )
                  }
                >
                  <KeyName name={key} />
                </button>
              </td>
              <td>
                <TypeBadge type={type} />
              </td>
              <td>
                {size(bytes)}
                <Bar share={bytes / (keys[0]?.size ?? 1)} />
              </td>
            </tr>
          ))}
        </Table>
      </div>
      {keys.length === KEYS_MAX && <p class="muted">Only the {KEYS_MAX} largest keys are shown.</p>}
      {next === end && keys.length === 0 && <p class="empty">There are no keys that you may read.</p>}
    </Split>
  );
}
