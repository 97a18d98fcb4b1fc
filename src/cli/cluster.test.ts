import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Stuck } from '../server/reports/status.ts';
import { retry, transfer } from './cluster.ts';

test('retry --json prints one object with the node and its entry', async () => {
  const stuck: Stuck = { reason: 'crashed', entry: 7, request: null, appliedBy: null };
  const server = createServer((_request, response) => response.end(JSON.stringify({ node: 'n2', stuck })));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const log = vi.spyOn(console, 'log').mockReturnValue();
  onTestFinished(() => log.mockRestore());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await retry({ urls: [url], secret: null }, { json: true });
  expect(log.mock.calls.map(([text]): unknown => JSON.parse(text))).toEqual([{ retried: stuck, node: 'n2' }]);
});

test('a request goes only to the first of several members that can be reached', async () => {
  const asked: string[] = [];
  const listen = async (name: string, status: number): Promise<string> => {
    const server = createServer((request, response) => {
      asked.push(`${name} ${request.method} ${request.url}`);
      response.statusCode = status;
      response.end(JSON.stringify({ error: { code: 'notLeader', message: 'no leader is known' } }));
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    onTestFinished(() => void server.close());
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const log = vi.spyOn(console, 'log').mockReturnValue();
  onTestFinished(() => log.mockRestore());
  const [unreachable, first, second] = [
    'http://127.0.0.1:1',
    await listen('n1', 200),
    await listen('n2', 503),
  ];
  await transfer({ urls: [unreachable, first, second], secret: null }, 'n3');
  expect(asked).toEqual(['n1 POST /v1/cluster/transfer']);
  // An error response is final: another member would forward the request to the same leader.
  await expect(transfer({ urls: [second, first], secret: null }, 'n3')).rejects.toThrow('no leader is known');
  await expect(transfer({ urls: [unreachable], secret: null }, 'n3')).rejects.toThrow('ECONNREFUSED');
});
