/**
 * MONITOR: connections that see every command as this node receives it. As in Redis, passwords and
 * administrative commands are not shown.
 *
 * The unread output of a monitor is limited as that of a subscriber: a monitor that is too slow is closed.
 */
import { heapBytes } from '../../memory/heap.ts';
import type { CommandSpec } from '../../store/command.ts';
import type { Push } from '../resp/push.ts';
import { quoted } from '../resp/quoted.ts';
import { isSecret, REDACTED } from './secrets.ts';

/** Bytes of arguments that a line shows. Quoting takes many times as much memory. */
const SHOWN_BYTES_MAX: number = Math.floor(heapBytes() / 512);

/** A connection that has sent MONITOR. */
interface Monitor {
  push(push: Push, receivers: number): void;
}

export class Monitors {
  readonly #monitors = new Set<Monitor>();

  /** Check this first: nearly always there are no monitors. */
  get none(): boolean {
    return this.#monitors.size === 0;
  }

  add(monitor: Monitor): void {
    this.#monitors.add(monitor);
  }

  delete(monitor: Monitor): void {
    this.#monitors.delete(monitor);
  }

  has(monitor: Monitor): boolean {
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
    // Only the `admin` flag hides a command. Redis also flags EXEC and scripts as hidden from MONITOR, but
    // then shows them through another code path.
    if (flags.includes('admin')) return;
    const line = `+${(now / 1000).toFixed(6)} [${database} ${from}] ${shown(args).join(' ')}\r\n`;
    const push = { resp2: line, resp3: line };
    for (const monitor of this.#monitors) monitor.push(push, this.#monitors.size);
  }
}

function shown(args: readonly string[]): string[] {
  const words: string[] = [];
  let left = SHOWN_BYTES_MAX;
  for (const [at, given] of args.entries()) {
    if (left <= 0) return [...words, quoted(`... (${args.length - at} more arguments)`)];
    const arg = isSecret(args, at) ? REDACTED : given;
    words.push(
      quoted(arg.length <= left ? arg : `${arg.slice(0, left)}... (${arg.length - left} more bytes)`),
    );
    left -= arg.length + 1;
  }
  return words;
}
