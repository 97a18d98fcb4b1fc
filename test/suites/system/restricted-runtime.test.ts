/** Processes without WebAssembly, or with a limited address space. */
import { tmpdir } from 'node:os';
import { expect, test } from 'vitest';
import { open } from '../../../src/embedded/index.ts';
import { CRASHES_MAX } from '../../../src/wal/crash-marker.ts';
import { canWriteDirectIn } from '../../../src/wal/direct-io.ts';
import { LIBRARY } from '../../support/build.ts';
import { run } from '../../support/processes.ts';
import { connectTo, folder, startProcessCluster } from '../../support/resources.ts';
import { hasTool } from '../../support/tools.ts';

const SCRIPT = ['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'count'] as const;
const CAUSE = 'the Lua interpreter cannot start';

test('without WebAssembly, a store names the cause and does not offer to drop a script', async () => {
  const directory = folder();
  const store = await open(directory);
  store.execute(SCRIPT);
  await store.close();
  const program = `import('${LIBRARY}').then(({ open }) => open(process.argv[1])).catch(({ message }) => console.log(message))`;
  const message = await run(process.execPath, ['--jitless', '-e', program, directory]);
  expect(message).toContain(CAUSE);
  expect(message).not.toContain('skipRequests');
});

test('without WebAssembly, a node names the cause and does not count a script as a crash', async () => {
  const cluster = await startProcessCluster(1);
  const node = await cluster.leader();
  await (await connectTo(node)).call(...SCRIPT);
  await cluster.kill(node);
  node.nodeArgs = ['--jitless'];
  for (let start = 0; start < CRASHES_MAX; start += 1) {
    cluster.spawn(node);
    expect(await cluster.ended(node)).toBe(1);
  }
  expect(cluster.logOf(node)).toContain(CAUSE);
  node.nodeArgs = [];
  await cluster.launch(node);
  expect(await (await connectTo(await cluster.leader())).call('GET', 'count')).toBe('1');
});

test.runIf((await canWriteDirectIn(tmpdir())) && hasTool('prlimit')).each(['--as', '--data'])(
  'under prlimit %s, a node starts no thread for its log',
  async (limit) => {
    const node = await (await startProcessCluster(1, ['--memory', '512mb'])).leader();
    // The limit at which V8 aborts depends on the version of Node.
    await run('prlimit', ['--pid', `${node.process!.pid}`, `${limit}=${2 ** 40}`]);
    const client = await connectTo(node);
    for (let count = 0; count < 1500; count += 1) await client.call('INCR', 'count');
    expect(await client.call('INFO', 'persistence')).toContain('log_direct_writes:0');
  },
);

test.runIf(hasTool('prlimit'))(
  'under a limit on the address space, threads share one malloc arena',
  async () => {
    const module = new URL('../../../src/memory/process-memory.ts', import.meta.url).href;
    const program = `import('${module}').then((memory) => console.log(memory.allocatorVariables(2 ** 30).MALLOC_ARENA_MAX))`;
    expect(await run('prlimit', [`--as=${2 ** 40}`, process.execPath, '-e', program])).toBe('1\n');
  },
);
