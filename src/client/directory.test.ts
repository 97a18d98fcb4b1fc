/** What only a directory does. `connect.test.ts` runs the conformance suite on one. */
import { expect, onTestFinished, test } from 'vitest';
import { readJournal } from '../embedded/journal.ts';
import { folder, olderStore, opened } from '../embedded/testing/stores.ts';
import { StateMachine } from '../store/state-machine.ts';
import { openDirectory } from './directory.ts';

test('the first write, but no read, raises an older directory to format 8', async () => {
  const directory = await olderStore();
  const store = await opened({ directory });
  await store.set('old', '1');
  await store.close();
  const after = async (...args: string[]): Promise<StateMachine> => {
    const backend = await openDirectory(directory);
    await backend.command(args);
    await backend.close();
    const machine = new StateMachine();
    await readJournal(machine, directory);
    return machine;
  };
  expect((await after('KVORUM.VERSION', 'old')).format).toBe(3);
  const machine = await after('MSET', 'old', '2', 'new', '2');
  expect(['old', 'new'].map((key) => machine.stored(key)?.createVersion)).toEqual([0, 2]);
});

test('waiters queue again in order when their lock is deleted, and stop when their lease ends', async () => {
  const backend = await openDirectory(folder());
  onTestFinished(() => backend.close());
  const { signal } = new AbortController();
  const ids = await Promise.all([0, 1, 2].map(() => backend.leases.grant(60_000, signal)));
  const [holder, next, last] = ids.map((lease) =>
    backend.leases
      .lock({ name: 'lock', lease, limit: 1, value: undefined, waitMs: 60_000 }, signal)
      .catch((error: unknown) => error),
  );
  const token = (await holder) as number;
  await backend.command(['DEL', 'lock']);
  expect(await next).toBeGreaterThan(token);
  await backend.leases.revoke(ids[2]!, signal);
  expect(await last).toMatchObject({ reply: expect.stringMatching(/^NOLEASE/) });
});
