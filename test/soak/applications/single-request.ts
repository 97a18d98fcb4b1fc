/** A client that opens a connection for each request, as a PHP page or a cron job does. */
import {
  type Address,
  type Args,
  ReplyError,
  RespClient,
  type WireReply,
} from '../../support/resp-client.ts';
import { REPLY_TIMEOUT_MS } from './routes.ts';

/**
 * Rejects on an error reply or a timeout. Without TLS, the request is sent before the node has accepted the
 * connection, so it can wait in the listen backlog.
 */
export async function requestOnce(
  node: Address,
  args: Args,
  timeoutMs: number = REPLY_TIMEOUT_MS,
): Promise<WireReply> {
  const client = await RespClient.connect(node, timeoutMs);
  const requests = [['CLIENT', 'SETINFO', 'LIB-NAME', 'soak'], args];
  const [, reply = null] = await client.send(requests, timeoutMs).finally(() => client.close());
  if (reply instanceof ReplyError) throw new Error(reply.text);
  return reply;
}
