/**
 * Every change to a key goes through here. It depends only on what the user saw and changed: that the key is
 * still the same one, and that the parts which the change replaces still have their values. The node checks
 * both in the transaction that writes, so other clients may change the rest of the key at any rate.
 */
import { command, readOnly } from '../base/api.ts';
import { type JsonBytes, jsonOf } from '../base/bytes.ts';
import { hasCode, isTooNew } from '../base/errors.ts';
import type { Once, Write } from '../base/once.ts';
import { type Act, Conflict, type FormValues } from '../parts/dialog.tsx';
import { PART_BYTES } from './fields.tsx';

/** How often a change is tried that other writes may overtake without a conflict. */
export const ATTEMPTS_MAX = 10;
export const EXISTS = 'A key of this name exists already.';
export const OVERTAKEN = 'The key changes too quickly for this; nothing was written. Try again.';
const GONE = 'The key does not exist any more; nothing was written.';
const REPLACED = 'Another client has deleted this key, and created a new one; nothing was written.';
const CHANGED_SOMEWHERE =
  'Another client has changed this key, and you are not allowed to check which part; nothing was written.';

export type Call = readonly string[];
/** A condition of `POST /v1/transaction`, without its key unless it is on a `lock`. */
export type Condition = Readonly<Record<string, JsonBytes | number | boolean>>;

export interface Place {
  readonly database: number;
  readonly key: string;
}

export interface Versions {
  /** 0 if the key is missing. */
  readonly version: number;
  /** Tells the key from a later one of the same name; 0 if that is unknown. */
  readonly createVersion: number;
}

export interface SeenKey extends Place, Pick<Versions, 'createVersion'> {
  /** Read before anything else that is shown. 0 if the key is missing; `null` if the user may not ask. */
  readonly version: number | null;
}

/** A part of a key, as the user saw it. */
export interface SeenPart {
  readonly value: string;
  /** Holds while the part has that value; `null` if only the page can compare it. */
  readonly condition: Condition | null;
  /** Resolves to the present value; `null` if the part is missing. */
  readonly read: () => Promise<string | null>;
}

/** What to tell the user about a conflict, and what to run if the user insists; `null` if nothing can be. */
export interface Resolution {
  readonly message: string;
  /** The value to show. */
  readonly current: string | null;
  readonly anyway: Pick<Change, 'calls' | 'ifNothing'> | null;
}

export interface Change {
  readonly calls: (values: FormValues) => readonly Call[];
  /** The error if the first command finds nothing to do, and replies 0, -1, nil or no result for a path. */
  readonly ifNothing?: string;
  readonly parts?: readonly SeenPart[];
  /** Called with the present value of the first part. By default, the user may overwrite it. */
  readonly resolve?: (current: string | null) => Resolution | Promise<Resolution>;
}

export interface Outcome {
  readonly succeeded: boolean;
  readonly results: readonly unknown[];
  readonly versions: readonly number[];
}

export function transactionOf(
  { database, key }: Place,
  conditions: readonly Condition[],
  calls: readonly Call[],
): Write {
  const body = {
    if: conditions.map((condition) => ('lock' in condition ? condition : { key: jsonOf(key), ...condition })),
    // oxlint-disable-next-line unicorn/no-thenable -- the field of the API
    then: calls.map((call) => call.map(jsonOf)),
  };
  return { path: 'v1/transaction', body, database };
}

export async function versionsOf({ database, key }: Place): Promise<Versions> {
  const versions = await readOnly(command<Versions | null>(['KVORUM.VERSION', key], database));
  return versions ?? { version: 0, createVersion: 0 };
}

/** The whole key as a part, for a change whose target nothing smaller identifies. */
export function wholeKey(seen: SeenKey): SeenPart {
  const version = seen.version ?? 0;
  return {
    value: `${version}`,
    condition: { version },
    read: async () => `${(await versionsOf(seen)).version}`,
  };
}

