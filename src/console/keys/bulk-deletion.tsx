/**
 * Deletes many keys. The preview collects their names and versions, and the deletion sends exactly that list,
 * so it cannot affect a key that was created or changed later.
 *
 * It needs permission for DEL and EXISTS. Locks are deleted only if the type filter is Lock.
 */
import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { DELETED_KEYS_MAX, type KeyVersion } from '../../server/reports/key-tree.ts';
import { view } from '../base/api.ts';
import { shown, shownKey } from '../base/bytes.ts';
import { count, counted } from '../base/format.ts';
import type { DialogOptions } from '../parts/dialog.tsx';
import { Fact, Problem } from '../parts/widgets.tsx';
import { ForcedRelease } from './lock-view.tsx';
import { prefixOf, scan, type Scope } from './scan.ts';
import { LOCK, typeName } from './types.ts';

/** The preview stops when it has this many keys, or names of this size. */
const KEYS_MAX = 2_000_000;
const NAMES_BYTES_MAX = 128 * 2 ** 20;
/** A request has names of about this size at most. */
const REQUEST_BYTES = 65_536;
const SAMPLE_KEYS = 100;
/** To delete more keys than this, the user has to type their number. */
const UNCONFIRMED_KEYS_MAX = 100;

class Deletion {
  readonly scope: Scope;
  readonly keys: KeyVersion[] = [];
  readonly stopped = new AbortController();
  /** Includes the keys that the deletion spares. */
  matched = 0;
  /** The share of the database that the preview covers. */
  scanned = 0;
  stage: 'scanning' | 'ready' | 'deleting' = 'scanning';
  sent = 0;
  deleted = 0;
  /** Whether the next batch was sent before, without a complete result. */
  #isResumed = false;
  onChange = (): void => {};

  constructor(scope: Scope) {
    this.scope = scope;
  }

  async preview(): Promise<void> {
    let bytes = 0;
    for await (const [parts, done] of scan('names', this.scope, { purpose: 'delete' }, this.stopped.signal)) {
      for (const { matched, keys } of parts) {
        this.matched += matched;
        for (const key of keys) {
          this.keys.push(key);
          bytes += key[0].length;
        }
      }
      this.scanned = done;
      this.onChange();
      if (this.keys.length >= KEYS_MAX || bytes >= NAMES_BYTES_MAX) break;
    }
    this.stage = 'ready';
    this.onChange();
  }

  /** Resolves to the message for the user. After a failure, calling this again resumes. */
  async run(): Promise<string> {
    this.stage = 'deleting';
    while (this.sent < this.keys.length) {
      if (this.stopped.signal.aborted) return `Stopped after deleting ${counted(this.deleted, 'key')}.`;
      const keys = this.#nextBatch();
      const isResumed = this.#isResumed;
      this.#isResumed = true;
      const { deleted, gone, problem } = await view('delete', { keys }, this.scope.database);
      if (problem !== null) throw new Error(problem);
      this.#isResumed = false;
      // An idempotency key for each deletion would evict those of other clients, so the earlier attempt gets
      // the credit for the keys that are gone.
      this.deleted += deleted + (isResumed ? gone : 0);
      this.sent += keys.length;
      this.onChange();
    }
    const skipped = this.keys.length - this.deleted;
    const rest =
      skipped === 0 ? '' : ` Skipped ${count(skipped)} that had changed or gone since the preview.`;
    return `Deleted ${counted(this.deleted, 'key')}.${rest}`;
  }

  #nextBatch(): KeyVersion[] {
    let bytes = 0;
    const keys = this.keys.slice(this.sent, this.sent + DELETED_KEYS_MAX);
    return keys.filter(([name], at) => (bytes += name.length) <= REQUEST_BYTES || at === 0);
  }
}

export function bulkDeletion(scope: Scope, changed: () => void): DialogOptions {
  const deletion = new Deletion(scope);
  return {
    title: 'Delete these keys?',
    body: <Preview deletion={deletion} />,
    verb: 'Delete',
    danger: true,
    stoppable: true,
    async act(values) {
      const { length } = deletion.keys;
      if (deletion.stage === 'scanning') throw new Error('The preview is not complete; nothing was deleted.');
      if (length > UNCONFIRMED_KEYS_MAX && values('count').replaceAll(/[\s,]/g, '') !== `${length}`)
        throw new Error(`Type ${length} to confirm.`);
      return deletion.run().finally(changed);
    },
  };
}

function Preview({ deletion }: { deletion: Deletion }): VNode {
  const [, redraw] = useState({});
  const [error, setError] = useState<Error>();
  useLayoutEffect(() => {
    deletion.onChange = () => redraw({});
    deletion.preview().catch(setError);
    return () => deletion.stopped.abort();
  }, []);
  const { scope, keys, matched, scanned, stage, sent, deleted } = deletion;
  const { database, prefix, pattern, type, lease } = scope;
  const sample = keys.slice(0, SAMPLE_KEYS).map(([name]) => name);
  return (
    <>
      <dl class="row wide">
        <Fact name="Database">{database}</Fact>
        {(pattern === '' || prefix !== prefixOf(pattern)) && (
          <Fact name="Names begin with">{prefix === '' ? 'anything' : <code>{shownKey(prefix)}</code>}</Fact>
        )}
        {pattern !== '' && (
          <Fact name="Names match">
            <code>{shown(pattern)}</code>
          </Fact>
        )}
        <Fact name="Type">{type === '' ? 'any' : shown(typeName(type))}</Fact>
        {lease !== 0 && <Fact name="Lease">{lease}</Fact>}
      </dl>
      {type === LOCK && <ForcedRelease />}
      <Problem error={error} />
      {stage === 'scanning' ? (
        <label>
          Found {counted(keys.length, 'key')} so far
          <progress value={scanned} />
        </label>
      ) : (
        <>
          <p role="status">
            <strong>{counted(keys.length, 'key')} will be deleted.</strong> Keys that are created or changed
            after this preview are kept.
          </p>
          {matched > keys.length && (
            <p class="notice warning">
              Not included: {counted(matched - keys.length, 'matching key')}. Locks, and keys that you may not
              delete, are kept.
            </p>
          )}
          {scanned < 1 && (
            <p class="notice warning">
              More keys match than one preview holds. Repeat this to delete the rest.
            </p>
          )}
          {keys.length > 0 && (
            <ul class="value names" aria-label="Keys to delete" tabIndex={0}>
              {sample.sort().map((name) => (
                <li class="data">{shownKey(name)}</li>
              ))}
              {keys.length > SAMPLE_KEYS && (
                <li class="muted">and {count(keys.length - SAMPLE_KEYS)} more</li>
              )}
            </ul>
          )}
          {keys.length > UNCONFIRMED_KEYS_MAX && (
            <label>
              Type the number of keys to confirm
              <input name="count" data-confirms inputMode="numeric" autocomplete="off" />
            </label>
          )}
        </>
      )}
      {stage === 'deleting' && (
        <label>
          {count(deleted)} deleted so far
          <progress value={sent} max={keys.length} />
        </label>
      )}
    </>
  );
}
