/**
 * Application code for the tests of bundlers. It uses every entry point, and every package that the store
 * needs.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { CommandError, open } from 'kvorum';
import { connect } from 'kvorum/client';
import { KeyvKvorum } from 'kvorum/keyv';

/** `directory`: the absolute path of a new store. Rejects if a check fails. */
export async function useKvorum(directory: string): Promise<string> {
  const store = await open(directory);
  store.execute(['EVAL', "return redis.call('SET', KEYS[1], 6 * 7)", 1, 'script']);
  store.execute(['JSON.SET', 'document', '$', '["abc","x"]']);
  store.execute(['JSON.DEL', 'document', '$[?(@ =~ "a.c")]']);
  assert.equal(store.execute(['JSON.GET', 'document']), '["x"]');
  await new KeyvKvorum(store).set('a', '1');
  writeFileSync(`${directory}.csv`, 'key,value\nrow,imported\n');
  await store.load(`${directory}.csv`);
  await store.close();

  const kv = await connect(directory);
  assert.deepEqual([await kv.get('script'), await kv.get('row')], ['42', 'imported']);
  await assert.rejects(kv.get('document'), CommandError);
  await kv.close();
  return 'done';
}
