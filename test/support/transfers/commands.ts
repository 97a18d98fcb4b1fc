/** Runs the commands of live transfers in tests. */
import { expect } from 'vitest';
import type { NodeProcess } from '../nodes/cluster.ts';
import { kvorum, type Program, startKvorum, tryKvorum } from '../processes.ts';
import { type RedisProcess, startRedis } from '../redis-process.ts';
import { startProcessCluster, stopAfterTest } from '../resources.ts';
import { type Address, call } from '../resp-client.ts';
import { until } from '../wait.ts';

/** The commands for one Redis and one cluster. */
export class Transfer {
  readonly #args: readonly string[];

  constructor(url: string, node: Address, ...more: string[]) {
    this.#args = [url, '--url', `127.0.0.1:${node.port}`, ...more];
  }

  start(verb: string, ...flags: string[]): Program {
    return stopAfterTest(startKvorum([verb, ...this.#args, ...flags]));
  }

  /** Starts a copier, and waits until it follows. */
  async follow(verb: string, flag = '--follow', ...flags: string[]): Promise<Program> {
    const program = this.start(verb, flag, ...flags);
    await says(program, /following/);
    return program;
  }

  run(verb: string, ...flags: string[]): Promise<string> {
    return kvorum(verb, ...this.#args, ...flags);
  }

  async fail(verb: string, ...flags: string[]): Promise<string> {
    const { code, output } = await tryKvorum(verb, ...this.#args, ...flags);
    expect(code, output).toBe(1);
    return output;
  }
}

export function says(program: Program, pattern: RegExp): Promise<void> {
  return until(String(pattern), () => {
    if (pattern.test(program.err)) return true;
    if (program.child.exitCode !== null) throw new Error(`it has exited: ${program.err}`);
    return false;
  });
}

export async function expectStop(program: Program, pattern: RegExp): Promise<void> {
  expect(await program.ended).toMatchObject({ code: 1, err: expect.stringMatching(pattern) });
}

export function holds(server: Address, key: string, value: string | null): Promise<void> {
  return until(`${key} to be ${value}`, async () => (await call(server, 'GET', key)) === value);
}

export async function pair(config: readonly string[] = []): Promise<[RedisProcess, NodeProcess, Transfer]> {
  const [redis, node] = [await startRedis({ config }), await (await startProcessCluster(1)).leader()];
  return [redis, node, new Transfer(redis.url, node)];
}

export async function fullCopies(redis: Address): Promise<number> {
  return Number(/sync_full:(\d+)/.exec(await call<string>(redis, 'INFO', 'stats'))?.[1]);
}

export function fill(server: Address, count: number): Promise<unknown> {
  return call(server, 'EVAL', `for i = 1, ${count} do redis.call('SET', 'key:' .. i, i) end`, '0');
}
