/** One key: its metadata, the actions that apply to any key, and the view for its type. */
import type { VNode } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import { command, selected, view } from '../base/api.ts';
import { shownKey } from '../base/bytes.ts';
import { hasCode } from '../base/errors.ts';
import { count, size } from '../base/format.ts';
import { mayChange } from '../base/permissions.ts';
import { type Loaded, useLoad } from '../base/use-load.ts';
import { Confirm, type DialogOptions } from '../parts/dialog.tsx';
import { Choice, Fact, Pending } from '../parts/widgets.tsx';
import { CollectionView } from './collection-view.tsx';
import { ConsumerGroups } from './consumer-groups.tsx';
import { DocumentView } from './document-view.tsx';
import { Expiry, newTtl, noTtl } from './expiry.tsx';
import { BytesField, PART_BYTES } from './fields.tsx';
import { ForcedRelease, LeaseLink, LockView, sameHolders, useLock } from './lock-view.tsx';
import { renaming } from './rename.ts';
import { changing, type Place, type SeenKey, versionsOf } from './store.ts';
import { StringView } from './string-view.tsx';
import { TypeBadge } from './key-name.tsx';
import { BLOOM, COLLECTIONS, DOCUMENT, type KeyFacts, LOCK, type Offer } from './types.ts';

/** A longer name is shown in full only on request. */
const HEADING_BYTES = 200;
/** A key with a longer name is not polled. */
const POLLED_NAME_BYTES_MAX = 4096;

/**
 * Sends the commands one at a time: with a key name of megabytes, concurrent requests would stall the node.
 */
async function factsOf(seen: SeenKey): Promise<KeyFacts> {
  const { database, key } = seen;
  const read = <Result,>(...words: string[]): Promise<Result> => command([...words, key], database);
  const { commands: denied } = await view('denied', { key }, database);
  const type = await read<string>('TYPE');
  const length = [DOCUMENT, LOCK, 'none'].includes(type)
    ? 0
    : await read<number>(type === BLOOM ? 'BF.CARD' : (COLLECTIONS[type]?.length ?? 'STRLEN'));
  const ttlMs = Number(await read('PTTL'));
  const expiresAt = ttlMs < 0 ? null : Date.now() + ttlMs;
  const bytes = denied.includes('memory|usage')
    ? null
    : await read<number | null>('MEMORY', 'USAGE').catch(() => null);
  const lease = denied.includes('kvorum.lease|of') ? null : await read<number | null>('KVORUM.LEASE', 'OF');
  return { ...seen, type, length, expiresAt, bytes, lease, denied };
}

async function see(place: Place): Promise<SeenKey> {
  try {
    return { ...place, ...(await versionsOf(place)) };
  } catch (error) {
    if (hasCode(error, 'NOPERM')) return { ...place, version: null, createVersion: 0 };
    throw error;
  }
}

/**
 * Loads the facts of a key. While the page is live it polls only the key's version, and returns the same
 * object until that changes, so that the value is not read again. `refresh` resolves when it has new facts.
 */
function useFacts(key: string): Loaded<KeyFacts> & { readonly refresh: () => Promise<void> } {
  const last = useRef<KeyFacts>(null);
  const [place] = useState({ database: selected.database, key });
  const loaded = useLoad(
    async (signal) => {
      const known = last.current;
      if (known !== null && (known.version === null || key.length > POLLED_NAME_BYTES_MAX)) return known;
      const seen = await see(place);
      const facts = known?.version === seen.version ? known : await factsOf(seen);
      if (!signal.aborted && last.current === known) last.current = facts;
      return facts;
    },
    [],
    'live',
  );
  const refresh = async (): Promise<void> => {
    // After a failure, the next load reports the error.
    last.current = await see(place)
      .then(factsOf)
      .catch(() => null);
    loaded.reload();
  };
  return { ...loaded, ...(loaded.data && last.current && { data: last.current }), refresh };
}

