/** Requests and clients for tests that use an engine or a store without a connection. */
import { noReply, type ReplyWriter } from '../../store/reply.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { call } from '../../store/testing/harness.ts';
import type { BlockedClients, Waiter } from '../engine/blocking/blocked-clients.ts';
import type { Blocked, Outcome } from '../engine/outcome.ts';
import { ERRORS, errorText, outcomeUnknown } from '../errors.ts';
import {
  type Client,
  type ClientIdentity,
  type CommandRequest,
  type FlowControl,
  NO_RETRIES,
  NODE_CLIENT,
  type Request,
  type RequestGroup,
  type Waits,
} from '../engine/request.ts';
import { Group } from '../engine/request-group.ts';
import type { GroupRoute } from '../routing/router.ts';

/** A command, either as its arguments or as one line with spaces between them. */
type Command = string | readonly string[];

function callOf(command: Command): ReturnType<typeof call> {
  return call(...(typeof command === 'string' ? command.split(' ') : command));
}

export function requestOf(command: Command, client: Client = new RecordingClient()): CommandRequest {
  return { kind: 'command', client, ...callOf(command), once: null };
}

/** Returns an empty group. What is handed back completes as not run. */
export function newGroup(isForwarded: boolean = false): RequestGroup {
  return new Group(NO_RETRIES, isForwarded);
}

/** Adds the request to its client's group, if that has one, as a request in progress. */
export function started<Some extends Request>(request: Some): Some {
  request.client.group?.add([request]).start();
  return request;
}

/** A route that passes on each request. End them with `reportOutcome`, or in an engine. */
export function routeOf(submit: (request: Request) => unknown): GroupRoute {
  return {
    submit(group) {
      while (group.started < group.length) submit(group.start());
    },
  };
}

/** Applies a command as the next log entry, as a follower does. */
export function applyEntry(store: StateMachine, time: number, command: Command): void {
  const found = callOf(command);
  store.beginEntry(store.appliedIndex + 1, time);
  store.execute(found.command, found.args, noReply);
  store.endEntry();
}

/** Writes an error for the outcomes `unknown` and `lost`, as a client would that can't disconnect. */
export function writeOutcome(request: Request, { kind }: Outcome): void {
  if (kind !== 'unknown' && kind !== 'lost') return;
  const isUnknown = kind === 'unknown' || (request.kind === 'command' && request.command.group === 'lock');
  request.client.reply.error(isUnknown ? outcomeUnknown() : errorText(ERRORS.unblocked));
}

/** A client that records its replies as readable strings. */
export class RecordingClient implements Client {
  readonly replies: string[] = [];
  readonly reply: ReplyWriter;
  readonly identity: ClientIdentity = { ...NODE_CLIENT.identity };
  flowControl: FlowControl | null = null;
  group: RequestGroup | null = null;
  /** The number of requests that have their final outcome. */
  completed = 0;
  readonly notRun: Request[] = [];
  #block: ((outcome: Blocked) => void) | null = null;
  watches: readonly { key: string; version: number }[] = [];
  /** Set while the client is blocked. */
  waiter: Waiter | null = null;

  /** By default, records the length of each array and only the code of each error. */
  constructor({
    arrayLengths = true,
    errorTexts = false,
  }: { arrayLengths?: boolean; errorTexts?: boolean } = {}) {
    this.reply = {
      ...noReply,
      ok: () => this.replies.push('OK'),
      simple: (text) => this.replies.push(text),
      error: (text) => this.replies.push(`-${errorTexts ? text : text.split(' ')[0]}`),
      integer: (value) => this.replies.push(`:${value}`),
      bulk: (value) => this.replies.push(value ?? 'nil'),
      nullArray: () => this.replies.push('nil array'),
      array: (length) => arrayLengths && this.replies.push(`*${length}`),
    };
  }

  complete(request: Request, outcome: Outcome): void {
    if (outcome.kind === 'blocked') return this.#block?.(outcome);
    if (outcome.kind === 'replied' && outcome.repeated) this.replies.push('(again)');
    if (outcome.kind === 'watched') this.watches = outcome.watches;
    if (outcome.kind === 'notRun') {
      this.notRun.push(request);
      if (outcome.reason === 'wrongShard' && this.group?.isForwarded === true) this.replies.push('returned');
      else if (outcome.reason !== 'backpressure') this.replies.push('refused');
    }
    writeOutcome(request, outcome);
    this.completed++;
    this.waiter = null;
  }

  /**
   * Returns a request that may block, as a connection creates it. Its retries go to `retry`, or read the
   * local store if that is null.
   */
  blocking(
    line: string,
    blocked: BlockedClients,
    retry: ((request: Request) => void) | null,
  ): CommandRequest & { waits: Waits } {
    const request = requestOf(line, this);
    this.#block = ({ wait, seen }) => {
      this.waiter = blocked.add({ request, wait: wait!, submit: retry, seen });
    };
    return { ...request, waits: { again: false, starts: () => true } };
  }
}
