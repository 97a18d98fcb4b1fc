/**
 * A client process of `npm run soak -- locks`. Its argument is a {@link ClientPlan} in JSON. It runs
 * contenders and appends their history to a file, until its stdin ends. A line on stdin announces the end of
 * the faults.
 */
import { openSync, writeSync } from 'node:fs';
import { Contender, type ContenderOptions, type Environment } from './contender.ts';
import type { LockEvent } from './history.ts';
import { LibraryContender } from './library-contender.ts';
import { connectBuilt, machineTime } from './machine.ts';
import { counterOf, type LockSpec } from './protocol.ts';
import { RespConnection } from './resp-connection.ts';

export interface ClientPlan {
  readonly name: string;
  readonly kind: 'connect' | 'resp';
  readonly urls: readonly string[];
  readonly ports: readonly number[];
  readonly locks: readonly LockSpec[];
  readonly historyFile: string;
}

const CONTENDERS = 3;
const PULSE_MS = 10;
/** A process that gets no CPU time for this long counts as paused, like one that got SIGSTOP. */
const PAUSE_MS = 50;
/** A pause lasts this much longer, and in any case until the overdue timers have run. */
const RESUME_MS = 20;

const plan = JSON.parse(process.argv[2] ?? '') as ClientPlan;
const file = openSync(plan.historyFile, 'a');
let [isActive, hasFaults, ranAt] = [true, true, machineTime()];

function write(event: LockEvent): void {
  writeSync(file, `${JSON.stringify(event)}\n`);
}

function pulse(): void {
  const now = machineTime();
  if (now - ranAt > PAUSE_MS) {
    write({ type: 'paused', at: ranAt, until: now + RESUME_MS, client: plan.name });
    // Timers run in the order in which they are due.
    setTimeout(() => write({ type: 'paused', at: now, until: machineTime(), client: plan.name }), 1);
  }
  ranAt = now;
}

const environment: Environment = {
  now: machineTime,
  after: (ms, callback) => {
    const timer = setTimeout(callback, ms);
    return () => clearTimeout(timer);
  },
  random: Math.random,
  connect: () => new RespConnection(plan.ports),
  record: (event) => {
    pulse();
    write(event);
  },
  isActive: () => isActive,
  hasFaults: () => hasFaults,
};

async function contend(options: ContenderOptions): Promise<void> {
  if (plan.kind === 'resp') return new Contender(environment, options).run();
  const kv = await connectBuilt(plan.urls, { timeout: 60_000 });
  await new LibraryContender(environment, options, {
    lock: (name, lockOptions) => kv.lock(name, lockOptions),
    increment: (lock, { guard }) =>
      kv.execute(['INCR', counterOf(lock)], { guard }).then(Number, (error: { code?: string }) => {
        if (error.code === 'NOTHELD') return null;
        throw error;
      }),
    close: () => kv.close(),
  }).run();
}

setInterval(pulse, PULSE_MS);
process.stdin.on('data', () => (hasFaults = false)).on('end', () => (isActive = false));
await Promise.all(
  Array.from({ length: CONTENDERS }, (_, at) =>
    contend({
      client: plan.name,
      name: `${plan.name}.${at + 1}`,
      locks: plan.locks,
      ttlMs: 1000 + Math.floor(2000 * Math.random()),
      thinkMs: 20,
      timeoutMs: 2000,
    }),
  ),
);
process.exit(0);