export function sameKey({ createVersion }: SeenKey): Condition {
  return createVersion === 0 ? { exists: true } : { createVersion };
}

/**
 * Resolves to the key's version. Rejects if it is gone or another one, to which `actOn` can then be applied.
 */
export async function requireSameKey(seen: SeenKey, actOn: (key: SeenKey) => Act): Promise<number> {
  const { version, createVersion } = await versionsOf(seen);
  if (version === 0) throw new Error(GONE);
  if (seen.createVersion === 0 || createVersion === seen.createVersion) return version;
  throw new Conflict(REPLACED, null, actOn({ ...seen, createVersion: 0 }));
}

export async function createKey(once: Once, place: Place, call: Call): Promise<void> {
  const { succeeded } = await once.send<Outcome>(() => transactionOf(place, [{ exists: false }], [call]));
  if (!succeeded) throw new Error(EXISTS);
}

/**
 * Returns the action of a dialog that makes the change. `done` is called after it, and returns the message.
 */
export function changing(seen: SeenKey, change: Change, done: () => Promise<string>): Act {
  const { parts = [], ifNothing, resolve = (current) => overwriting(change, current) } = change;

  /** Resolves to `null` if no part has changed. */
  async function conflictAt(version: number): Promise<Resolution | null> {
    try {
      const values = await readOnly(Promise.all(parts.map(({ read }) => read())));
      return parts.every(({ value }, at) => value === values[at]) ? null : await resolve(values[0] ?? null);
    } catch (error) {
      if (!hasCode(error, 'NOPERM')) throw error;
      return version === seen.version ? null : { ...overwriting(change, null), message: CHANGED_SOMEWHERE };
    }
  }

  /** Rejects if what the user saw has changed. Otherwise resolves to a version at which it had not. */
  async function compare(): Promise<number> {
    const version = await requireSameKey(seen, (key) => changing(key, change, done));
    const conflict = await conflictAt(version);
    if (conflict === null) return version;
    const { message, current, anyway } = conflict;
    if (anyway === null) throw new Error(message);
    throw new Conflict(message, current?.slice(0, PART_BYTES) ?? null, changing(seen, anyway, done));
  }

  return async (values, once) => {
    const calls = change.calls(values);
    // The node compares no value that is too long to send back, no element before an upgrade is finalized,
    // and nothing that the user may not read. The page then compares, and the write depends on the version at
    // which it did.
    let pageCompares = parts.some(({ value, condition }) => condition === null || value.length > PART_BYTES);
    // The first fallback needs no comparison. So a user who may not write learns that before any conflict.
    let seenVersion: number | null = null;
    const prepare = async (): Promise<Write> =>
      transactionOf(
        seen,
        pageCompares
          ? [{ version: seenVersion ?? (await compare()) }]
          : [sameKey(seen), ...parts.map(({ condition }) => condition).filter((each) => each !== null)],
        calls,
      );
    const mayFallBack = (error: unknown): boolean =>
      !pageCompares && (isTooNew(error) || hasCode(error, 'NOPERM'));
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const outcome = await once
        .send<Outcome>(prepare)
        .catch((error: unknown) => (mayFallBack(error) ? null : Promise.reject(error)));
      if (outcome?.succeeded === true) {
        const [reply = null] = outcome.results.slice(0, 1).flat();
        if (ifNothing !== undefined && (reply === 0 || reply === -1 || reply === null))
          throw new Error(ifNothing);
        return done();
      }
      seenVersion = outcome === null && seen.version !== 0 ? seen.version : null;
      // After a failed condition, the next attempt also finds out what has changed.
      pageCompares = true;
    }
    throw new Error(OVERTAKEN);
  };
}

function overwriting({ calls, ifNothing }: Change, current: string | null): Resolution {
  const message = `Another client has ${current === null ? 'removed' : 'changed'} this value; nothing was written.`;
  return { message, current, anyway: { calls, ...(ifNothing !== undefined && { ifNothing }) } };
}
