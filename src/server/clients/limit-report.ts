/**
 * Reports the limits in a connection's error replies. A reply counts once, although that of a transaction may
 * have an error for each command.
 */
import { noReply, type ReplyWriter } from '../../store/reply.ts';
import type { LimitLog } from '../activity/limit-log.ts';
import { type LimitHit, limitOf } from '../activity/limits.ts';
import type { Caller } from '../activity/stalls.ts';
import type { Request } from '../engine/request.ts';

export class LimitReport {
  readonly #log: LimitLog;
  readonly #caller: Caller;
  /** The first limit in the current reply. */
  #hit: LimitHit | null = null;
  #mutedReply: ReplyWriter | null = null;

  constructor(log: LimitLog, caller: Caller) {
    this.#log = log;
    this.#caller = caller;
  }

  /** Discards replies, as after `CLIENT REPLY OFF`, but still reports their limits. */
  get mutedReply(): ReplyWriter {
    return (this.#mutedReply ??= { ...noReply, error: (text) => this.onError(text) });
  }

  onError(text: string): void {
    this.#hit ??= limitOf(text);
  }

  /** Call after a reply, with its request or the name of its command if that is known. */
  endReply(request: Request | string = ''): void {
    if (this.#hit === null) return;
    this.#log.add(this.#hit, this.#caller, commandOf(request).toUpperCase());
    this.#hit = null;
  }
}

function commandOf(request: Request | string): string {
  if (typeof request === 'string') return request;
  if (request.kind === 'command') return request.command.name;
  return request.kind === 'transaction' ? 'exec' : '';
}
