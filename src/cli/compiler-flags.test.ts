import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

/** Calls a function 2,000 times, and returns V8's trace of its optimizations. */
function traceWith(...flags: string[]): { stdout: string; stderr: string } {
  const program = `
    import { optimizeSooner } from ${JSON.stringify(new URL('compiler-flags.ts', import.meta.url).href)};
    optimizeSooner('maglev');
    optimizeSooner('turbofan');
    const sample = (number) => number + 1;
    Array.from({ length: 2000 }, (_, at) => at).forEach(sample);`;
  const args = ['--no-warnings', '--trace-opt', '--no-concurrent-recompilation', '--no-maglev', ...flags];
  return spawnSync(process.execPath, [...args, '--input-type=module', '-e', program], { encoding: 'utf8' });
}

test('V8 knows the flags, and optimizes a function sooner', () => {
  const { stdout, stderr } = traceWith();
  expect(stderr).toBe('');
  expect(stdout).toContain('JSFunction sample');
});

test('a flag that Node was started with takes precedence', () => {
  const { stdout, stderr } = traceWith('--invocation-count-for-turbofan=3000');
  expect(stderr).toBe('');
  expect(stdout).not.toContain('JSFunction sample');
});
