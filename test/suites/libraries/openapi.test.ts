import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { urlOf } from '../../support/nodes/cluster.ts';
import { run } from '../../support/processes.ts';
import { startCluster } from '../../support/resources.ts';

const here = (path: string): string => join(import.meta.dirname, path);

test('a client that is generated from the OpenAPI document passes the type check, and works', async () => {
  const cluster = await startCluster(1);
  onTestFinished(() => rm(here('openapi/kvorum.d.ts'), { force: true }));
  const url = urlOf(await cluster.leader());
  await run(here('node_modules/.bin/openapi-typescript'), [
    `${url}/v1/openapi.json`,
    '-o',
    here('openapi/kvorum.d.ts'),
  ]);
  await run(here('../../../node_modules/.bin/tsc'), ['-p', here('openapi')]);
  expect(await run(process.execPath, [here('openapi/program.ts'), url])).toBe(
    '201 blue true precondition invalid\n',
  );
});
