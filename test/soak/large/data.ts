/** Mixed application data, and the writes that create and overwrite it. */
import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { RETRYABLE_ERRORS } from '../../support/nodes/cluster-client.ts';
import type { Cluster } from '../../support/nodes/cluster.ts';
import { type Args, ReplyError, RespClient } from '../../support/resp-client.ts';
import { SoakError } from '../../support/soak.ts';
import { until } from '../../support/wait.ts';

export const MIB: number = 2 ** 20;
/** The average size of the keys, fields and values of {@link groupOf}. */
const GROUP_BYTES = 91_000;
const GROUPS_PER_PIPELINE = 4;
const BACKGROUND_PAUSE_MS = 40;
const TEXT = randomBytes(4 * MIB).toString('hex');

function text(length: number): string {
  const from = randomInt(TEXT.length - length);
  return TEXT.slice(from, from + length);
}

function fields(count: number, length: number): string[] {
  const args: string[] = [];
  for (let at = 0; at < count; at++) args.push(`field${at}`, text(length));
  return args;
}

/** Returns the writes of a fixed set of keys, with new values. */
function groupOf(group: number): Args[] {
  const keys = (kind: string, length: number) => Array.from({ length }, (_, at) => `${kind}:${group}:${at}`);
  return [
    ...keys('session', 4).map((key) => ['SET', key, text(randomInt(1000, 20_000)), 'EX', '86400']),
    ...keys('job', 12).map((key) => ['HSET', key, 'data', text(2000), ...fields(5, 12)]),
    ...keys('user', 50).map((key) => ['HSET', key, 'url', text(110), ...fields(5, 12)]),
    ...keys('wide', 3).map((key) => ['HSET', key, ...fields(250, 9)]),
  ];
}

/** Writes all keys in turn, again and again. Only one method may run at a time. */
export class MixedData {
  readonly #cluster: Cluster;
  readonly #groups: number;
  #written = 0;
  #client: RespClient | null = null;

  constructor(cluster: Cluster, mib: number) {
    this.#cluster = cluster;
    this.#groups = Math.ceil((mib * MIB) / GROUP_BYTES);
  }

  get keys(): number {
    return this.#groups * groupOf(0).length;
  }

  /** Writes this fraction of the data at full speed. */
  async write(share: number): Promise<void> {
    for (let left = share * this.#groups; left > 0; left -= GROUPS_PER_PIPELINE)
      await this.#send(GROUPS_PER_PIPELINE);
  }

  /** Writes up to 2 MiB per second while `work` runs. */
  async during(work: () => Promise<unknown>): Promise<void> {
    const done = new AbortController();
    const write = async (): Promise<void> => {
      while (!done.signal.aborted) await Promise.all([this.#send(1), sleep(BACKGROUND_PAUSE_MS)]);
    };
    await Promise.all([write(), work().finally(() => done.abort())]);
  }

  #send(length: number): Promise<void> {
    const requests = Array.from({ length }, () => groupOf(this.#written++ % this.#groups)).flat();
    return until('the leader to accept writes', async () => {
      this.#cluster.checkNoExit();
      this.#client ??= await RespClient.connect(await this.#cluster.leader()).catch(() => null);
      const replies = await this.#client?.send(requests).catch(() => undefined);
      const error = replies?.find((reply) => reply instanceof ReplyError);
      if (replies !== undefined && error === undefined) return true;
      if (error !== undefined && !isTransient(error)) throw new SoakError(`a write failed: ${error.text}`);
      this.#client?.close();
      this.#client = null;
      return false;
    });
  }
}

function isTransient({ code }: ReplyError): boolean {
  return code === 'UNKNOWN' || (code !== 'OOM' && RETRYABLE_ERRORS.has(code));
}
