/** Runs inside a node of `kvorum/testing`, and closes a connection instead of replying to its write. */
import { sendToParent } from '../../../common/ipc.ts';
import { Connection } from '../../../server/clients/connection.ts';
import type { Outcome } from '../../../server/engine/outcome.ts';
import { callsOf, isWrite, type Request } from '../../../server/engine/request.ts';
import { JsonReply } from '../../../server/json/json-reply.ts';
import { RespWriter } from '../../../server/resp/writer.ts';
import { Router } from '../../../server/routing/router.ts';
import { rollbackCommand } from '../../../store/commands/conditions.ts';
import { type Call, mayWrite } from '../../../store/command.ts';
import { coversAllKeys, hasKeys } from '../../../store/key-specs.ts';

/** Tells the supervisor that the reply was lost. */
export interface ReplyLost {
  readonly isReplyLost: true;
}

let isArmed = false;
/** Whether the request that is being completed has written an error to a Redis connection. */
let hasError = false;

// oxlint-disable typescript/unbound-method -- each is called with its object
const { error } = RespWriter.prototype;
const { complete } = Connection.prototype;
const { submit } = Router.prototype;
// oxlint-enable typescript/unbound-method

RespWriter.prototype.error = function (text) {
  hasError = true;
  queueMicrotask(() => (hasError = false));
  error.call(this, text);
};
Connection.prototype.complete = function (request, outcome) {
  if (!hasError && losesReply(request, outcome)) this.destroy();
  hasError = false;
  complete.call(this, request, outcome);
};
// Each command over HTTP has a client object of its own.
Router.prototype.submit = function (route, request, mode) {
  const { client } = request;
  if (client.reply instanceof JsonReply && isWrite(request)) {
    const deliver = client.complete.bind(client);
    client.complete = (completed, outcome) => {
      const { failure, result } = client.reply as JsonReply;
      // Merged calls that reply with null were rolled back.
      const isApplied = failure === null && (request.kind !== 'transaction' || result !== null);
      if (isApplied && losesReply(request, outcome)) client.identity.wait?.onWriteDropped();
      deliver(completed, outcome);
    };
  }
  submit.call(this, route, request, mode);
};

export function setLosesNextReply(loses: boolean): void {
  isArmed = loses;
}

/** Returns true only once. */
function losesReply(request: Request, outcome: Outcome): boolean {
  if (!isArmed || outcome.kind !== 'replied' || outcome.repeated) return false;
  const calls = callsOf(request);
  if (!calls.some(isDataWrite) || calls.some(isPreview)) return false;
  isArmed = false;
  sendToParent({ isReplyLost: true } satisfies ReplyLost);
  return true;
}

/**
 * The other writes manage scripts, sessions, settings and existing leases. Clients send those on their own,
 * so a test could not tell which write is the next.
 */
function isDataWrite(call: Call): boolean {
  if (!mayWrite(call)) return false;
  const command = call.command.wrappedCommand?.(call.args) ?? call.command;
  const { channels, grantsLease } = command;
  return hasKeys(command) || coversAllKeys(command) || channels !== undefined || grantsLease === true;
}

function isPreview({ command, args }: Call): boolean {
  return command === rollbackCommand && args[1] === 'preview';
}
