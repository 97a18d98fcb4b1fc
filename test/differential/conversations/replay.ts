/**
 * Runs a recorded conversation on kvorum, and compares each frame with Redis's as it arrives.
 *
 * A request waits only for the earlier requests whose order could show in some transcript. It does not wait
 * for their pushes or for the clients that they unblock, because those are the races under test.
 */
import { Connections, HangError, pushKind, type Target } from './connections.ts';
import { type Conversation, mayBlock, type Step, type Topic } from './conversation.ts';
import type { Allowances } from './intended.ts';
import type { Frame, RecordedStep, Recording } from './record.ts';

export interface Difference {
  /** The index of the last step that was started. */
  readonly at: number;
  /** The steps that were started, including those that the recording has added. */
  readonly steps: readonly Step[];
  readonly connection: string;
  /** The connection's transcript before the difference. */
  readonly common: readonly string[];
  readonly expected: Frame | null;
  readonly actual: string;
}

/** Returns a title that differences with the same cause are likely to share. */
export function symptomOf({ expected, actual }: Difference): string {
  const kindOf = (frame: string): string => pushKind(frame) ?? /^-\w+|^\(.*/.exec(frame)?.[0] ?? 'a reply';
  const request = expected?.replyTo ?? null;
  if (pushKind(actual) !== null) return `unexpected ${kindOf(actual)}`;
  if (request === null)
    return expected === null ? `${kindOf(actual)} after the end` : `missing ${kindOf(expected.text)}`;
  const subject = request.topic ?? /^[A-Z.]+(?: [A-Z-]+\b)?/.exec(request.request)?.[0];
  return `${subject}: ${kindOf(actual)} differs${mayBlock(request.request) ? ' for a blocking command' : ''}`;
}

export async function replay(
  conversation: Conversation,
  recording: Recording,
  target: Target,
  allowances: Allowances,
  timeoutMs: number,
): Promise<Difference | null> {
  using player = new Player(recording, target, allowances, timeoutMs);
  return await player.run(conversation);
}

class Player implements Disposable {
  readonly #recording: Recording;
  readonly #allowances: Allowances;
  readonly #timeoutMs: number;
  readonly #connections: Connections;
  readonly #received = new Map<string, string[]>();
  /** The topics that each connection has used. */
  readonly #topics = new Map<string, Set<Topic | null>>();
  /** The requests that may not have taken effect yet. */
  readonly #inFlight = new Set<RecordedStep>();
  #started = 0;
  #difference: Difference | null = null;

  constructor(recording: Recording, target: Target, allowances: Allowances, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#recording = recording;
    this.#allowances = allowances;
    this.#connections = new Connections(target, (name, frame) => this.#compare(name, frame));
    for (const name of recording.transcripts.keys()) {
      this.#received.set(name, []);
      this.#topics.set(name, new Set());
    }
  }

  async run({ resp3 }: Conversation): Promise<Difference | null> {
    const { steps, transcripts } = this.#recording;
    await this.#connections.open(transcripts.keys(), resp3);
    for (const recorded of steps) {
      const { step } = recorded;
      if (step.kind === 'send') this.#topics.get(step.connection)!.add(step.topic);
      for (const earlier of this.#inFlight) {
        if (!this.#mustFollow(step, earlier.step)) continue;
        await this.#await(earlier.step.connection, earlier.frames, earlier.isBlocked);
        this.#inFlight.delete(earlier);
      }
      if (this.#difference !== null) break;
      this.#started++;
      if (step.kind === 'send') {
        this.#connections.send(step.connection, step.request);
        this.#inFlight.add(recorded);
      } else if (step.kind === 'await') await this.#await(step.connection, recorded.frames, false);
      else await this.#connections.close(step.connection);
    }
    for (const [name, { length }] of transcripts) await this.#await(name, length, false);
    return this.#difference;
  }

  #mustFollow(step: Step, earlier: Step): boolean {
    if (step.kind === 'await') return step.connection === earlier.connection;
    if (step.kind !== 'send' || earlier.kind !== 'send' || step.topic === null || earlier.topic === null)
      return true;
    if (step.connection === earlier.connection) return false;
    return [...this.#topics.values()].some((used) => used.has(step.topic) && used.has(earlier.topic));
  }

  async #await(name: string, frames: number, isBlocked: boolean): Promise<void> {
    const received = this.#received.get(name)!;
    try {
      await this.#connections.until(
        () => this.#difference !== null || received.length >= frames,
        this.#timeoutMs,
      );
      if (isBlocked)
        await this.#connections.poll(
          async () => this.#difference !== null || (await this.#connections.get(name).state()) === 'blocked',
          this.#timeoutMs,
        );
    } catch (error) {
      if (!(error instanceof HangError)) throw error;
      this.#fail(name, received.length < frames ? '(nothing)' : '(not blocked)');
    }
  }

  #compare(name: string, actual: string): void {
    const expected = this.#next(name);
    if (expected !== null && this.#allowances.matches(expected, actual))
      this.#received.get(name)!.push(actual);
    else this.#fail(name, actual);
  }

  #next(name: string): Frame | null {
    return this.#recording.transcripts.get(name)![this.#received.get(name)!.length] ?? null;
  }

  #fail(connection: string, actual: string): void {
    const started = this.#recording.steps.slice(0, this.#started);
    this.#difference ??= {
      at: started.at(-1)?.at ?? 0,
      steps: started.map(({ step }) => step),
      connection,
      common: [...this.#received.get(connection)!],
      expected: this.#next(connection),
      actual,
    };
  }

  [Symbol.dispose](): void {
    this.#connections[Symbol.dispose]();
  }
}