export function KeyView({
  name,
  setOpen,
  changed,
}: {
  name: string;
  setOpen: (key: string | null) => void;
  changed: () => void;
}): VNode {
  const confirm = useContext(Confirm);
  const loaded = useFacts(name);
  const [wholeName, setWholeName] = useState(false);
  const [streamPart, setStreamPart] = useState('Entries');
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => heading.current?.focus(), []);
  const facts = loaded.data;
  const isLock = facts?.type === LOCK;
  const lock = useLock(isLock ? facts : null);
  const collection = COLLECTIONS[facts?.type ?? ''];
  const ask = ({ database, key }: Place, { act, ...dialog }: DialogOptions): void =>
    confirm({
      ...dialog,
      subject: (
        <>
          <code>{shownKey(key)}</code> in database {database}
        </>
      ),
      act: (...args) =>
        act(...args).catch((error: unknown) => {
          // Shows the newer value behind the dialog.
          void loaded.refresh();
          throw error;
        }),
    });
  const offer: Offer = (seen, change) =>
    ask(seen, {
      ...change,
      act: changing(seen, change, async () => {
        changed();
        // Otherwise the user's next change could conflict with this one.
        await loaded.refresh();
        return change.done;
      }),
    });
  const rename = (seen: SeenKey): void =>
    ask(seen, {
      title: 'Rename the key',
      body: <BytesField name="Name" bytes={name.length > PART_BYTES ? '' : name} />,
      verb: 'Rename',
      act: renaming(seen, (to) => {
        setOpen(to);
        changed();
        return 'The key is renamed.';
      }),
    });
  const deletion = { calls: () => [['DEL', name]] };
  const remove = (seen: SeenKey): void =>
    ask(seen, {
      title: 'Delete this key?',
      body: isLock && <ForcedRelease />,
      verb: 'Delete',
      danger: true,
      act: changing(seen, isLock ? sameHolders(seen, lock.data, deletion) : deletion, async () => {
        setOpen(null);
        changed();
        return 'The key is deleted.';
      }),
    });
  return (
    <>
      <div class="row">
        <h2 class="data grow" ref={heading} tabIndex={-1}>
          {shownKey(name, wholeName ? PART_BYTES : HEADING_BYTES)}
        </h2>
        {name.length > HEADING_BYTES && (
          <button aria-expanded={wholeName} onClick={() => setWholeName(!wholeName)}>
            {wholeName ? 'Short name' : 'Full name'}
          </button>
        )}
        <button onClick={() => void loaded.refresh()}>Refresh</button>
        <button onClick={() => setOpen(null)}>Close</button>
      </div>
      <Pending of={loaded} />
      {facts?.type === 'none' && <p class="empty">This key does not exist.</p>}
      {facts && facts.type !== 'none' && (
        <>
          <div class="row about">
            <dl class="row wide grow">
              <Fact name="Type">
                <TypeBadge type={facts.type} />
              </Fact>
              {facts.type !== DOCUMENT && !isLock && (
                <Fact name={facts.type === 'string' ? 'Bytes' : 'Elements'}>{count(facts.length)}</Fact>
              )}
              {facts.bytes !== null && <Fact name="Memory">{size(facts.bytes)}</Fact>}
              {!isLock && (
                <Fact name="Expires">
                  <Expiry facts={facts} />
                </Fact>
              )}
              {facts.lease !== null && (
                <Fact name="Lease">
                  <LeaseLink id={facts.lease} />
                </Fact>
              )}
            </dl>
            <div class="row">
              {!isLock && mayChange(facts, 'pexpire') && (
                <button onClick={() => offer(facts, newTtl(facts))}>Set TTL</button>
              )}
              {facts.expiresAt !== null && mayChange(facts, 'persist') && (
                <button onClick={() => offer(facts, noTtl(facts))}>Remove TTL</button>
              )}
              {!isLock && mayChange(facts, 'renamenx') && (
                <button onClick={() => rename(facts)}>Rename</button>
              )}
              {mayChange(facts, 'del') && (
                <button class="danger" onClick={() => remove(facts)}>
                  Delete
                </button>
              )}
            </div>
          </div>
          {facts.type === 'stream' && (
            <Choice
              name="Part of the stream"
              among={['Entries', 'Consumer groups']}
              value={streamPart}
              choose={setStreamPart}
            />
          )}
          {facts.type === 'stream' && streamPart !== 'Entries' ? (
            <ConsumerGroups facts={facts} />
          ) : collection ? (
            <CollectionView key={facts.type} facts={facts} type={collection} offer={offer} />
          ) : facts.type === DOCUMENT ? (
            <DocumentView facts={facts} offer={offer} />
          ) : isLock ? (
            <LockView loaded={lock} />
          ) : facts.type === BLOOM ? (
            <p class="empty">
              A Bloom filter can’t list its elements. Query it with BF.EXISTS on the command line.
            </p>
          ) : (
            <StringView facts={facts} offer={offer} />
          )}
        </>
      )}
    </>
  );
}
