/** What the REPL runs its commands on: a server, a file or a directory. */
import type { Described } from '../../server/commands/hints.ts';
import type { Reply } from '../../resp-client/reply.ts';

/** Prompts for a secret on the terminal, without echo. Resolves to null if there is no terminal. */
export type AskSecret = (prompt: string) => Promise<string | null>;

/** Outcome of a line. */
export type Outcome =
  | { readonly kind: 'reply'; readonly reply: Reply }
  /**
   * Messages follow until the user interrupts them, or until the connection ends; in that case `until`
   * resolves to the reason.
   */
  | { readonly kind: 'listening'; readonly reply: Reply; readonly until: Promise<string | null> }
  /** A message from the target itself, instead of a reply. */
  | { readonly kind: 'said'; readonly text: string }
  /** The session has ended, with a last message. */
  | { readonly kind: 'ended'; readonly text: string | null };

/** Receives what a target reports besides replies: push messages and notices. */
export interface Listener {
  onPush(reply: Reply): void;
  onNotice(text: string): void;
  /** Redirects, which only interactive sessions show. */
  onRedirect(text: string): void;
}

export interface ReplTarget {
  /** Prompt of an interactive session. */
  readonly prompt: string;
  /** Formats a reply for a terminal. */
  readonly show: (reply: Reply) => string;
  /** Whether a blank line follows each reply in an interactive session. */
  readonly spaced: boolean;
  /** The target's own commands, for help and completion. */
  readonly extraWords: readonly Described[];
  start(listener: Listener, ask: AskSecret): Promise<void>;
  /** `words` are byte strings, at least one. Rejects with a CommandError when there is no reply. */
  run(words: readonly string[]): Promise<Outcome>;
  /** Interrupts a blocking command, or a stream of messages. */
  interrupt(): void;
  /**
   * Ends the session without an EXIT command: at the end of the input, or on Ctrl-C. Resolves to the last
   * message.
   */
  end(): Promise<string | null>;
  close(): void;
}
