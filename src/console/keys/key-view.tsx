/** One key: its metadata, the actions that apply to any key, and the view for its type. */
import type { VNode } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import { ApiError, command, selected } from '../base/api.ts';
import { shownKey } from '../base/bytes.ts';
import { count, duration, size } from '../base/format.ts';
import { type Loaded, useLoad } from '../base/use-load.ts';
import { Confirm } from '../parts/dialog.tsx';
import { Choice, Fact, Pending } from '../parts/widgets.tsx';
import { CollectionView } from './collection-view.tsx';
import { ConsumerGroups } from './consumer-groups.tsx';
import { DocumentView } from './document-view.tsx';
import { BytesField, nameIn, PART_BYTES } from './fields.tsx';
import { ForcedRelease, LeaseLink, LockView } from './lock-view.tsx';
import { renameKey } from './rename.ts';
import { runIfUnchanged } from './store.ts';
import { StringView } from './string-view.tsx';
import { TypeBadge } from './key-name.tsx';
import {
  BLOOM,
  COLLECTIONS,
  DOCUMENT,
  type KeyFacts,
  LOCK,
  type Offer,
  type SeenKey,
  STRING,
} from './types.ts';

/** A longer name is shown in full only on request. */
const HEADING_BYTES = 200;
/** A key with a longer name is not polled. */
const POLLED_NAME_BYTES_MAX = 4096;
const UNIT_MS: Readonly<Record<string, number>> = {
  '': 1000,
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

function msOf(text: string): number {
  const [, number, unit = ''] = /^(\d+(?:\.\d+)?) *([a-z]*)$/.exec(text.toLowerCase()) ?? [];
  const ms = Math.round(Number(number) * (UNIT_MS[unit] ?? 0));
  if (ms > 0) return ms;
  throw new Error(`"${text}" is not a valid time to live. Write it as 90, 15 min, 24 h or 7 d.`);
}

/**
 * Sends the commands one at a time: with a key name of megabytes, concurrent requests would stall the node.
 */
async function factsOf(seen: SeenKey): Promise<KeyFacts> {
  const { key, version } = seen;
  const type = await command<string>(['TYPE', key]);
  const length =
    type === DOCUMENT || type === LOCK
      ? 0
      : await command<number>([type === BLOOM ? 'BF.CARD' : (COLLECTIONS[type] ?? STRING).length, key]);
  const ttlMs = Number(await command(['PTTL', key]));
  // The value is shown even if the user may not run MEMORY USAGE.
  const bytes = await command<number | null>(['MEMORY', 'USAGE', key]).catch(() => null);
  const lease =
    version !== null ? await command<number | null>(['KVORUM.LEASE', 'OF', key]).catch(() => null) : null;
  return { ...seen, type, length, expiresAt: ttlMs < 0 ? null : Date.now() + ttlMs, bytes, lease };
}

async function see(key: string): Promise<SeenKey> {
  const { database } = selected;
  try {
    const found = await command<{ version: number } | null>(['KVORUM.VERSION', key]);
    return { database, key, version: found?.version ?? 0 };
  } catch (error) {
    if (error instanceof ApiError && error.code === 'NOPERM') return { database, key, version: null };
    throw error;
  }
}

/**
 * Loads the facts of a key. While the page is live it polls only the key's version, and returns the same
 * object until that changes, so that the value is not read again. `refresh` resolves when it has new facts.
 */
function useFacts(key: string): Loaded<KeyFacts> & { readonly refresh: () => Promise<void> } {
  const last = useRef<KeyFacts>(null);
  const loaded = useLoad(
    async (signal) => {
      const known = last.current;
      if (known !== null && (known.version === null || key.length > POLLED_NAME_BYTES_MAX)) return known;
      const seen = await see(key);
      const facts = known?.version === seen.version ? known : await factsOf(seen);
      if (!signal.aborted && last.current === known) last.current = facts;
      return facts;
    },
    [],
    'live',
  );
  const refresh = async (): Promise<void> => {
    // After a failure, the next load reports the error.
    last.current = await see(key)
      .then(factsOf)
      .catch(() => null);
    loaded.reload();
  };
  return { ...loaded, ...(loaded.data && last.current && { data: last.current }), refresh };
}

function subjectOf({ database, key }: SeenKey): VNode {
  return (
    <>
      <code>{shownKey(key)}</code> in database {database}
    </>
  );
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
  const ttlMs = facts?.expiresAt ? Math.max(0, facts.expiresAt - Date.now()) : null;
  const isLock = facts?.type === LOCK;
  const collection = COLLECTIONS[facts?.type ?? ''];
  /** Shows the newer value behind a dialog whose change has failed. */
  const failed = (error: unknown): never => {
    void loaded.refresh();
    throw error;
  };
  const offer: Offer = (seen, { calls, done, ifZero, ...dialog }) =>
    confirm({
      ...dialog,
      subject: subjectOf(seen),
      async act(values) {
        const [reply] = await runIfUnchanged(seen, calls(values)).catch(failed);
        if (reply === 0 && ifZero !== undefined) throw new Error(ifZero);
        changed();
        // Otherwise the user's next change could conflict with this one.
        await loaded.refresh();
        return done;
      },
    });
  const expire = (seen: SeenKey): void =>
    offer(seen, {
      title: 'Set the time to live',
      body: (
        <label>
          Seconds from now, or with min, h or d; empty for no expiry
          <input
            name="seconds"
            autocomplete="off"
            defaultValue={ttlMs === null ? '' : `${Math.ceil(ttlMs / 1000)}`}
          />
        </label>
      ),
      verb: 'Set',
      calls(values) {
        const seconds = values('seconds').trim();
        return [seconds === '' ? ['PERSIST', name] : ['PEXPIRE', name, `${msOf(seconds)}`]];
      },
      done: 'The time to live is set.',
    });
  const rename = (seen: SeenKey): void =>
    confirm({
      title: 'Rename the key',
      subject: subjectOf(seen),
      body: <BytesField name="Name" bytes={name.length > PART_BYTES ? '' : name} />,
      verb: 'Rename',
      async act(values) {
        const to = nameIn(values);
        await renameKey(seen, to).catch(failed);
        setOpen(to);
        changed();
        return 'The key is renamed.';
      },
    });
  const remove = (seen: SeenKey): void =>
    confirm({
      title: 'Delete this key?',
      subject: subjectOf(seen),
      body: isLock && <ForcedRelease />,
      verb: 'Delete',
      danger: true,
      async act() {
        await runIfUnchanged(seen, [['DEL', name]]).catch(failed);
        setOpen(null);
        changed();
        return 'The key is deleted.';
      },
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
                  {ttlMs !== null
                    ? `in ${duration(ttlMs)}`
                    : facts.lease === null
                      ? 'never'
                      : 'with its lease'}
                </Fact>
              )}
              {facts.lease !== null && (
                <Fact name="Lease">
                  <LeaseLink id={facts.lease} />
                </Fact>
              )}
            </dl>
            <div class="row">
              {!isLock && <button onClick={() => expire(facts)}>Set TTL</button>}
              {!isLock && <button onClick={() => rename(facts)}>Rename</button>}
              <button class="danger" onClick={() => remove(facts)}>
                Delete
              </button>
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
            <LockView facts={facts} />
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
