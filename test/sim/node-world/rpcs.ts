/** RPCs between nodes. Besides partitions and crashes, they suffer lost responses and late requests. */
import type { SendRpc } from '../../../src/server/routing/deadlines.ts';
import { Random } from '../random.ts';
import type { Machine } from './machine.ts';
import type { RpcName } from './proxy.ts';
import type { NodeWorld } from './world.ts';

const FAULT_RATE = 0.03;

export function rpcsOf(world: NodeWorld, from: Machine, name: RpcName): SendRpc {
  const { life } = from;
  const random = Random.of(world.options.seed, `${name} ${from.id} ${life}`);
  const isFaulty = (): boolean => name === 'waits' && world.clientsActive && random.chance(FAULT_RATE);
  const at = (machine: Machine, run: () => void, ms = random.between(0.1, 2)): void => {
    if (machine === from && from.life !== life) return;
    world.schedule.after(ms, machine, () => {
      world.disturb();
      run();
    });
  };
  return (id, body, signal) =>
    new Promise((resolve, reject) => {
      const to = world.machine(id)!;
      const fail = (): void => at(from, () => reject(new Error('the connection was closed')));
      const isCut = (): boolean => world.network.isCut(from.id, id) || world.network.isCut(id, from.id);
      signal.addEventListener('abort', fail);
      if (to.driver === null) return fail();
      const forget = world.onDeath(to, fail);
      const deliver = async (): Promise<void> => {
        const response = isCut() ? undefined : await to.proxy?.respond(name, body, () => from.life !== life);
        forget();
        if (response === undefined || isCut() || isFaulty()) fail();
        else at(from, () => resolve(response));
      };
      const isLate = isFaulty();
      if (isLate) fail();
      at(to, () => void deliver(), isLate ? random.spread(5, 2000) : undefined);
    });
}
