/**
 * MONITOR: connections that see every command as this node receives it. As in Redis, passwords and
 * administrative commands are not shown.
 *
 * The unread output of a monitor is limited as that of a subscriber: a monitor that is too slow is closed.
 */
import type { CommandSpec } from '../../store/command.ts';
import { quoted } from '../resp/quoted.ts';
import { isSecret, REDACTED } from '../access/secrets.ts';
import type { Subscriber } from '../pubsub/subscriptions.ts';

export class Monitors {
  readonly #monitors = new Set<Pick<Subscriber, 'push'>>();

  /** Check this first: nearly always there are no monitors. */
  get none(): boolean {
    return this.#monitors.size === 0;
  }

  add(monitor: Pick<Subscriber, 'push'>): void {
    this.#monitors.add(monitor);
  }

  delete(monitor: Pick<Subscriber, 'push'>): void {
    this.#monitors.delete(monitor);
  }

  has(monitor: Pick<Subscriber, 'push'>): boolean {
    return this.#monitors.has(monitor);
  }

  /** `now`: ms since 1970. `from`: the address of the client, or where the command came from. */
  show(
    { flags }: Pick<CommandSpec, 'flags'>,
    args: readonly string[],
    from: string,
    now: number,
    database: number,
  ): void {
    // Redis flags EXEC and scripts as not shown here, but shows them at another place.
    if (flags.includes('admin')) return;
    const words = args.map((arg, at) => quoted(isSecret(args, at) ? REDACTED : arg));
    const line = `+${(now / 1000).toFixed(6)} [${database} ${from}] ${words.join(' ')}\r\n`;
    for (const monitor of this.#monitors) monitor.push({ resp2: line, resp3: line });
  }
}
