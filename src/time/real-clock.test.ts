import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';

/** Runs a program that imports the module under the mock timers of `node:test`, and returns its output. */
function outputOf(program: string): string {
  const source = `
    import { mock } from 'node:test';
    mock.timers.enable();
    performance.now = () => 0;
    const { nextTurn, realClock, sleep } = await import(${JSON.stringify(new URL('real-clock.ts', import.meta.url))});
    ${program}`;
  return execFileSync(process.execPath, ['--no-warnings', '--input-type=module', '-e', source], {
    encoding: 'utf8',
    timeout: 30_000,
  }).trim();
}

test('clocks and timers work if fake timers were installed before the import', () => {
  const program = `
    const start = realClock.now();
    realClock.after(1, () => console.log('cancelled'))();
    realClock.after(Infinity, () => console.log('never'));
    realClock.every(60_000, () => console.log('keeps the process alive'));
    let calls = 0;
    const letExit = realClock.keepAlive();
    await new Promise((resolve) => {
      const stop = realClock.every(1, () => ++calls === 3 && resolve(stop()));
    });
    letExit();
    await nextTurn();
    await sleep(20);
    console.log(calls, realClock.now() > start, Date.now(), realClock.wall() > 1e12);`;
  expect(outputOf(program)).toBe('3 true 0 true');
});
