import { expect, onTestFinished, test, vi } from 'vitest';
import { asNodeId } from '../../raft/types.ts';
import { systemClock } from '../clock.ts';
import type { SendRpc } from './deadlines.ts';
import {
  BURST_MS,
  COST_MS_PER_CLIENT,
  encodeNamedClients,
  LIST_AGE_MS_MAX,
  type RemoteClient,
  RemoteClients,
  RESPONSE_MS_MAX,
} from './remote-clients.ts';

const CLIENT = { name: 'worker', user: 'caf\xe9\xff', line: 'name=worker\n' } as RemoteClient;

const frozen: SendRpc = (_to, _body, signal) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));

function setUp(count = 1) {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const member = { id: asNodeId('n2'), self: false, connected: true };
  const ask = vi.fn<SendRpc>(async () => encodeNamedClients(Array.from({ length: count }, () => CLIENT)));
  const members = () => [{ id: asNodeId('n1'), self: true, connected: true }, member];
  return { member, ask, remote: new RemoteClients({ clock: systemClock, members, ask }) };
}

test('requests in a row do not wait for a pause', async () => {
  const { remote } = setUp(600);
  const onRefreshed = vi.fn();
  for (let count = 1; count <= 50; count++) {
    void remote.refresh()?.then(onRefreshed);
    await vi.advanceTimersByTimeAsync(0);
    expect(onRefreshed).toHaveBeenCalledTimes(count);
  }
});

test('under constant polling, requests that arrive during an RPC share the next one, which follows a pause', async () => {
  const { ask, remote } = setUp(2000);
  for (let ms = 0; ms < BURST_MS; ms += 2000 * COST_MS_PER_CLIENT) await remote.refresh();
  ask.mockClear();
  const onRefreshed = vi.fn();
  for (let at = 0; at < 300; at++) void remote.refresh()?.then(onRefreshed);
  await vi.advanceTimersByTimeAsync(2000 * COST_MS_PER_CLIENT - 1);
  expect([ask.mock.calls.length, onRefreshed.mock.calls.length]).toEqual([1, 1]);
  await vi.advanceTimersByTimeAsync(1);
  expect([ask.mock.calls.length, onRefreshed.mock.calls.length]).toEqual([2, 300]);
  expect(onRefreshed).toHaveBeenLastCalledWith(2000 * CLIENT.line.length);
});

test('a frozen member delays requests by one timeout, and its list expires', async () => {
  const { ask, remote } = setUp();
  await remote.refresh();
  ask.mockImplementation(frozen);
  for (const expected of [[CLIENT], []]) {
    const onRefreshed = vi.fn();
    void Promise.all([remote.refresh(), remote.refresh()]).then(onRefreshed);
    await vi.advanceTimersByTimeAsync(RESPONSE_MS_MAX);
    expect([onRefreshed.mock.calls.length, remote.all]).toEqual([1, expected]);
    await vi.advanceTimersByTimeAsync(LIST_AGE_MS_MAX);
  }
});

test('a member that is known to be down is neither asked nor listed', async () => {
  const { member, remote } = setUp();
  await remote.refresh();
  member.connected = false;
  expect([remote.refresh(), remote.all]).toEqual([null, []]);
});
