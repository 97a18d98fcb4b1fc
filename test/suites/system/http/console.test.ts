/** What the console's routes report. `test/suites/console` tests the page in a browser. */
import { expect, test } from 'vitest';
import { urlOf } from '../../../support/nodes/cluster.ts';
import { ioredisOf, startProcessCluster } from '../../../support/resources.ts';

test("a node's memory includes the data outside of its heap, and is shown against --memory", async () => {
  const node = await (await startProcessCluster(1, ['--memory', '1gb'])).leader();
  const client = ioredisOf(node);
  const fill = "for i = 1, 2000 do redis.call('SET', ARGV[1] .. ':' .. i, ARGV[2]) end";
  for (let round = 0; round < 15; round++) await client.eval(fill, 0, round, 'x'.repeat(3000));
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' };
  const overview = await (await fetch(`${urlOf(node)}/v1/console/overview`, init)).text();
  expect(Number(/"heapBytes":(\d+)/.exec(overview)?.[1])).toBeGreaterThan(90e6);
  expect(overview).toContain(`"heapBytesMax":${2 ** 30}`);
});
