/** Performs the actions of `../read-leases.ts` on whole nodes. */
import { FIRST_READ_MS, type LeaseAction } from '../read-leases.ts';
import type { Machine } from './machine.ts';
import { Session } from './session.ts';
import type { NodeWorld } from './world.ts';

/** Reads that must take a round, although a user sends them. */
const LOCK_CHECKS = [
  ['KVORUM.LOCKINFO', 'probe'],
  ['KVORUM.LEASE', 'LIST'],
];

export function performLeaseAction(world: NodeWorld, action: LeaseAction): void {
  switch (action.type) {
    case 'read':
      probe(world, world.machine(action.node)!, action.mayUseLease === true);
      break;
    case 'readLease':
      if (world.operator.isDone) world.operator.order('CONFIG', 'SET', 'read-lease', String(action.ms));
      break;
    case 'suspend': {
      const machine = world.machine(action.node)!;
      if (!machine.isAwake) break;
      const { ms, stops } = action;
      world.pause(machine, ms);
      if (stops !== 'none') machine.clock.stopMonotonic(ms);
      if (stops === 'both') machine.clock.wallOffsetMs -= ms;
      const { pausedUntil } = machine;
      world.schedule.after(ms - FIRST_READ_MS, null, () => {
        if (machine.pausedUntil !== pausedUntil) return;
        machine.pausedUntil = world.now;
        probe(world, machine, true);
      });
      break;
    }
    case 'clockRate':
      world.coverage.count('clocks drifting');
      world.machine(action.node)!.clock.rate = action.rate;
      break;
    case 'transfer': {
      const machine = world.machine(action.node)!;
      if (machine.isAwake) world.transferLeadership(machine);
      break;
    }
    case 'cut':
      for (const from of action.from) for (const to of action.to) world.network.cut(from, to);
      break;
    case 'heal':
      world.network.heal();
      break;
  }
}

/** Sends a read, and checks that it runs on a store with every entry that was committed before. */
function probe(world: NodeWorld, machine: Machine, mayUseLease: boolean): void {
  const { id, driver } = machine;
  if (driver === null || !machine.isAwake) return;
  const { committedIndex } = world.checks;
  const args = mayUseLease ? ['GET', 'probe'] : world.random.pick(LOCK_CHECKS);
  const session = new Session(machine, {
    settled([reply]) {
      const { appliedIndex } = driver.store;
      if (reply instanceof Error || appliedIndex >= committedIndex) return;
      if (mayUseLease && world.options.readLease === 'frozen') world.coverage.count('stale leased reads');
      else
        world.fail('LZ', `${args[0]} ran on ${id} at ${appliedIndex}, after the commit of ${committedIndex}`);
    },
    repeated() {},
  });
  world.disturb();
  driver.submit('read', session.command(args));
}
