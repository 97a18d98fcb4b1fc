/**
 * The sequence numbers of a connection's writes in an exactly-once session: see `exactly-once.ts` in the
 * store.
 */
import { consumesSequence } from '../../store/command.ts';
import type { Once } from '../../store/replicated/exactly-once.ts';
import type { Command } from '../commands/context.ts';
import { mayWrite } from '../commands/table.ts';
import type { Transaction } from './transaction.ts';

export class WriteNumbers {
  /** The session that the writes belong to, and the sequence number of the next write. */
  #session: { readonly id: number; next: number } | null = null;

  get inSession(): boolean {
    return this.#session !== null;
  }

  resume(id: number, next: number): void {
    this.#session = { id, next };
  }

  end(): void {
    this.#session = null;
  }

  /** Returns the idempotency identifier of the next write, made by `user`; `null` without a session. */
  next(user: string): Once | null {
    const session = this.#session;
    if (session === null) return null;
    return { kind: 'session', session: session.id, sequence: session.next++, user };
  }

  /**
   * Called when a request was rejected before submission. A rejected write still consumes its sequence
   * number, because the client counts the writes it sends regardless of the replies. The session then has a
   * gap at this number, and later writes are rejected until the client resumes from it.
   */
  rejected(command: Command, transaction: Transaction): void {
    if (this.#session === null) return;
    if (!transaction.open) {
      if (consumesSequence(command)) this.#session.next++;
    } else if (mayWrite(command)) transaction.recordWrite();
  }
}
