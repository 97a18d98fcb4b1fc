import { Containers } from './containers.ts';
import {
  leaderAmong,
  type MachineKind,
  type MachineOptions,
  type Machines,
} from '../../support/faults/machines.ts';
import { Processes } from '../../support/faults/processes.ts';

/** Bootstraps a cluster and waits until it has a leader. */
export async function startMachines(kind: MachineKind, options: MachineOptions): Promise<Machines> {
  const machines: Machines =
    kind === 'containers' ? await Containers.create(options) : await Processes.create(options);
  try {
    // Start them concurrently, because bootstrapping needs every initial member.
    await Promise.all(machines.all.map((machine) => machines.start(machine)));
    await leaderAmong(machines.all);
  } catch (error) {
    await machines.dispose();
    throw error;
  }
  return machines;
}
