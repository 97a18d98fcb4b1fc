/** A {@link Connection} to real nodes. */
import { ReplyError, RespClient, type WireReply } from '../../support/resp-client.ts';
import { type Connection, type Outcome, outcomeOfError } from './protocol.ts';

/** `setTimeout` cannot wait for ever. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

export class RespConnection implements Connection {
  readonly #ports: readonly number[];
  #client: RespClient | null = null;
  #redirect: number | null = null;

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  async send(commands: readonly (readonly string[])[], timeoutMs: number): Promise<Outcome> {
    if (this.#client?.closed !== false) {
      const port = this.#redirect ?? this.#ports[Math.floor(Math.random() * this.#ports.length)]!;
      this.#redirect = null;
      this.#client = await RespClient.connect({ port }).catch(() => null);
    }
    if (this.#client === null) return { kind: 'refused' };
    const requests = commands.length === 1 ? commands : [['MULTI'], ...commands, ['EXEC']];
    const replies = await this.#client.send(requests, Math.min(timeoutMs, TIMEOUT_MS_MAX)).catch(() => null);
    const outcome = replies === null ? ({ kind: 'unknown' } as const) : this.#outcomeOf(replies);
    if (outcome.kind === 'unknown' || outcome.kind === 'refused') this.close();
    return outcome;
  }

  close(): void {
    this.#client?.close();
  }

  #outcomeOf(replies: readonly WireReply[]): Outcome {
    const error = replies.find((reply) => reply instanceof ReplyError);
    if (error === undefined) return { kind: 'reply', reply: replies.at(-1) };
    const [, port] = /^MOVED \d+ .*:(\d+)/.exec(error.text) ?? [];
    if (port !== undefined) this.#redirect = Number(port);
    return outcomeOfError(error.text);
  }
}
