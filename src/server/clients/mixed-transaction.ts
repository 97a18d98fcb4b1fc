/**
 * A transaction that also holds local commands (run by this node itself), such as INFO between two GETs.
 *
 * ```
 *   MULTI  GET a  INFO  GET b  EXEC
 *             │     │     │
 *             └─────┼─────┴──▶ log or leader ──▶ replies, kept here
 *                   └─ run after those arrive ────▶ one array, in the order of the commands
 * ```
 *
 * Only data commands go into the log. Local commands run once its replies have arrived. They do not run if
 * a watched key has changed or the transaction was not run.
 */
import { atCallbackEnd } from '../../transport/callback-end.ts';
import { ByteReader } from '../../store/base/bytes.ts';
import { ReplyEncoder, writeEncodedElement, writeEncodedReply } from '../../store/encoding/encoded-reply.ts';
import { noReply, type ReplyWriter } from '../../store/reply.ts';
import { type Outcome, replied } from '../engine/outcome.ts';
import type { Client, Request, RequestGroup } from '../engine/request.ts';
import { replyTooLong } from '../errors.ts';
import { OUTPUT_BYTES_MAX } from '../resp/writer.ts';
import { ClientWrapper } from '../engine/client-wrapper.ts';
import type { NodeCall } from './transaction.ts';

export class MixedTransaction extends ClientWrapper {
  /** The transaction runs alone, so no backpressure applies to it. */
  readonly flowControl = null;
  readonly reply: ReplyEncoder = new ReplyEncoder(noReply, OUTPUT_BYTES_MAX);
  readonly #calls: readonly NodeCall[];
  readonly #run: (call: NodeCall) => void;
  readonly #ran: () => void;

  /**
   * `run` runs a local command and writes its reply to the client. `ran` is called before that, if the
   * transaction ran.
   */
  constructor(client: Client, calls: readonly NodeCall[], run: (call: NodeCall) => void, ran: () => void) {
    super(client);
    this.#calls = calls;
    this.#run = run;
    this.#ran = ran;
  }

  get group(): RequestGroup | null {
    return this.client.group;
  }

  complete(request: Request, outcome: Outcome): void {
    if (outcome.kind !== 'replied') return this.client.complete(request, outcome);
    // The log entry is still being applied here. Local commands run later, because they may request a
    // snapshot.
    atCallbackEnd(() => {
      const { reply } = this.client;
      if (this.reply.overflowed) reply.error(replyTooLong(OUTPUT_BYTES_MAX));
      else this.#merge(new ByteReader(this.reply.view()), reply);
      this.client.complete(request, replied(outcome.repeated, this.reply.length));
    });
  }

  #merge(reader: ByteReader, reply: ReplyWriter): void {
    let isRun = false;
    const count = writeEncodedElement(reader, {
      ...noReply,
      error: (text) => reply.error(text),
      nullArray: () => reply.nullArray(),
      array: (length) => {
        isRun = true;
        reply.array(length + this.#calls.length);
      },
    });
    if (!isRun) return;
    this.#ran();
    let next = 0;
    for (let at = 0; at <= count; at += 1) {
      for (let call = this.#calls[next]; call?.position === at; call = this.#calls[next]) {
        next += 1;
        this.#run(call);
      }
      if (at < count) writeEncodedReply(reader, reply);
    }
  }
}
