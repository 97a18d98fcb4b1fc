/** Scripts that keep a node busy for about a given time. They have no key, so no node redirects them. */
import { type Address, call, ReplyError, RespClient } from '../../support/resp-client.ts';
import { retryTransient, until } from '../../support/wait.ts';
import type { Soak } from '../run.ts';

/** An empty loop would take several times longer on a node that has not yet optimized its interpreter. */
const LOOP = "local text = ('x'):rep(65536) for i = 1, tonumber(ARGV[1]) do redis.sha1hex(text) end";
const SAMPLES = 4;
const SAMPLE_TURNS = 1000;
const NO_LIMITS = ['script-step-limit', String(1e12), 'script-compute-limit', '0', 'request-step-limit', '0'];

/** A read stalls one node, and a write all nodes of its shard. */
type Kind = 'read' | 'write';

export class SlowRequests {
  readonly #soak: Soak;
  /** Each read corrects this, because the speed depends on the machine's load. */
  #turnsPerMs: number;

  private constructor(soak: Soak, turnsPerMs: number) {
    this.#soak = soak;
    this.#turnsPerMs = turnsPerMs;
  }

  /**
   * Lifts the step limits, and measures the speed of scripts at a follower, where that causes no election.
   */
  static async prepare(soak: Soak): Promise<SlowRequests> {
    const node = await soak.machines.clusters[0]!.follower();
    await until(
      'the new limits',
      async () => (await call(node, 'CONFIG', 'SET', ...NO_LIMITS).catch(String)) === 'OK',
    );
    const times: number[] = [];
    while (times.length < SAMPLES) times.push(await retryTransient(() => loop(node, 'read', SAMPLE_TURNS)));
    return new SlowRequests(soak, SAMPLE_TURNS / Math.min(...times));
  }

  /** The request may fail, because it can cause an election. */
  async send(node: Address, kind: Kind, ms: number): Promise<void> {
    const result = await loop(node, kind, ms * this.#turnsPerMs, 3 * ms).then(Math.round, String);
    const isDone = typeof result === 'number';
    if (isDone && kind === 'read') this.#turnsPerMs *= ms / result;
    this.#soak.count(`slow ${kind}: ${isDone ? 'completed' : 'error or disconnection'}`);
    this.#soak.options.say(`slow ${kind}: ${result}${isDone ? ' ms' : ''}`);
  }
}

/** Resolves to the duration in ms. */
async function loop(node: Address, kind: Kind, turns: number, timeoutMs?: number): Promise<number> {
  const client = await RespClient.connect(node, timeoutMs);
  const script = [LOOP, '0', `${Math.round(turns)}`];
  const requests = kind === 'read' ? [['READONLY'], ['EVAL_RO', ...script]] : [['EVAL', ...script]];
  const start = performance.now();
  const reply = (await client.send(requests, timeoutMs).finally(() => client.close())).at(-1);
  if (reply instanceof ReplyError) throw new Error(reply.text);
  return performance.now() - start;
}
