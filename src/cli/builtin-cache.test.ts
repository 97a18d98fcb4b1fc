import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { headroomFlags } from '../memory/headroom.ts';

/** Returns V8's hash of its flags and its heap limit, before, during and after `withDefaultFlags`. */
function statesWith(...flags: string[]): { tag: number; limit: number }[] {
  const program = `
    import { cachedDataVersionTag, getHeapStatistics } from 'node:v8';
    import { withDefaultFlags } from ${JSON.stringify(new URL('builtin-cache.ts', import.meta.url).href)};
    const state = () => ({ tag: cachedDataVersionTag(), limit: getHeapStatistics().heap_size_limit });
    console.log(JSON.stringify([state(), await withDefaultFlags(async () => state()), state()]));`;
  const args = ['--no-warnings', ...flags, '--input-type=module', '-e', program];
  return JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' })) as ReturnType<
    typeof statesWith
  >;
}

test("V8 has its default flags only while modules load, and keeps the node's heap limit", () => {
  const young = ['--max-semi-space-size=8', '--min-semi-space-size=4', '--no-allocation-site-pretenuring'];
  const [before, during, after] = statesWith(...young, ...headroomFlags(100));
  expect(during).toEqual({ tag: statesWith()[0]?.tag, limit: before?.limit });
  expect(during?.tag).not.toBe(before?.tag);
  expect(after).toEqual(before);
});
