/** Target of the commands: a server or a file. */
import type { Described } from '../../server/commands/hints.ts';
import type { Reply } from './reply.ts';

/** Asks the person at the terminal for a secret, without showing it. Resolves to null if there is nobody. */
export type AskSecret = (question: string) => Promise<string | null>;

/** Outcome of a line. */
export type Outcome =
  | { readonly kind: 'reply'; readonly reply: Reply }
  /**
   * Messages follow until the person interrupts them, or until the connection ends: then `until` gives the
   * reason.
   */
  | { readonly kind: 'listening'; readonly reply: Reply; readonly until: Promise<string | null> }
  /** A message of the target itself, in place of a reply. */
  | { readonly kind: 'said'; readonly text: string }
  /** The session has ended, with a last message. */
  | { readonly kind: 'ended'; readonly text: string | null };

/** Receives what a target reports besides replies: messages, and notes on what it does. */
export interface Listener {
  onPush(reply: Reply): void;
  onNotice(text: string): void;
  /** Redirects, which only people want to know of. */
  onRedirect(text: string): void;
}

export interface Target {
  /** Prompt of an interactive session. */
  readonly prompt: string;
  /** Formats a reply for people. */
  readonly show: (reply: Reply) => string;
  /** Whether a blank line follows each reply in an interactive session. */
  readonly spaced: boolean;
  /** The target's own commands, for help and completion. */
  readonly extraWords: readonly Described[];
  start(listener: Listener, ask: AskSecret): Promise<void>;
  /** `words` are byte strings, at least one. Rejects with a CommandError when there is no reply. */
  run(words: readonly string[]): Promise<Outcome>;
  /** Ends a command that waits, or a stream of messages. */
  interrupt(): void;
  /**
   * Ends the session without a command for that: at the end of the input, or by Ctrl-C. Resolves to the last
   * message.
   */
  end(): Promise<string | null>;
  close(): void;
}
