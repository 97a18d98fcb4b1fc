/** Notes what the selected time has, in order to explain a selector that matches nothing. */
import type { Selection } from './selection.ts';
import type { Write } from './write.ts';

/** Names of each kind that are kept as examples. */
const EXAMPLES_MAX = 20;

export type NameSelector = 'users' | 'clients' | 'commands';

export class SelectorMatches {
  /** For the selectors that are in use: the selected names that occur, and some others. */
  readonly names: Record<NameSelector, Set<string>> = {
    users: new Set(),
    clients: new Set(),
    commands: new Set(),
  };
  /** The time of the last change that only its unknown author keeps from being selected; null for none. */
  unknownUntil: number | null = null;
  readonly #selection: Selection;

  constructor(selection: Selection) {
    this.#selection = selection;
  }

  /** Call for each request in the selected time. */
  add({ author, command, inside }: Write): void {
    if (author === 'node') return;
    if (author !== 'unknown') {
      this.#addName('users', author.user);
      this.#addName('clients', author.client);
    }
    this.#addName('commands', command);
    for (const name of inside) this.#addName('commands', name);
  }

  addUnknown({ time }: Write): void {
    this.unknownUntil = Math.max(this.unknownUntil ?? 0, time);
  }

  #addName(selector: NameSelector, name: string): void {
    const selected = this.#selection[selector];
    if (selected.length === 0 || name === '') return;
    if (this.names[selector].size < EXAMPLES_MAX || selected.includes(name)) this.names[selector].add(name);
  }
}
