/** The routes of the key browser: scans of all shards (see `../key-tree.ts`), and bulk deletion. */
import { BUCKET_COUNT } from '../../store/keyspace/entry-table.ts';
import { callOf } from '../../store/table.ts';
import { runConditional } from '../api/conditional.ts';
import { KeyOwners } from '../api/owners.ts';
import { requirePermission } from '../api/route.ts';
import type { Caller } from '../http/admission.ts';
import { HttpError } from '../http/errors.ts';
import {
  DELETED_KEYS_MAX,
  type KeyPart,
  type KeyQuery,
  type KeyVersion,
  OPEN_FOLDERS_MAX,
  ROW_NAME_BYTES_MAX,
} from '../reports/key-tree.ts';
import type { KeyRpcResponse } from '../shards/key-rpc.ts';
import { ShardError } from '../shards/node.ts';
import { type Schema, strictObject } from '../json/validation.ts';
import type { Views } from './views.ts';

const BYTE_STRING = { type: 'string', not: { type: 'string', pattern: '[^\\x00-\\xff]' } };
const NAME = { ...BYTE_STRING, maxLength: 4 * ROW_NAME_BYTES_MAX };
const BUCKET = { type: 'integer', minimum: 0, maximum: BUCKET_COUNT };
const SCAN_FIELDS = {
  prefix: NAME,
  pattern: NAME,
  type: NAME,
  lease: { type: 'integer' },
  from: BUCKET,
  to: BUCKET,
};

type Fields = Readonly<Record<string, Schema>>;

export const MEMORY_FIELDS: Fields = { ...SCAN_FIELDS, separators: { ...BYTE_STRING, maxLength: 2 } };
export const TREE_FIELDS: Fields = {
  ...MEMORY_FIELDS,
  folders: {
    type: 'array',
    minItems: 1,
    maxItems: OPEN_FOLDERS_MAX,
    items: strictObject({ name: NAME, after: NAME }, ['name', 'after']),
  },
};
export const NAMES_FIELDS: Fields = { ...SCAN_FIELDS, purpose: { enum: ['read', 'delete'] } };
export const DELETE_FIELDS: Fields = {
  keys: {
    type: 'array',
    maxItems: DELETED_KEYS_MAX,
    items: { type: 'array', items: [BYTE_STRING, { type: 'integer' }], minItems: 2, additionalItems: false },
  },
};

/** Resolves to one part for each shard. */
export async function scanShards(caller: Caller): Promise<{ parts: KeyPart[] }> {
  const { request, user, database } = caller;
  requirePermission(caller, 'scan', '0');
  const query = request.body as KeyQuery;
  const rpc = { type: 'scan', database, user: user.name, query } as const;
  const owners = KeyOwners.of(caller);
  if (owners !== null) {
    const owned = await owners.queryOwners(null, { ...rpc, isStale: false });
    return { parts: owned.map(({ found }) => found) };
  }
  try {
    // The caller was admitted after a ReadIndex round.
    const response = await request.server.handleKeyRpc({ ...rpc, isStale: true });
    return { parts: [(response as KeyRpcResponse<'scan'>).result.found] };
  } catch (error) {
    throw error instanceof ShardError ? HttpError.of(error.message) : error;
  }
}

/**
 * Deletes each key that still has the given version. Each gets its own transaction, because the keys are in
 * different slots; the engine batches them into few entries.
 */
export async function deleteUnchanged(caller: Caller): Promise<Views['delete']> {
  const { keys } = caller.request.body as { keys: KeyVersion[] };
  const outcomes = await Promise.allSettled(
    keys.map(([key, version]) =>
      runConditional(caller, {
        conditions: [{ key, of: 'version', comparison: '=', operands: [String(version)] }],
        ifMet: [callOf(['del', key])],
        otherwise: [],
        keys: [key],
      }),
    ),
  );
  let [deleted, gone, problem]: [number, number, string | null] = [0, 0, null];
  for (const outcome of outcomes) {
    if (outcome.status === 'fulfilled') {
      if (outcome.value.results[0] === 1) deleted += 1;
      else if (outcome.value.versionsBefore[0] === 0) gone += 1;
    } else if (outcome.reason instanceof HttpError) problem ??= outcome.reason.message;
    else throw outcome.reason;
  }
  return { deleted, gone, problem };
}
