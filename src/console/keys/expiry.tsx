/** When a key expires, and the dialogs that change its TTL. */
import type { VNode } from 'preact';
import { command } from '../base/api.ts';
import { may } from '../base/permissions.ts';
import { Countdown } from '../parts/widgets.tsx';
import type { Change, SeenPart } from './store.ts';
import type { KeyFacts, OfferedChange } from './types.ts';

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

export function Expiry({ facts: { expiresAt, lease } }: { facts: KeyFacts }): VNode {
  if (expiresAt === null) return <>{lease === null ? 'never' : 'with its lease'}</>;
  return (
    <>
      {lease !== null && 'with its lease, at the latest '}
      <Countdown end={expiresAt} />
    </>
  );
}

/** The field starts empty, because the TTL on the screen may be out of date. */
export function newTtl({ key, lease }: KeyFacts): OfferedChange {
  return {
    title: 'Set the time to live',
    body: (
      <label>
        Seconds from now, or with min, h or d
        <input name="seconds" autocomplete="off" />
        {lease !== null && <small>The key is deleted earlier if its lease ends.</small>}
      </label>
    ),
    verb: 'Set',
    calls: (values) => [['PEXPIRE', key, `${msOf(values('seconds').trim())}`]],
    done: 'The time to live is set.',
  };
}

/** PERSIST also detaches the key from its lease, so this depends on the lease that the dialog names. */
export function noTtl(facts: KeyFacts): OfferedChange {
  const { database, key, lease } = facts;
  const calls: Change['calls'] = () => [['PERSIST', key]];
  const seenLease: SeenPart = {
    value: `${lease ?? 0}`,
    condition: { lease: lease ?? 0 },
    read: async () => `${(await command<number | null>(['KVORUM.LEASE', 'OF', key], database)) ?? 0}`,
  };
  const knowsLease = may(facts, 'kvorum.lease|of');
  return {
    title: 'Keep this key for ever?',
    body: (lease !== null || !knowsLease) && (
      <p class="notice warning">
        This also detaches the key from {lease === null ? 'any lease' : `lease ${lease}`}.
      </p>
    ),
    verb: 'Remove TTL',
    calls,
    parts: knowsLease ? [seenLease] : [],
    resolve: () => ({
      message: 'Another client has changed the lease of this key, from which it would be detached.',
      current: null,
      anyway: { calls },
    }),
    done: 'The key does not expire.',
  };
}
