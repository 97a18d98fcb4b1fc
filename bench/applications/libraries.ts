/**
 * Loads libraries from the package in test/suites/libraries. The types are declared here, because `npm run
 * check` must pass without that package.
 */
import type { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import { fileOfLibrary } from '../../test/suites/libraries/resolve.ts';
import { fail } from '../options.ts';

export interface Job {
  readonly data: { readonly id: number; readonly body: string };
}

interface BullClient extends EventEmitter {
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

interface Queue extends BullClient {
  add(name: string, data: Job['data'], options: object): Promise<unknown>;
  addBulk(jobs: readonly object[]): Promise<unknown>;
  getJobCountByTypes(): Promise<number>;
}

interface Worker extends BullClient {
  run(): Promise<unknown>;
}

interface PoolClient {
  query(text: string): Promise<{ readonly rowCount: number }>;
  release(): void;
}

export interface Pool extends EventEmitter {
  connect(): Promise<PoolClient>;
  end(): Promise<void>;
}

interface RateLimiter {
  consume(key: string): Promise<{ readonly consumedPoints: number }>;
}

interface SessionStore {
  get(id: string): Promise<unknown>;
  set(id: string, session: object): Promise<void>;
  touch(id: string, session: object): Promise<void>;
}

interface Libraries {
  readonly bullmq: {
    readonly Queue: new (name: string, options: object, backend?: unknown) => Queue;
    readonly Worker: new (
      name: string,
      handler: () => Promise<void>,
      options: object,
      backend?: unknown,
    ) => Worker;
    readonly createPostgresBackend: unknown;
    readonly runMigrations: (client: PoolClient) => Promise<unknown>;
  };
  readonly pg: { readonly Pool: new (options: object) => Pool };
  readonly 'rate-limiter-flexible': { readonly RateLimiterRedis: new (options: object) => RateLimiter };
  readonly 'connect-redis': { readonly RedisStore: new (options: object) => SessionStore };
}

const require = createRequire(import.meta.url);

export function library<Name extends keyof Libraries>(name: Name): Libraries[Name] {
  let file: string;
  try {
    file = fileOfLibrary(name);
  } catch {
    fail(`${name} is not installed; run npm ci --prefix test/suites/libraries`);
  }
  return require(file) as Libraries[Name];
}
