/** Takes a cluster with much data through the routine operations, and checks each of them. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { type Cluster, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { kvorum } from '../../support/processes.ts';
import { SoakError } from '../../support/soak.ts';
import { until, waitFor } from '../../support/wait.ts';
import { MIB, MixedData } from './data.ts';
import { peaksDuring } from './peaks.ts';
import {
  describeCost,
  describeRestart,
  restart,
  save,
  secondsSince,
  start,
  STEP_TIMEOUT_MS,
} from './restart.ts';

export class Operations {
  readonly #cluster: Cluster;
  readonly #data: MixedData;
  readonly #memoryMib: number;
  readonly #failures: string[] = [];
  /** The term that the cluster has if every election was planned. */
  #term = 0;

  constructor(cluster: Cluster, dataMib: number, memoryMib: number) {
    this.#cluster = cluster;
    this.#data = new MixedData(cluster, dataMib);
    this.#memoryMib = memoryMib;
  }

  /** Continues after a failed check, so that a long run prints all its figures. */
  async run(): Promise<void> {
    const [cluster, data] = [this.#cluster, this.#data];
    const backup = join(cluster.root, 'large.backup');
    this.#term = (await this.#leaderStatus()).term;
    await this.#step(`fill with ${data.keys} keys`, () => data.write(1));
    await this.#step('rolling restart', () => data.during(() => this.#restartAll()));
    const follower = await cluster.follower();
    await this.#step('writes without one follower', () => this.#leaveBehind(follower));
    await this.#step('catch-up', () => data.during(() => this.#catchUpDuringSnapshot(follower)));
    await this.#step('new node', () => data.during(() => this.#join()));
    await this.#step('backup', () => data.during(() => this.#backUp(backup)));
    await this.#step('digests', () => this.#compareDigests());
    for (const node of cluster.running) await cluster.discard(node);
    await this.#step('restore', () => this.#restore(backup, follower.main));
    if (this.#failures.length > 0) throw new SoakError(this.#failures.join('\n'));
  }

  async #step(name: string, work: () => Promise<void>): Promise<void> {
    console.log(name);
    const startedAt = performance.now();
    const { residentBytes, diskBytes, snapshotBytes } = await peaksDuring(this.#cluster, work);
    const ratio = snapshotBytes === 0 ? '' : `, ${(diskBytes / snapshotBytes).toFixed(1)} times the snapshot`;
    console.log(
      `  ${secondsSince(startedAt).toFixed(1)} s; peak memory ${inMib(residentBytes)}; peak disk ${inMib(diskBytes)}${ratio}`,
    );
    this.#cluster.checkNoExit();
    this.#check(residentBytes <= this.#memoryMib * MIB, `${name}: a node exceeded its --memory`);
    const { term } = await this.#leaderStatus();
    this.#check(term === this.#term, `${name}: an unplanned election led to term ${term}`);
    this.#term = term;
  }

  async #restartAll(): Promise<void> {
    const cluster = this.#cluster;
    for (const node of [...(await cluster.followers()), await cluster.leader()]) {
      if (node === (await cluster.leader())) this.#term += 1;
      const count = this.#watchLog(node);
      console.log(`  ${node.id} ${describeRestart(await restart(cluster, node))}`);
      this.#check(count('fetching snapshot') === 0, `${node.id} needed a snapshot after its restart`);
    }
  }

  /** Kills a follower, and writes until the leader no longer has the entries that it needs. */
  async #leaveBehind(follower: NodeProcess): Promise<void> {
    await this.#data.write(0.15);
    await this.#cluster.kill(follower);
    const { lastIndex } = await this.#leaderStatus();
    // The disk use peaks at a snapshot that the leader takes by itself.
    while ((await this.#leaderStatus()).snapshotIndex <= lastIndex) await this.#data.write(0.02);
    while ((await this.#leaderStatus()).firstIndex <= lastIndex + 1) {
      await this.#data.write(0.01);
      await save(await this.#cluster.leader());
    }
  }

  /** The leader replaces the snapshot that the follower is fetching. */
  async #catchUpDuringSnapshot(follower: NodeProcess): Promise<void> {
    const [leader, count] = [await this.#cluster.leader(), this.#watchLog(follower)];
    const fetching = until('a snapshot transfer', () => count('fetching snapshot') > 0, STEP_TIMEOUT_MS);
    await Promise.all([this.#catchUp(follower), fetching.then(() => save(leader))]);
  }

  async #catchUp(node: NodeProcess): Promise<void> {
    const count = this.#watchLog(node);
    console.log(`  ${node.id} ready in ${describeCost(await start(this.#cluster, node))}`);
    const transfers = count('fetching snapshot');
    this.#check(transfers === 1, `${node.id} needed ${transfers} snapshot transfers`);
    this.#check(count('snapshot taken.*snapshot restored') === 0, `${node.id} saved its outdated state`);
  }

  async #join(): Promise<void> {
    const leader = await this.#cluster.leader();
    const node = await this.#cluster.add('n4', ['--join', urlOf(leader)]);
    node.main = leader.main;
    await this.#catchUp(node);
  }

  async #backUp(file: string): Promise<void> {
    await kvorum('backup', file, '--url', urlOf(await this.#cluster.leader()));
    console.log(`  the file has ${inMib(statSync(file).size)}`);
  }

  async #compareDigests(): Promise<void> {
    const cluster = this.#cluster;
    const atSameIndex = async () => {
      await cluster.converged();
      const all = await Promise.all(cluster.nodes.map((node) => cluster.digest(node, STEP_TIMEOUT_MS)));
      return all.every((one) => one !== null && one.index === all[0]?.index) && all.map((one) => one?.digest);
    };
    const digests = await waitFor('the digests of one index', atSameIndex, STEP_TIMEOUT_MS);
    this.#check(new Set(digests).size === 1, `the nodes hold different data: ${digests.join(', ')}`);
  }

  async #restore(file: string, main: string): Promise<void> {
    const node = Object.assign(await this.#cluster.add('restored'), { main });
    const flags = ['--id', node.id, '--data-dir', node.directory, '--http-url', urlOf(node)];
    await kvorum('restore', file, ...flags, '--memory', `${this.#memoryMib}mb`);
    console.log(`  ready in ${describeCost(await start(this.#cluster, node))}`);
    const { keys, term } = await this.#leaderStatus();
    this.#term = term;
    this.#check(keys === this.#data.keys, `${keys} of ${this.#data.keys} keys were restored`);
  }

  /** Returns a function that counts the matches of a pattern in what the node logs from now on. */
  #watchLog(node: NodeProcess): (pattern: string) => number {
    const { length } = this.#cluster.logOf(node);
    return (pattern) => this.#cluster.logOf(node).slice(length).match(new RegExp(pattern, 'gs'))?.length ?? 0;
  }

  #leaderStatus() {
    return waitFor("the leader's status", async () => this.#cluster.status(await this.#cluster.leader()));
  }

  #check(holds: boolean, failure: string): void {
    if (!holds) this.#failures.push(failure);
  }
}

function inMib(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}
