/**
 * Renames a key, even into another hash slot of a cluster with shards. Never overwrites a key.
 *
 * Into another slot, the key is copied through the browser, which is not possible for streams and leased
 * keys.
 */
import { ApiError, command } from '../base/api.ts';
import { jsonOf } from '../base/bytes.ts';
import { GONE, runIf, transaction } from './store.ts';
import { cellOf } from './types.ts';

const EXISTS = 'A key of this name exists already.';

export async function renameKey(from: string, to: string): Promise<void> {
  try {
    if ((await command(['RENAMENX', from, to])) === 0) throw new Error(EXISTS);
  } catch (error) {
    if (!(error instanceof ApiError) || error.code !== 'CROSSSLOT') throw error;
    await copyAndDelete(from, to);
  }
}

async function copyAndDelete(from: string, to: string): Promise<void> {
  const reads = [['TYPE'], ['KVORUM.LEASE', 'OF'], ['PEXPIRETIME'], ['DUMP']].map((read) => [...read, from]);
  const { results, versions } = await runIf(from, { exists: true }, reads, GONE);
  const [type, lease, expiresAt, payload] = results;
  // Consumer groups change without a new version of their key, so the copy could miss an acknowledgement.
  if (type === 'stream' || lease !== null)
    throw new Error(
      'A stream, or a key with a lease, must stay in its hash slot. Keep its hash tag, or put the old name in braces.',
    );
  if ((await command(['EXISTS', to])) === 1) throw new Error(EXISTS);
  await transaction({ mode: 'atomic', if: [{ key: jsonOf(from), version: versions[0] }] }, [
    ['RESTORE', to, `${Math.max(0, Number(expiresAt))}`, cellOf(payload), 'ABSTTL'],
    ['DEL', from],
  ]);
}
