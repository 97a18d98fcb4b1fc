/** Logs one line when an alarm is raised, and one when it clears. */
import type { Logger } from 'pino';
import type { Alarm } from '../reports/status.ts';
import type { Clock } from '../clock.ts';

export class AlarmLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  /** The active alarms, keyed by name and member. */
  #raised = new Map<string, { readonly alarm: Alarm; readonly since: number }>();
  #wasLeader = false;

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** Logs the differences from the alarms of the previous call. */
  update(alarms: readonly Alarm[], isLeader: boolean = false): void {
    // Some alarms are raised only by a leader, and end with its leadership although their cause remains.
    const hasSteppedDown = this.#wasLeader && !isLeader;
    this.#wasLeader = isLeader;
    const now = this.#clock.monotonic();
    const before = this.#raised;
    this.#raised = new Map(
      alarms.map((alarm) => {
        const key = `${alarm.name} ${alarm.member ?? ''}`;
        return [key, before.get(key) ?? { alarm, since: now }];
      }),
    );
    for (const [key, { alarm }] of this.#raised) if (!before.has(key)) this.#logRaised(alarm);
    for (const [key, { alarm, since }] of before) {
      if (this.#raised.has(key)) continue;
      const seconds = Math.round((now - since) / 1000);
      const what = hasSteppedDown
        ? `alarm no longer checked after ${seconds} s, because this node has stopped leading`
        : `alarm cleared on this node after ${seconds} s`;
      this.#logger.info(fieldsOf(alarm), `${what}: ${alarm.message}`);
    }
  }

  #logRaised(alarm: Alarm): void {
    const level = alarm.level === 'error' ? 'error' : 'warn';
    this.#logger[level](fieldsOf(alarm), `${alarm.message}. What to do: ${alarm.remedy}`);
  }
}

function fieldsOf({ name, member }: Alarm): object {
  return member === null ? { alarm: name } : { alarm: name, member };
}
