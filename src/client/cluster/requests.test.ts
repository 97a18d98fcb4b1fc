import { expect, onTestFinished, test, vi } from 'vitest';
import { StoreError } from '../../files/errors.ts';
import { Endpoint } from './http.ts';
import { HttpLeaseService } from './lease-service.ts';
import { Nodes } from './nodes.ts';
import { Requests } from './requests.ts';

test('requests for leases that have queued through an outage are not sent', async () => {
  let time = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => time);
  const send = vi.spyOn(Endpoint.prototype, 'send').mockImplementation(async (_request, silentMs) => {
    const until = time + silentMs;
    await new Promise(setImmediate);
    time = Math.max(time, until);
    throw new StoreError('UNKNOWN', 'no response');
  });
  onTestFinished(() => void vi.restoreAllMocks());
  const service = new HttpLeaseService(new Requests(new Nodes({ urls: ['http://127.0.0.1:1'] }), 0, 10_000));
  const { signal } = new AbortController();
  await Promise.allSettled(Array.from({ length: 1000 }, (_, id) => service.revoke(id, signal)));
  expect(send).toHaveBeenCalled();
  // One attempt reveals the outage, and the timeout counts from then.
  expect(time).toBe(12_500);
});
