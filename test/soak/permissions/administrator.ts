import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { ReplyError, RespClient, type WireReply } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

export const ADMIN = ['AUTH', 'admin', 'admin-password'] as const;
const TIMEOUT_MS = 30_000;

/** A client that retries every change until it is acknowledged. */
export class Administrator {
  readonly #node: NodeProcess;
  #client: RespClient | null = null;

  constructor(node: NodeProcess) {
    this.#node = node;
  }

  async run(...args: readonly string[]): Promise<void> {
    await until(`${args.join(' ').slice(0, 100)} to be done`, async () => {
      const reply = await this.#try(args).catch((error: unknown) => new ReplyError(String(error)));
      // The login may have failed too.
      if (reply instanceof ReplyError) this.close();
      return !(reply instanceof ReplyError);
    });
  }

  async #try(args: readonly string[]): Promise<WireReply> {
    if (this.#client === null || this.#client.closed) {
      this.#client = await RespClient.connect(this.#node);
      await this.#client.send([ADMIN], TIMEOUT_MS);
    }
    const [reply = null] = await this.#client.send([args], TIMEOUT_MS);
    return reply;
  }

  close(): void {
    this.#client?.close();
  }
}
