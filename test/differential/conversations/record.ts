/**
 * Runs a conversation on Redis, one request at a time, and records what each connection receives.
 *
 * The recording leaves out the steps whose result would depend on timing, such as a request behind a blocked
 * one. Any subset of a conversation's steps is therefore a valid conversation, which shrinking relies on.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { CLOSED, Connections, pushKind, type Target } from './connections.ts';
import { type Conversation, mayBlock, type Send, type Step } from './conversation.ts';
import type { Allowances } from './intended.ts';

/** A PING with this text follows each request, because only Redis knows how many replies a request has. */
const MARKER = 'end-of-request';
/** The second is that of a RESP2 subscriber. The slow log may quote the marker too. */
const MARKER_REPLIES = new Set([`"${MARKER}"`, `*["pong" "${MARKER}"]`]);

export interface Frame {
  readonly text: string;
  /** `null` for a push. */
  readonly replyTo: Send | null;
}

export interface RecordedStep {
  readonly step: Step;
  /** The step's index in the conversation. */
  readonly at: number;
  /** How many frames the connection has received when the step is complete. */
  readonly frames: number;
  readonly isBlocked: boolean;
}

export interface Recording {
  readonly steps: readonly RecordedStep[];
  readonly transcripts: ReadonlyMap<string, readonly Frame[]>;
}

export async function record(
  conversation: Conversation,
  target: Target,
  allowances: Allowances,
): Promise<Recording> {
  using recorder = new Recorder(conversation, target, allowances);
  return await recorder.run();
}

class Recorder implements Disposable {
  readonly #conversation: Conversation;
  readonly #allowances: Allowances;
  readonly #connections: Connections;
  readonly #steps: RecordedStep[] = [];
  readonly #transcripts = new Map<string, Frame[]>();
  /** The requests whose marker has not come back. Between two steps, these are the blocked ones. */
  readonly #pending = new Map<string, Send>();

  constructor(conversation: Conversation, target: Target, allowances: Allowances) {
    this.#conversation = conversation;
    this.#allowances = allowances;
    this.#connections = new Connections(target, (name, text) => {
      const replyTo = pushKind(text) === null ? (this.#pending.get(name) ?? null) : null;
      if (!MARKER_REPLIES.has(text)) this.#transcripts.get(name)!.push({ text, replyTo });
      if (MARKER_REPLIES.has(text) || text === CLOSED) this.#pending.delete(name);
    });
  }

  async run(): Promise<Recording> {
    const { steps } = this.#conversation;
    for (const [at, step] of steps.entries()) await this.#take(step, at);
    // A last reply on each connection shows that it has received nothing more than Redis has sent.
    for (const name of Array.from(this.#transcripts.keys())) {
      const last = { kind: 'send', connection: name, request: 'PING', topic: null } as const;
      if (this.#pending.has(name))
        await this.#take(
          { ...last, connection: name.toUpperCase(), request: `CLIENT UNBLOCK #${name}` },
          steps.length,
        );
      await this.#take(last, steps.length);
    }
    return { steps: this.#steps, transcripts: this.#transcripts };
  }

  async #take(step: Step, at: number): Promise<void> {
    const name = step.connection;
    await this.#openFor(step);
    if (this.#connections.get(name).isClosed) return;
    const blocked = [...this.#pending.values()];
    if (step.kind === 'send') {
      const sent = this.#steps.map((earlier) => earlier.step).filter((earlier) => earlier.kind === 'send');
      if (this.#pending.has(name) || this.#allowances.omits(step, blocked, sent)) return;
      // A client that is killed loses the output that it has not been sent.
      if (step.request.startsWith('CLIENT KILL'))
        await this.#take({ kind: 'await', connection: name.toLowerCase() }, at);
      this.#pending.set(name, step);
      this.#connections.send(name, `${step.request}; PING ${MARKER}`);
      await this.#complete(step);
      for (const other of blocked)
        if (step.topic === null || step.topic === other.topic) await this.#complete(other);
      if (step.topic === null) await this.#receiveAll(name);
    } else if (step.kind === 'await') await this.#receiveAll(name);
    else {
      await this.#take({ kind: 'await', connection: name }, at);
      await this.#connections.close(name);
      this.#pending.delete(name);
    }
    const transcript = this.#transcripts.get(name)!;
    this.#steps.push({
      step,
      at,
      frames:
        step.kind === 'send'
          ? transcript.findLastIndex(({ replyTo }) => replyTo !== null) + 1
          : transcript.length,
      isBlocked: this.#pending.has(name),
    });
    for (const request of this.#allowances.barriersAfter(step))
      await this.#take({ kind: 'send', connection: name.toUpperCase(), request, topic: null }, at);
    if (step.kind === 'send' && this.#allowances.arrivesLate(step, blocked))
      for (const connection of this.#transcripts.keys()) await this.#take({ kind: 'await', connection }, at);
  }

  async #openFor(step: Step): Promise<void> {
    const named = step.kind === 'send' ? (step.request.match(/(?<=#)\w/g) ?? []) : [];
    const names = new Set([step.connection, ...named].filter((name) => !this.#transcripts.has(name)));
    for (const name of names) this.#transcripts.set(name, []);
    await this.#connections.open(names, this.#conversation.resp3);
  }

  /** Waits until a request has all its replies, or is blocked. */
  #complete({ connection, request }: Send): Promise<void> {
    const isDone = (): boolean => !this.#pending.has(connection);
    if (!mayBlock(request)) return this.#connections.until(isDone);
    return this.#connections.poll(
      async () => (await this.#connections.get(connection).state()) === 'blocked' || isDone(),
    );
  }

  /** Redis has written all earlier output by the time it replies to another request. */
  async #receiveAll(name: string): Promise<void> {
    await this.#connections.get(name).state();
    await nextTurn();
    await nextTurn();
  }

  [Symbol.dispose](): void {
    this.#connections[Symbol.dispose]();
  }
}
