/**
 * Limits how fast passwords can be guessed. Delaying the reply is not enough: a client can treat silence as a
 * failure, and try the next password on another connection. So after several wrong passwords the *checks* are
 * serialized across all connections and ports, with a pause after each wrong one.
 *
 * Each address has a queue per user, so other addresses and other users never wait. A correct password causes
 * no pause, nor does a wrong one that was tried recently: a client with an outdated password is not guessing.
 */
import { hash } from 'node:crypto';
import { LruTable } from '../../store/base/lru-table.ts';
import type { Clock } from '../clock.ts';
import { ADDRESSES_MAX, UNDELAYED_FAILURES, FORGOTTEN_MS } from './denial-logger.ts';

export const PAUSE_MS = 100;
/** Maximum logins waiting in one queue, and in all queues. Further ones are rejected without a check. */
export const QUEUED_MAX = 256;
const ALL_QUEUED_MAX = 10_000;
/** Maximum users per address that get their own queue. All further names share one. */
export const NAMES_MAX = 16;
const OTHER_NAMES = '';
/** Number of recent wrong passwords that a queue remembers. */
const REMEMBERED_MAX = 4;

const REJECTED = Promise.resolve(false);

export interface Login {
  readonly name: string;
  readonly password: string;
}

interface Queue {
  /** Number of guesses, and the time of the last one. */
  count: number;
  at: number;
  /** Digests of the last guesses. */
  guesses: readonly string[];
  paused: boolean;
  readonly waiting: (() => void)[];
}

export class LoginQueue {
  readonly #clock: Clock;
  /** By address, the one with the newest guess last; then by a digest of the name, which may be long. */
  readonly #queues = new LruTable<string, Map<string, Queue>>(ADDRESSES_MAX, Infinity);
  #queued = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns `null` if the login may be replied to now. Otherwise resolves to true when its turn comes, or
   * immediately to false when too many logins are waiting; the client must then learn nothing about the
   * password.
   */
  turn(address: string, login: Login, isRight: () => boolean): Promise<boolean> | null {
    const queue = this.#find(address, login.name);
    if (queue?.paused !== true) {
      if (!isRight()) this.#onWrong(this.#touch(address, login.name, queue), login);
      return null;
    }
    if (queue.waiting.length >= QUEUED_MAX || this.#queued >= ALL_QUEUED_MAX) return REJECTED;
    this.#queued += 1;
    return new Promise((resolve) => {
      queue.waiting.push(() => {
        this.#queued -= 1;
        if (!isRight()) this.#onWrong(queue, login);
        resolve(true);
      });
    });
  }

  #find(address: string, name: string): Queue | undefined {
    const queues = this.#queues.peek(address);
    if (queues === undefined) return undefined;
    const now = this.#clock.monotonic();
    for (const [key, { at }] of queues) if (now - at > FORGOTTEN_MS) queues.delete(key);
    return queues.get(hash('sha256', name)) ?? queues.get(OTHER_NAMES);
  }

  /** Marks the address as most recently used. Returns `known`, or else a new queue for the name. */
  #touch(address: string, name: string, known: Queue | undefined): Queue {
    let queues = this.#queues.use(address);
    if (queues === undefined) this.#queues.add(address, (queues = new Map<string, Queue>()), 0);
    if (known !== undefined) return known;
    const queue: Queue = { count: 0, at: 0, guesses: [], paused: false, waiting: [] };
    queues.set(queues.size < NAMES_MAX ? hash('sha256', name) : OTHER_NAMES, queue);
    return queue;
  }

  #onWrong(queue: Queue, { name, password }: Login): void {
    const guess = hash('sha256', `${name.length} ${name}${password}`);
    if (queue.guesses.includes(guess)) return;
    queue.guesses = [guess, ...queue.guesses].slice(0, REMEMBERED_MAX);
    queue.count += 1;
    queue.at = this.#clock.monotonic();
    if (queue.count < UNDELAYED_FAILURES) return;
    queue.paused = true;
    this.#clock.after(PAUSE_MS, () => {
      queue.paused = false;
      while (!queue.paused && queue.waiting.length > 0) queue.waiting.shift()?.();
    });
  }
}
