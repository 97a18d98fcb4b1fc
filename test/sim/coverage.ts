/** The events that are counted in a run. An event that never occurs shows up as a zero in the report. */
export const SCENARIOS = [
  'pre-votes',
  'campaigns',
  'leaders elected',
  'leaders deposed',
  'votes granted',
  'messages sent',
  'messages lost',
  'messages doubled',
  'messages overtaken',
  'messages deferred',
  'crashes',
  'crashes in a disk write',
  'crashes of all nodes',
  'restarts',
  'pauses',
  'slow entries applied',
  'slow entries announced',
  'messages sent while busy',
  'disk stalls',
  'slow disks and links',
  'nodes that should not lead',
  'clock changes',
  'partitions, symmetric',
  'partitions, one-way',
  'partitions, bridge',
  'peers reported down',
  'disk writes',
  'log tails cut off',
  'writes proposed',
  'writes acknowledged',
  'writes turned away',
  'writes with unknown outcome',
  'reads on leaders',
  'reads on followers',
  'reads failed',
  'commit notices',
  'snapshots saved',
  'snapshots fetched',
  'snapshot fetches failed',
  'snapshots restored',
  'compactions',
  'log reads',
  'log reads of gone entries',
  'transfers begun',
  'transfers done',
  'nodes joined',
  'membership changes asked for',
  'membership changes done',
  'membership changes turned away',
  'membership changes with unknown outcome',
  'joint configurations begun',
  'joint configurations rolled back',
  'joint configurations finished by another leader',
  'learners promoted',
  'voters replaced',
  'addresses changed',
  'leaders removed',
  'removed nodes restarted',
  'messages of removed nodes refused',
  'messages of impostors refused',
  'directories emptied',
  'ends of logs lost',
  'old copies put back',
  'old copies noticed',
  'nodes recovered',
  'full disks',
  'writes turned away for a full disk',
  'quiet times',
] as const;

export type Scenario = (typeof SCENARIOS)[number] | LeaseScenario;

/** Counted only in runs with `--read-lease`. */
export const LEASE_SCENARIOS = [
  'changes of the read lease',
  'leased reads',
  'leased reads at a deposed leader',
  'leased reads during a change of the configuration',
  'stale leased reads',
] as const;

export type LeaseScenario = (typeof LEASE_SCENARIOS)[number];

/** Counts how often each of a fixed list of events occurs. */
export class Counters<Name extends string> {
  readonly counts: Map<Name, number>;

  constructor(names: readonly Name[]) {
    this.counts = new Map(names.map((name) => [name, 0]));
  }

  count(name: Name, by = 1): void {
    this.counts.set(name, this.of(name) + by);
  }

  of(name: Name): number {
    return this.counts.get(name) ?? 0;
  }

  add(other: Counters<Name>): void {
    for (const [name, count] of other.counts) this.count(name, count);
  }

  missing(): Name[] {
    return [...this.counts.keys()].filter((name) => this.of(name) === 0);
  }
}

export class Coverage extends Counters<Scenario> {
  constructor() {
    super(SCENARIOS);
  }
}
