/** `kvorum/keyv` under the test suite of Keyv 5, and under Keyv 6. */
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Keyv } from 'keyv';
import { Keyv as Keyv6 } from 'keyv6';
import * as vitest from 'vitest';
import { open } from '../../src/embedded/index.ts';
import { KeyvKvorum } from '../../src/embedded/keyv.ts';
import { folder, opened } from '../../src/embedded/testing/stores.ts';

type Suite = (runner: typeof vitest, keyv: typeof Keyv, adapter: () => KeyvKvorum) => void;

/**
 * Installing the suite would bring sqlite3 and a second vitest, which it does not import. What it imports is
 * in package.json: timekeeper, json-bigint and bignumber.js.
 */
async function unpackSuite(): Promise<Record<'default' | 'keyvIteratorTests', Suite>> {
  const cwd = join(import.meta.dirname, 'node_modules/.keyv-suite');
  mkdirSync(cwd, { recursive: true });
  const tarball = execFileSync('npm', ['pack', '--silent', '@keyv/test-suite@2.1.2'], {
    cwd,
    encoding: 'utf8',
  });
  execFileSync('tar', ['-xf', tarball.trim()], { cwd });
  return import(join(cwd, 'package/dist/index.js'));
}

const { default: suite, keyvIteratorTests } = await unpackSuite();
const { afterAll, describe, expect, test } = vitest;
const shared = await open();
afterAll(() => shared.close());

describe("Keyv's own suite", () => {
  for (const tests of [suite, keyvIteratorTests]) tests(vitest, Keyv, () => new KeyvKvorum(shared));
});

describe.each([
  [5, (store: KeyvKvorum, namespace: string) => new Keyv(store, { namespace })],
  [6, (store: KeyvKvorum, namespace: string) => new Keyv6(store, { namespace })],
])('Keyv %i', (_version, keyvOf) => {
  test('entries expire in the store itself, and outlive the process', async () => {
    const directory = folder();
    const keyv = keyvOf(new KeyvKvorum(directory), 'a');
    await keyv.set('k', { name: 'Zoë' }, 600_000);
    await keyv.disconnect();
    const store = await opened({ directory });
    const ttl = store.ttl([...store.keys()][0] ?? '');
    expect(ttl).toBeGreaterThan(0);
    expect(ttl).toBeLessThanOrEqual(600_000);
    expect(await keyvOf(new KeyvKvorum(store), 'a').getMany(['k', 'none'])).toEqual([
      { name: 'Zoë' },
      undefined,
    ]);
  });

  test('clear leaves other namespaces and other keys', async () => {
    const store = await opened();
    const [one, other] = [keyvOf(new KeyvKvorum(store), 'a'), keyvOf(new KeyvKvorum(store), 'a:b')];
    await Promise.all([store.set('k', '0'), one.set('k', 1), other.set('k', 2)]);
    await one.clear();
    await one.disconnect();
    expect([store.get('k'), await one.has('k'), await other.has('k')]).toEqual(['0', false, true]);
  });
});
