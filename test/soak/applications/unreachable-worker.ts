/**
 * Checks that a worker gets no job once its node has been frozen, cut off or dead for `UNREACHABLE_MS_MAX`.
 * It is the only worker of its queue, so every job that is pushed later must stay there during the fault.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RespClient } from '../../support/resp-client.ts';
import { retryTransient } from '../../support/wait.ts';
import type { PlannedFault } from '../injector.ts';
import type { Soak } from '../run.ts';
import { UNREACHABLE_MS_MAX, UntouchedQueue } from './checker.ts';
import { requestOnce } from './single-request.ts';

const PROCESS_FAULTS = ['crash', 'shutdown', 'freeze'];
/** The victim of these still reaches other shards, which may own the queue. */
const NETWORK_FAULTS = [
  'isolation',
  'no-inbound',
  'no-outbound',
  'isolated-restart',
  'disconnection',
  'split',
];
const INTERVAL_MS = 300;
/** Short, because the last request prolongs the fault. */
const TIMEOUT_MS = 2000;

export class UnreachableWorker {
  readonly #soak: Soak;
  readonly #fault: PlannedFault;
  readonly #client: RespClient;
  readonly #queue: UntouchedQueue;
  #reply: unknown;

  private constructor(soak: Soak, fault: PlannedFault, client: RespClient) {
    this.#soak = soak;
    this.#fault = fault;
    this.#client = client;
    this.#queue = new UntouchedQueue(`unreachable@${fault.victims[0]!.id}:${fault.name}:${soak.round}`);
    client.call('BLPOP', this.#queue.key, '0').then(
      (reply) => (this.#reply = reply),
      () => {},
    );
  }

  /** Blocks a worker at a victim. Resolves to `null` unless the fault will separate it from a majority. */
  static async before(soak: Soak, fault: PlannedFault): Promise<UnreachableWorker | null> {
    const { name, victims, shard, machines } = fault;
    const separates =
      PROCESS_FAULTS.includes(name) || (NETWORK_FAULTS.includes(name) && machines.clusters.length === 1);
    if (!separates || 2 * victims.length >= shard.length) return null;
    const client = await retryTransient(() => RespClient.connect(victims[0]!));
    const worker = new UnreachableWorker(soak, fault, client);
    await sleep(INTERVAL_MS);
    return worker;
  }

  /** The fault has just begun, and lasts for `faultMs` and until this resolves. */
  async check(faultMs: number): Promise<void> {
    const [{ machines, victims }, queue] = [this.#fault, this.#queue];
    const healthy = machines.up.filter((node) => !victims.includes(node));
    const end = performance.now() + faultMs;
    await sleep(Math.min(UNREACHABLE_MS_MAX, faultMs));
    if (faultMs <= UNREACHABLE_MS_MAX) return;
    for (let job = 0; performance.now() < end; job++) {
      const send = (...args: string[]) =>
        requestOnce(healthy[job % healthy.length]!, args, TIMEOUT_MS).catch(() => null);
      if ((await send('RPUSH', queue.key, `${job}`)) !== null) {
        queue.acknowledge(`${job}`);
        const jobs = await send('LRANGE', queue.key, '0', '-1');
        if (Array.isArray(jobs)) {
          queue.check(jobs);
          this.#soak.count('unreachable worker: verified');
        }
      }
      await sleep(INTERVAL_MS);
      if (Array.isArray(this.#reply)) throw new Error(`the worker of ${queue.key} has received a job`);
    }
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}
