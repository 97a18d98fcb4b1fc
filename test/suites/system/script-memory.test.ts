import { expect, test } from 'vitest';
import { memoryOf } from '../../support/nodes/cluster.ts';
import { connectTo, startProcessCluster } from '../../support/resources.ts';

/** Holds ARGV[1] MiB. */
const HOLD = `local make, held = loadstring('return {' .. string.rep('nil,', 2048) .. '}'), {}
  for i = 1, 32 * ARGV[1] do held[i] = make() end
  return 'done'`;

test('a node releases the memory of a large script, also of one that it has stopped', async () => {
  const node = await (await startProcessCluster(1, ['--memory', '320mb'])).leader();
  const client = await connectTo(node);
  const before = memoryOf(node, 'VmRSS');
  for (const [mib, reply] of [
    ['100', 'done'],
    ['1000', 'OOM the request needs more'],
  ] as const) {
    expect(String(await client.sendRaw([['EVAL', HOLD, '0', mib]]))).toContain(reply);
    await expect.poll(() => memoryOf(node, 'VmRSS')).toBeLessThan(before + 50);
  }
  expect(memoryOf(node, 'VmHWM')).toBeLessThan(320);
});

test.each([
  `string.find('a', string.rep('*', 2^26))`,
  `cjson.encode(string.rep('\\0', 2^26))`,
  `cjson.decode('"' .. string.rep('\\\\n', 2^24) .. '"')`,
  `string.format('%q', string.rep('\\0', 2^26))`,
  `redis.error_reply(string.rep('a\\n', 2^25))`,
])('a node survives the longest input of a library function: %s', async (script) => {
  const node = await (await startProcessCluster(1, ['--memory', '640mb'])).leader();
  const client = await connectTo(node);
  await client.sendRaw([['EVAL', script, '0']]);
  expect(await client.call('SET', 'a', '1')).toBe('OK');
  expect(memoryOf(node, 'VmHWM')).toBeLessThan(700);
});
