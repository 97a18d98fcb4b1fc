/**
 * The differences that conversations may show. Each is a row of the table in docs/reference/consistency.md,
 * which a test checks.
 */
import type { Layout, Send } from './conversation.ts';
import type { Frame } from './record.ts';

interface Intended {
  /** The first cell of the row. */
  readonly where: string;
  /** Whether a request is left out. `blocked`: the requests that are blocked at that point. */
  readonly omits?: (send: Send, layout: Layout, blocked: readonly Send[]) => boolean;
  /** Whether all connections await what a request causes before the conversation continues. */
  readonly arrivesLate?: (send: Send, layout: Layout, blocked: readonly Send[]) => boolean;
  /** Removes the part of a reply that may differ. */
  readonly mask?: (reply: string, send: Send, layout: Layout) => string;
}

export const INTENDED: readonly Intended[] = [
  {
    where: 'a blocked `XREAD`',
    arrivesLate: ({ request }, _layout, blocked) =>
      request.startsWith('XADD ') && blocked.some((other) => other.request.startsWith('XREAD ')),
  },
  {
    where: '`CLIENT TRACKING` with several shards',
    omits: ({ request }, { isSharded }) => isSharded && request.includes('CLIENT TRACKING '),
  },
];

/** The intended differences for one conversation. */
export class Allowances {
  readonly #rules: readonly Intended[];
  readonly #layout: Layout;

  constructor(rules: readonly Intended[], layout: Layout) {
    this.#rules = rules;
    this.#layout = layout;
  }

  omits(send: Send, blocked: readonly Send[]): boolean {
    return this.#rules.some((rule) => rule.omits?.(send, this.#layout, blocked));
  }

  arrivesLate(send: Send, blocked: readonly Send[]): boolean {
    return this.#rules.some((rule) => rule.arrivesLate?.(send, this.#layout, blocked));
  }

  matches({ text, replyTo }: Frame, actual: string): boolean {
    if (text === actual) return true;
    if (replyTo === null) return false;
    // Redis is no reference for a command that it lacks.
    if (/^-ERR unknown (?:sub)?command/.test(text)) return true;
    const view = (reply: string): string =>
      this.#rules.reduce(
        (rest, rule) => rule.mask?.(rest, replyTo, this.#layout) ?? rest,
        replyTo.view?.(reply) ?? reply,
      );
    return view(text) === view(actual);
  }
}
