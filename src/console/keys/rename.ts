/**
 * Renames a key, even into another hash slot of a cluster with shards. Never overwrites a key.
 *
 * Into another slot, the key is copied through the browser, which is not possible for streams and leased
 * keys. The copy is written only if the key has not changed since it was read.
 */
import { ask, readOnly } from '../base/api.ts';
import { hasCode } from '../base/errors.ts';
import type { Once, Write } from '../base/once.ts';
import type { Act } from '../parts/dialog.tsx';
import { nameIn } from './fields.tsx';
import {
  ATTEMPTS_MAX,
  EXISTS,
  type Outcome,
  OVERTAKEN,
  requireSameKey,
  sameKey,
  type SeenKey,
  transactionOf,
} from './store.ts';
import { cellOf } from './types.ts';

/** Returns the action of the dialog. `done` is called with the new name, and returns the message. */
export function renaming(seen: SeenKey, done: (to: string) => string): Act {
  const requireKey = (): Promise<number> => requireSameKey(seen, (key) => renaming(key, done));

  async function copy(to: string): Promise<Write> {
    const reads = [['TYPE'], ['KVORUM.LEASE', 'OF'], ['PEXPIRETIME'], ['DUMP']].map((read) => [
      ...read,
      seen.key,
    ]);
    const { path, ...sending } = transactionOf(seen, [sameKey(seen)], reads);
    const { succeeded, results, versions } = await readOnly(ask<Outcome>(path, sending));
    if (!succeeded) {
      await requireKey();
      throw new Error(OVERTAKEN);
    }
    const [type, lease, expiresAt, payload] = results;
    // Consumer groups change without a new version of their key, so the copy could miss an acknowledgement.
    if (type === 'stream' || lease !== null)
      throw new Error(
        'A stream, or a key with a lease, must stay in its hash slot. Keep its hash tag, or put the old name in braces.',
      );
    const restore = ['RESTORE', to, `${Math.max(0, Number(expiresAt))}`, cellOf(payload), 'ABSTTL'];
    return transactionOf(seen, [{ version: versions[0] ?? 0 }], [restore, ['DEL', seen.key]]);
  }

  async function move(once: Once, to: string): Promise<Outcome> {
    try {
      return await once.send(() => transactionOf(seen, [sameKey(seen)], [['RENAMENX', seen.key, to]]));
    } catch (error) {
      if (hasCode(error, 'CROSSSLOT')) return once.send(() => copy(to));
      throw error;
    }
  }

  return async (values, once) => {
    const to = nameIn(values);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const { succeeded, results } = await move(once, to).catch((error: unknown) => {
        throw hasCode(error, 'BUSYKEY') ? new Error(EXISTS) : error;
      });
      if (results[0] === 0) throw new Error(EXISTS);
      if (succeeded) return done(to);
      await requireKey();
    }
    throw new Error(OVERTAKEN);
  };
}
