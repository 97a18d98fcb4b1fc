/** A client that tries the next node after any error. */
import {
  type Address,
  type Args,
  ReplyError,
  RespClient,
  type WireReply,
} from '../../../support/resp-client.ts';
import { REPLY_TIMEOUT_MS } from '../routes.ts';

export interface Servers {
  readonly all: readonly (Address & { readonly id: string })[];
}

export class RoamingClient {
  node = '';
  readonly #machines: Servers;
  #turn: number;
  #connection: RespClient | null = null;

  constructor(machines: Servers, turn: number) {
    this.#machines = machines;
    this.#turn = turn;
  }

  /** Tries the next node unless there is a connection. Resolves to whether there is one now. */
  async connect(): Promise<boolean> {
    if (this.#connection?.closed === false) return true;
    const { all } = this.#machines;
    const node = all[this.#turn++ % all.length]!;
    this.node = node.id;
    this.#connection = await RespClient.connect(node, REPLY_TIMEOUT_MS).catch(() => null);
    return this.#connection !== null;
  }

  /** Returns a timeout or a lost connection as an error reply too. */
  async call(args: Args, timeoutMs: number): Promise<WireReply> {
    const asReplies = ({ message }: Error) => [new ReplyError(message)];
    const [reply = null] = await this.#connection!.send([args], timeoutMs).catch(asReplies);
    if (reply instanceof ReplyError) this.close();
    return reply;
  }

  close(): void {
    this.#connection?.close();
  }
}
