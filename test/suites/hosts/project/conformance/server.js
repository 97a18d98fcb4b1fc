/** The request handler of the development servers. The suite edits `EDITION` to cause a reload. */
import assert from 'node:assert/strict';
import { Keyv } from 'keyv';
import { CommandError, open, Store, StoreError } from 'kvorum';
import { connect } from 'kvorum/client';
import { KeyvKvorum } from 'kvorum/keyv';
import { CHECKS, checkKeyv } from './checks.js';

const EDITION = 1;
const kvorum = { CommandError, connect, Keyv, KeyvKvorum, open, StoreError };

const store = await (globalThis.store ??= open(process.env.DATA));
const kv = await (globalThis.kv ??= connect(process.env.KV));

async function check() {
  for (const run of Object.values(CHECKS)) await run(kvorum);
  for (const source of [store, kv]) await checkKeyv(kvorum, source);
  assert.throws(() => store.execute(['INCRBY', 'a', 'x']), CommandError);
  await assert.rejects(kv.execute(['INCRBY', 'a', 'x']), CommandError);
  await assert.rejects(
    open(process.env.DATA),
    (error) => error instanceof StoreError && error.code === 'LOCKED',
  );
  return {
    visits: await store.counter('visits').add(),
    isOtherCopy: Object.getPrototypeOf(store) !== Store.prototype,
  };
}

/** Resolves to the body of the response. Runs the checks only for a `POST`. */
export async function respond(method) {
  const result = method === 'POST' ? await check().catch(({ stack }) => ({ stack })) : {};
  return JSON.stringify({ edition: EDITION, ...result });
}
