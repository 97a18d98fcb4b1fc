/** Waiting for a lock that another shard owns, or whose slot migrates. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { keySlot } from '../../../../src/store/slots/slot.ts';
import { send } from '../../../support/http-client.ts';
import type { NodeProcess } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';
import { connectTo } from '../../../support/resources.ts';

let sharded: Sharded;
let main: NodeProcess;

beforeAll(async () => {
  sharded = await Sharded.start(2, 1, ['--proxy']);
  main = sharded.nodes[0]!;
});
afterAll(() => sharded?.stop());

const grant = async (): Promise<number> => (await send(main, 'POST /v1/leases?ttl=600')).json['id'] as number;
const queued = (name: string, count: number): Promise<void> =>
  expect.poll(async () => (await send(main, `GET /v1/locks/${name}`)).json['waiting']).toBe(count);

test('waiters at both shards are served in order while the lock migrates back and forth', async () => {
  let holder = await grant();
  let last = (await send(main, `POST /v1/locks/moving?lease=${holder}`)).json['token'] as number;
  const waiters: { lease: number; token: Promise<unknown> }[] = [];
  for (const node of [...sharded.nodes, ...sharded.nodes.toReversed(), ...sharded.nodes]) {
    const lease = await grant();
    const token =
      waiters.length % 3 === 0
        ? (await connectTo(node))
            .send([['KVORUM.LOCK', 'moving', `${lease}`, 'WAIT', '0']], 100_000)
            .then(([reply]) => reply)
        : send(node, `POST /v1/locks/moving?lease=${lease}&wait=100`).then(({ json }) => json['token']);
    await queued('moving', waiters.push({ lease, token }));
  }
  for (const [at, { lease, token }] of waiters.entries()) {
    if (at % 2 === 1) await sharded.move(`${keySlot('moving')}`, at === 3 ? 'main' : 's2');
    expect((await send(main, `DELETE /v1/locks/moving?lease=${holder}`)).status).toBe(204);
    expect(await token).toBeGreaterThan(last);
    [holder, last] = [lease, (await token) as number];
  }
});

test('a waiter at another shard times out, ends with its lease, and queues again after a deletion', async () => {
  await sharded.move(`${keySlot('far')}`, 's2');
  const [holder, ending, lease] = [await grant(), await grant(), await grant()];
  await send(main, `POST /v1/locks/far?lease=${holder}`);
  expect((await send(main, `POST /v1/locks/far?lease=${lease}&wait=0.05`)).status).toBe(409);
  expect((await send(main, 'GET /v1/locks/far')).json['waiting']).toBe(0);
  const [ended, granted] = [ending, lease].map((id) => send(main, `POST /v1/locks/far?lease=${id}&wait=100`));
  await queued('far', 2);
  await send(main, `DELETE /v1/leases/${ending}`);
  expect((await ended)?.json['code']).toBe('NOLEASE');
  await send(main, 'DELETE /v1/kv/far');
  expect((await granted)?.status).toBe(200);
});
