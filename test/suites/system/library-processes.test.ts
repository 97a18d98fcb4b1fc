/**
 * Library stores in other processes: reading while they write, what happens when they exit, and access from
 * the command line.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { open, type Store } from '../../../src/embedded/index.ts';
import { folder, opened } from '../../../src/embedded/testing/stores.ts';
import { LIBRARY } from '../../support/build.ts';
import { kvorum } from '../../support/processes.ts';

function start(options: object, body: string) {
  const program = `import { open } from '${LIBRARY}'; const store = await open(${JSON.stringify(options)}); ${body}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(child, 'close');
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL');
    await ended;
  };
  onTestFinished(kill);
  return { ended, kill, lines: createInterface(child.stdout) };
}

test('read-only stores see each batch atomically, once and without staleness, while the writer compacts and is killed', async () => {
  const directory = folder();
  await (await open(directory)).close();
  const [eager, lazy] = [
    await opened({ directory, readOnly: true, refreshInterval: 1 }),
    await opened({ directory, readOnly: true, refreshInterval: 0 }),
  ];
  const numberOf = (store: Store): number => {
    const number = Number(store.counter('n').value);
    expect([store.list('l').length, Number(store.get('padded') ?? 0)]).toEqual([number, number]);
    return number;
  };
  const seen: number[] = [];
  eager.on('change', () => seen.push(numberOf(eager)));
  let acknowledged = 0;
  for (const sync of ['always', 'never', 'always']) {
    const writer = start(
      { directory, sync, snapshotBytes: 500_000, keepSnapshots: 1 },
      `for (let n = store.counter('n').value + 1; n < 1e6; n++) {
        await store.batch().increment('n').put('padded', String(n).padEnd(40_000)).execute(['RPUSH', 'l', n]).write();
        console.log(n);
      }`,
    );
    writer.lines.on('line', (line) => (acknowledged = Number(line)));
    await once(writer.lines, 'line');
    for (let least = acknowledged, goal = least + 400; least < goal; least = acknowledged) {
      await using fresh = await open({ directory, readOnly: true });
      await eager.refresh();
      expect(Math.min(numberOf(fresh), numberOf(eager))).toBeGreaterThanOrEqual(least);
    }
    await writer.kill();
    await Promise.all([eager.refresh(), lazy.refresh()]);
    await using recovered = await open(directory);
    expect([numberOf(eager), numberOf(lazy)]).toEqual([numberOf(recovered), numberOf(recovered)]);
  }
  expect(seen).toEqual(seen.toSorted((a, b) => a - b));
});

test('an application that exits without close() saves its snapshot, and a reader that only watches stays alive to see it', async () => {
  const directory = folder();
  await (await open(directory)).close();
  const reader = start(
    { directory, readOnly: true },
    `console.log('open'); for await (const _ of store.watch('a')) break; console.log(store.get('a'));`,
  );
  await once(reader.lines, 'line');
  const said = once(reader.lines, 'line');
  expect(await start({ directory, persistence: 'snapshot' }, `await store.set('a', '1');`).ended).toEqual([
    0,
    null,
  ]);
  expect((await opened({ directory })).get('a')).toBe('1');
  expect([await reader.ended, await said]).toEqual([[0, null], ['1']]);
});

test('repl --file writes to a directory, and opens it read-only while an application has it open', async () => {
  const parent = folder();
  const directory = join(parent, 'store/');
  await kvorum('repl', '--file', directory, 'RPUSH', 'l', 'a');
  const store = await opened({ directory });
  await store.list('l').push('b');
  expect(await kvorum('repl', '--file', directory, 'LRANGE', 'l', '0', '-1')).toMatch(/^a\nb/);
  await expect(kvorum('repl', '--file', directory, 'DEL', 'l')).rejects.toThrow('this session is read-only');
  writeFileSync(join(parent, 'notes'), '');
  await expect(kvorum('repl', '--file', parent, 'PING')).rejects.toThrow('holds other files');
});
