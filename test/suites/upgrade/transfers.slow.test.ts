/** Live transfers that the previous release has begun. */
import { expect } from 'vitest';
import { MAIN } from '../../support/build.ts';
import { Program } from '../../support/processes.ts';
import { startRedis } from '../../support/redis-process.ts';
import { startProcessCluster, stopAfterTest } from '../../support/resources.ts';
import { call, lines, send } from '../../support/resp-client.ts';
import { fullCopies, holds, says, Transfer } from '../../support/transfers/commands.ts';
import { testReleases } from './each-release.ts';

testReleases('a live transfer is resumed or abandoned', async ({ main }) => {
  const redis = await startRedis({ config: ['notify-keyspace-events EA'] });
  const cluster = await startProcessCluster(1, [], main);
  const node = await cluster.leader();
  const transfer = new Transfer(redis.url, node);
  const startOld = (verb: string, ...flags: string[]): Program =>
    stopAfterTest(
      new Program(process.execPath, [main, verb, redis.url, '--url', `127.0.0.1:${node.port}`, ...flags]),
    );
  /** Follows with the old command, stops it, and then writes at the source. Returns the value. */
  const begin = async (verb: string, mode: string): Promise<string> => {
    const [source, target] = verb === 'import' ? [redis, node] : [node, redis];
    const copier = startOld(verb, mode);
    await says(copier, /following/);
    await holds(target, 'counter', String(await call<number>(source, 'INCR', 'counter')));
    await copier.stop();
    return String(await call<number>(source, 'INCR', 'counter'));
  };

  await begin('import', '--scan');
  await (await transfer.follow('import', '--scan')).stop();
  expect(await call(node, 'GET', 'counter')).toBe('2');
  await transfer.run('import', '--abandon');
  await begin('import', '--follow');
  await transfer.run('import', '--abandon');
  expect(await send(node, ...lines('DBSIZE', 'DEL counter'))).toEqual([0, 0]);

  const imported = await begin('import', '--follow');
  node.main = MAIN;
  await cluster.restart(node);
  expect(await new Transfer((await startRedis()).url, node).fail('import', '--follow')).toContain(
    'is not the one',
  );
  await transfer.follow('import');
  await transfer.run('import', '--cutover');
  expect([await call(node, 'GET', 'counter'), await fullCopies(redis)]).toEqual([imported, 2]);

  await send(redis, ...lines('CLIENT UNPAUSE', 'FLUSHALL'));
  const exported = await begin('export', '--follow');
  await transfer.follow('export');
  await transfer.run('export', '--cutover');
  expect(await call(redis, 'GET', 'counter')).toBe(exported);
});
