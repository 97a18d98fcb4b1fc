/** The clients that wait inside one entry of this leader: see `store/waiting-calls.ts`. */
import { keysOf } from '../../../store/command.ts';
import type { Wait } from '../../../store/context.ts';
import type { StateMachine } from '../../../store/state-machine.ts';
import type { Activity } from '../../activity/activity.ts';
import { visitFeeds } from './feeds.ts';
import { type Outcome, REPLIED } from '../outcome.ts';
import { type CommandRequest, reportOutcome, type Request } from '../request.ts';

export class EntryWaits {
  readonly #store: StateMachine;
  readonly #activity: Activity;
  readonly #keys = new Set<string>();
  readonly #waiting = new Map<CommandRequest, Wait>();
  readonly #served: CommandRequest[] = [];

  constructor(store: StateMachine, activity: Activity) {
    this.#store = store;
    this.#activity = activity;
  }

  /** Number of clients that still wait. */
  get unserved(): number {
    return this.#waiting.size;
  }

  /** Called when the request is written into the entry. */
  proposed({ command, args }: CommandRequest): void {
    for (const key of keysOf(command, args)) this.#keys.add(key);
  }

  /** Whether the requests may unblock these clients, each of which can wait in only one entry at a time. */
  areFedBy(requests: readonly Request[]): boolean {
    let isFed = false;
    const visit = (key: string): boolean => (isFed ||= this.#keys.has(key));
    for (const request of requests) visitFeeds(request, visit);
    return isFed;
  }

  /** Runs the request in the open entry. Returns null if it waits: {@link end} then completes it. */
  run(request: CommandRequest, keys: readonly string[]): Outcome | null {
    const { command, client, database = 0, once } = request;
    const store = this.#store;
    const activity = this.#activity;
    const run = (args: readonly string[]): Wait | null => {
      activity.starts(command, client.identity);
      const wait = store.executeOrWait(command, args, client.reply, database, once);
      if (wait !== null) return wait;
      activity.ran(args, client.identity);
      if (this.#waiting.delete(request)) this.#served.push(request);
      return null;
    };
    const wait = store.waitInEntry({ command, args: request.args, database, keys }, run);
    if (wait !== null) this.#waiting.set(request, wait);
    return wait === null ? REPLIED : null;
  }

  /** Called at the end of the entry. */
  end(): void {
    // Version -1 forces a recheck of the keys: a stream may have lost its group meanwhile.
    for (const [request, wait] of this.#waiting) {
      const seen = wait.keys.map((key) => ({ key, version: -1 }));
      reportOutcome(request, { kind: 'blocked', wait, seen });
    }
    for (const request of this.#served) reportOutcome(request, REPLIED);
  }
}
