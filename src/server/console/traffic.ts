/** Samples the traffic of the cluster. A request lasts as long as its sample, so nothing is left running. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Activity } from '../activity/activity.ts';
import { TrafficSample } from '../activity/traffic-sample.ts';
import type { PortContext } from '../commands/context.ts';
import { orNull } from '../shards/node.ts';
import type { Shards } from '../shards/shards.ts';
import { NO_TRAFFIC, sumOfTraffic, type Traffic, TRAFFIC_MS } from '../reports/traffic.ts';
import type { MemberReports } from './members.ts';

/** Longer than a shard waits for its members. */
const SHARD_MS_MAX = 4 * TRAFFIC_MS;

export class TrafficSampler {
  readonly #activity: Activity;
  readonly #port: PortContext;
  readonly #shards: Shards;
  readonly #members: MemberReports;
  /** Concurrent requests share a sample. */
  #ofNode: Promise<Traffic> | null = null;
  #ofCluster: Promise<Traffic> | null = null;

  constructor(port: PortContext, members: MemberReports) {
    const shards = port.shards as Shards;
    this.#port = port;
    this.#activity = shards.node.engine.activity;
    this.#shards = shards;
    this.#members = members;
    shards.sampleTraffic = () => this.#sampleShard();
  }

  ofNode(): Promise<Traffic> {
    return (this.#ofNode ??= this.#sampleNode().finally(() => (this.#ofNode = null)));
  }

  ofCluster(): Promise<Traffic> {
    return (this.#ofCluster ??= this.#sampleCluster().finally(() => (this.#ofCluster = null)));
  }

  async #sampleNode(): Promise<Traffic> {
    const sample = (this.#activity.traffic = new TrafficSample());
    for (const connection of this.#port.connections.values()) sample.countRepliesTo(connection, 'RESP');
    const start = performance.now();
    await sleep(TRAFFIC_MS);
    this.#activity.traffic = null;
    return sample.rates(performance.now() - start);
  }

  async #sampleShard(): Promise<Traffic> {
    const { node, isSharded, own } = this.#shards;
    const { items, missing } = await this.#members.collect(node.engine.status(), 'traffic');
    return {
      ...sumOfTraffic(items),
      missing: missing.map((id) => (isSharded ? `${id} of ${own.name}` : id)),
    };
  }

  async #sampleCluster(): Promise<Traffic> {
    const { remoteShards } = this.#shards;
    const others = remoteShards.all.map(async ({ record: { name } }) => {
      const response = await orNull(remoteShards.ask(name, { type: 'traffic' }, { ms: SHARD_MS_MAX }));
      return response?.result ?? { ...NO_TRAFFIC, missing: [`the shard ${name}`] };
    });
    return sumOfTraffic(await Promise.all([this.#sampleShard(), ...others]));
  }
}
