/** What the build contains, and what a running node needs of it. */
import { readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { copyBuildTo, LIBRARY, MAIN } from '../../support/build.ts';
import { run } from '../../support/processes.ts';
import { connectTo, folder, startProcessCluster } from '../../support/resources.ts';

test('without its installation, a node applies entries, and HTTP routes fail only until it is back', async () => {
  const installed = join(folder(), 'kvorum');
  copyBuildTo(installed);
  const cluster = await startProcessCluster(1, [], join(installed, 'dist/cli/main.js'));
  const node = await cluster.leader();
  const client = await connectTo(node);
  const statuses = (): Promise<number[]> =>
    Promise.all(
      ['/v1/kv?limit=1', '/v1/openapi.json'].map(
        async (path) => (await cluster.request(node, `GET ${path}`)).status,
      ),
    );

  renameSync(installed, `${installed}-old`);
  await client.call('EVAL', "redis.call('JSON.SET', KEYS[1], '$', ARGV[1])", '1', 'document', '["abc","x"]');
  await client.call('JSON.DEL', 'document', '$[?(@ =~ "a.c")]');
  expect(await client.call('JSON.GET', 'document')).toBe('["x"]');
  expect(await statuses()).toEqual([500, 500]);

  renameSync(`${installed}-old`, installed);
  expect(await statuses()).toEqual([200, 200]);
});

/** Runs Node, and returns the packages that it has loaded from `node_modules`. */
async function packagesLoadedBy(...args: readonly string[]): Promise<string[]> {
  const hook = `import { registerHooks } from 'node:module';
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });`;
  const out = await run(process.execPath, ['--import', `data:text/javascript,${hook}`, ...args]);
  return [...new Set(out.match(/(?<=\/node_modules\/)[^/]+/g))];
}

test('the library, the client and short commands load only the dependencies that they use', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const url = `http://127.0.0.1:${node.httpPort}`;
  for (const entry of [LIBRARY, new URL('../client/index.js', LIBRARY).href])
    expect(await packagesLoadedBy('--eval', `import('${entry}')`)).toEqual([]);
  expect(await packagesLoadedBy(MAIN, 'repl', `127.0.0.1:${node.port}`, 'PING')).toEqual(['commander']);
  expect(await packagesLoadedBy(MAIN, 'status', '--url', url)).toEqual(['commander', 'undici']);
});

interface Component {
  readonly name: string;
  readonly components?: readonly Component[];
}

const namesIn = ({ components = [] }: Component): string[] =>
  components.flatMap((component) => [component.name].concat(namesIn(component)));

test.each([
  ['re2js', 'Oleksii Vasyliev'],
  ['Lua', 'PUC-Rio'],
  ['swagger-ui-dist', 'SmartBear'],
  ['highlight.js', 'Ivan Sagalaev'],
])('the bill of materials lists %s, and the licences name its copyright holder', (name, holder) => {
  const read = (file: string): string => readFileSync(join(MAIN, '../..', file), 'utf8');
  expect(namesIn(JSON.parse(read('sbom.cdx.json')) as Component)).toContain(name);
  expect(read('THIRD-PARTY-LICENSES.txt').includes(holder)).toBe(true);
});
