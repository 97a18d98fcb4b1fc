import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { urlOf } from '../../support/nodes/cluster.ts';
import { run } from '../../support/processes.ts';
import { startInstalled } from '../../support/resources.ts';

const here = (path: string): string => join(import.meta.dirname, path);

test('a client that is generated from the OpenAPI document passes the type check, and works', async () => {
  const cluster = await startInstalled();
  const { caFile, password } = cluster.credentials;
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: caFile, KVORUM_PASSWORD: password };
  onTestFinished(() => rm(here('openapi/kvorum.d.ts'), { force: true }));
  const url = urlOf(await cluster.follower());
  await run(
    here('node_modules/.bin/openapi-typescript'),
    [`${url}/v1/openapi.json`, '-o', here('openapi/kvorum.d.ts')],
    { env },
  );
  await run(here('../../../node_modules/.bin/tsc'), ['-p', here('openapi')]);
  expect(await run(process.execPath, [here('openapi/program.ts'), url], { env })).toBe(
    '201 blue true precondition invalid\n',
  );
});
