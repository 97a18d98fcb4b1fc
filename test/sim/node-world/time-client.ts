/** A client whose scripts read TIME, alone and in transactions, and checks the results (invariant ST). */
import type { Reply } from '../../../src/store/testing/harness.ts';
import { Caller, type CallerOptions, type ClientRequest } from './caller.ts';
import type { NodeWorld } from './world.ts';

const SCRIPT = ['EVAL', 'local t = redis.call("time") return t[1] * 1000000 + t[2]', '0'];

/** The times that the scripts of all clients have returned. */
export class ScriptTimes {
  readonly seen: Set<number> = new Set();
  latest = 0;
}

export class TimeClient extends Caller {
  readonly #timeoutMs: number;
  readonly #times: ScriptTimes;

  constructor(
    world: NodeWorld,
    name: string,
    options: CallerOptions & { timeoutMs: number },
    times: ScriptTimes,
  ) {
    super(world, name, options);
    this.#timeoutMs = options.timeoutMs;
    this.#times = times;
  }

  protected override next(): ClientRequest | null {
    if (!this.world.clientsActive) return null;
    const isTransaction = this.random.chance(0.3);
    const before = this.#times.latest;
    return {
      lane: 'log',
      make: (session) =>
        isTransaction ? session.transaction([SCRIPT, SCRIPT], [], null) : session.command(SCRIPT, null),
      timeoutMs: this.#timeoutMs,
      onOutcome: (outcome) => {
        if (outcome.kind === 'reply') this.#check([outcome.reply].flat(), before);
      },
    };
  }

  /** `before`: the latest time that any client had received when the request was sent. */
  #check(replies: readonly Reply[], before: number): void {
    const times = this.#times;
    let previous = before;
    for (const time of replies) {
      if (typeof time !== 'number') continue;
      if (time <= previous)
        this.world.fail('ST', `a script got the time ${time} after one had got ${previous}`);
      if (times.seen.has(time)) this.world.fail('ST', `two scripts got the time ${time}`);
      times.seen.add(time);
      times.latest = Math.max(times.latest, (previous = time));
      this.world.coverage.count('times of scripts checked');
    }
  }
}
