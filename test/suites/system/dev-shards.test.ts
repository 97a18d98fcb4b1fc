/** Tests `kvorum dev --shards`, and the output of other subcommands in a cluster with two shards. */
import { expect, test } from 'vitest';
import { freePort } from '../../support/ports.ts';
import { type Program, startKvorum } from '../../support/processes.ts';
import { emptyCluster, stopAfterTest } from '../../support/resources.ts';

const env = { KVORUM_CLUSTER_SECRET: 'secret', KVORUM_PASSWORD: 'password' };

async function kvorum(line: string): Promise<string> {
  const { out, err } = await startKvorum(line.split(' '), { env }).ended;
  return out + err;
}

async function dev(line: string): Promise<Program> {
  const program = stopAfterTest(startKvorum(line.split(' ')), 'SIGTERM');
  await program.prints('Ctrl-C');
  expect(program.out).toContain('n1 leads main, n2 leads s2');
  return program;
}

test('kvorum dev creates two balanced shards, and a restart keeps their keys and slots', async () => {
  const { directory } = await emptyCluster().add('n1');
  const port = await freePort(2);
  const [first, second] = [1000, 1001].map((at) => `--url http://127.0.0.1:${port + at}`);
  const place = `dev --nodes 1 --data-dir ${directory} --port ${port}`;
  const line = `${place} --shards 2 -- --cluster-secret secret --password=password`;

  const running = await dev(line);
  expect(await kvorum(`shard status ${first}`)).toMatch(/^main +ok +n1 +8192 .*\ns2 +ok +n2 +8192 /m);
  expect(await kvorum(`status ${second}`)).toMatch(/^main +n1 +leader .* ok\ns2 +n2 +leader .* ok$/m);
  expect(await kvorum(`repl :${port} SET a 1`)).toContain('OK');
  expect(await kvorum(`repl :${port} DBSIZE`)).toMatch(
    /^0\nkvorum: DBSIZE covers only the shard main, one of 2/,
  );
  expect(await kvorum(`shard move 0-999 s2 ${first}`)).toContain('1000 slots moved');
  await running.stop('SIGINT');

  expect(await kvorum(place)).toContain(`started with --nodes 1 --port ${port} --shards 2`);
  const restarted = await dev(line);
  expect(await kvorum(`shard status ${first}`)).toMatch(/^s2 +ok +n2 +9192 +1 /m);
  await restarted.stop('SIGINT');
});
