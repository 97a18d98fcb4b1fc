/** Calls of functions in another process, over the IPC channel of a child process. */
import type { ChildProcess } from 'node:child_process';
import { nextTurn } from '../time/real-clock.ts';

/** The functions that a process offers. Their arguments and results are sent as JSON. */
type Functions<T> = Record<keyof T, (...args: never[]) => unknown>;

type Call = { readonly id: number; readonly name: string; readonly args: never[] };
type Reply = { readonly id?: number; readonly result?: unknown; readonly error?: string };

/** Answers the calls of the parent process. */
export function answerCalls<T extends Functions<T>>(functions: T): void {
  const answer = async ({ id, name, args }: Call): Promise<void> => {
    try {
      sendToParent({ id, result: await functions[name as keyof T](...args) });
    } catch (error) {
      sendToParent({ id, error: (error as Error).message });
    }
  };
  process.on('message', (call: Call) => void answer(call));
}

/**
 * A message can overtake what its sender has written to sockets before. Resolves when this process has read
 * such input, and has sent the output that it caused.
 */
export async function afterPendingInput(): Promise<void> {
  await nextTurn();
  await nextTurn();
}

/** Drops the message if the parent has exited. */
export function sendToParent(message: object): void {
  process.send?.(message, () => {});
}

/** Calls the functions of a child process. It keeps this process alive only during a call. */
export class Caller<T extends Functions<T>> {
  readonly #child: ChildProcess;
  readonly #pending = new Map<number, (reply: Reply) => void>();
  #lastId = 0;
  #failure: string | null = null;

  constructor(child: ChildProcess) {
    this.#child = child;
    child.on('message', (reply: Reply) => this.#pending.get(reply.id ?? 0)?.(reply));
  }

  async call<Name extends keyof T>(
    name: Name,
    ...args: Parameters<T[Name]>
  ): Promise<Awaited<ReturnType<T[Name]>>> {
    if (this.#failure !== null) throw new Error(this.#failure);
    const id = ++this.#lastId;
    const { result, error } = await new Promise<Reply>((resolve) => {
      this.#pending.set(id, resolve);
      this.#child.ref();
      // If the child has exited, its owner calls `fail`.
      this.#child.send({ id, name, args }, () => {});
    });
    this.#pending.delete(id);
    if (this.#pending.size === 0) this.#child.unref();
    if (error !== undefined) throw new Error(error);
    return result as Awaited<ReturnType<T[Name]>>;
  }

  /** Rejects the pending calls, and all later ones. */
  fail(error: string): void {
    this.#failure ??= error;
    this.rejectPending(this.#failure);
  }

  rejectPending(error: string): void {
    for (const settle of this.#pending.values()) settle({ error });
  }
}
