/**
 * The library beside the best of its peers. Each store of each size has a process, so that none pays for the
 * heap or the threads of another. The cases share these processes, because filling a store takes seconds.
 */
import { type ChildProcess, fork } from 'node:child_process';
import type { Case, Measurement } from './case.ts';
import type { Task } from './library-process.ts';

const PROGRAM = new URL('library-process.ts', import.meta.url);
/** The calls are short, and a case has up to four stores. */
const SECONDS_SHARE = 0.2;

/** kvorum's store, and its peers. */
type Stores = readonly [Task['store'], ...Task['store'][]];

const MEMORY: Stores = ['kvorum in memory', 'Map'];
const DIRECTORY: Stores = ['kvorum', 'lmdb', 'classic-level', 'SQLite'];

const CASES: readonly (readonly [name: string, work: Task['work'], stores: Stores])[] = [
  ['get in memory', 'get', MEMORY],
  ['set in memory', 'set', MEMORY],
  ['batch in memory', 'batch', MEMORY],
  ['LRU cache', 'cache', ['kvorum cache', 'Map cache']],
  ['hash get', 'get', ['kvorum hash', 'Map']],
  ['hash set', 'set', ['kvorum hash', 'Map']],
  ['sorted set add', 'set', ['kvorum sorted set', 'SQLite index']],
  ['get', 'get', DIRECTORY],
  ['range of 10', 'range', DIRECTORY],
  ['all entries in order', 'all', DIRECTORY],
  ['set', 'set', DIRECTORY],
  ['batch', 'batch', DIRECTORY],
  ['transaction', 'update', ['kvorum', 'lmdb', 'SQLite']],
  ['add and clear 10', 'clear', DIRECTORY],
];

const processes = new Map<string, ChildProcess>();

function measure(task: Task): Promise<number> {
  const id = `${task.store}, ${task.size}`;
  const child = processes.get(id) ?? fork(PROGRAM, { execArgv: ['--expose-gc'] });
  processes.set(id, child);
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  const onExit = (): void => reject(new Error(`the process of ${id} has exited`));
  child.once('message', resolve).once('exit', onExit).send(task);
  // An idle process does not keep the benchmark alive, and ends with it.
  child.ref();
  child.channel?.ref();
  return promise.finally(() => {
    child.off('exit', onExit).unref();
    child.channel?.unref();
  });
}

export function libraryCases(seconds: number): Case[] {
  return CASES.map(([name, work, [own, ...others]]) => ({
    name: `library: ${name}`,
    unit: 'keys',
    smallSize: 10_000,
    async open(size) {
      const measurementOf =
        (store: Task['store']): Measurement =>
        () =>
          measure({ store, size, work, seconds: seconds * SECONDS_SHARE });
      let best: { peer?: Measurement; us: number } = { us: Infinity };
      for (const peer of others.map(measurementOf)) {
        const us = await peer();
        if (us < best.us) best = { peer, us };
      }
      return { kvorum: measurementOf(own), peer: best.peer };
    },
  }));
}
