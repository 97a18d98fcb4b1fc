/**
 * Checks every reply as soon as a client receives it. Every write carries a unique token, and each key family
 * is used in a way that reveals the order of its writes. Real-time order alone therefore decides whether a
 * reply is allowed, and each check is very cheap.
 *
 * - **lists** (`l…`): APPEND of a token. The reply reveals the token's position. Every read must return a
 *   prefix of the same list, at least as long as any that a client saw before the read started.
 * - **pairs** (`p…`): two lists that are only appended to together, in one transaction. They must never
 *   differ.
 * - **counters** (`c…`): INCRBY 1, or WATCH, GET, MULTI SET EXEC. No value is returned twice, or after a
 *   higher one was seen.
 * - **registers** (`r…`): SET of a token. No read returns a value that was overwritten before the read
 *   started.
 * - **fleeting** (`f…`), the expiring keys: SET with a TTL, DEL, PEXPIRE. Once a read has shown that a value
 *   is gone, it never reappears, regardless of the machines' clocks.
 *
 * Time is virtual and the simulator handles replies in order, so "before the read started" covers everything
 * that is known when the request is sent.
 */
import type { Reply } from '../../../src/store/testing/harness.ts';
import { check } from '../failure.ts';

/** Length of a token, in characters. */
export const TOKEN_LENGTH = 8;

type Fate = 'open' | 'done' | 'rejected';

interface Token {
  readonly text: string;
  fate: Fate;
  seen: boolean;
  /** When the write of the token was sent and acknowledged. */
  invoked: number;
  returned: number;
  /** For expiring keys: a read sent after this time must not see the token. */
  goneAt: number;
}

interface List {
  /** The longest known prefix, token by token. Holes are positions whose token is not known yet. */
  readonly known: string[];
  /** Known minimum length of the list, in tokens. */
  length: number;
}

export class Oracle {
  readonly #tokens = new Map<string, Token>();
  readonly #lists = new Map<string, List>();
  readonly #counters = new Map<string, { floor: number; readonly given: Set<number> }>();
  /** By register: the latest time at which an acknowledged write was sent. */
  readonly #overwritten = new Map<string, number>();
  /** Tokens that are acknowledged and not known to be gone. */
  readonly #fleeting = new Map<string, Token[]>();
  #tokenCount = 0;

  /** Returns a new, unique token. `now` is the time at which its write is sent. */
  token(now = 0): string {
    this.#tokenCount += 1;
    const text = `${this.#tokenCount.toString(36).padStart(TOKEN_LENGTH - 1, '0')}.`;
    this.#tokens.set(text, {
      text,
      fate: 'open',
      seen: false,
      invoked: now,
      returned: Infinity,
      goneAt: Infinity,
    });
    return text;
  }

  /** Records that the node rejected the write with this token, so it was not applied and never will be. */
  rejected(token: string): void {
    const found = this.#token(token, 'a rejected write');
    check(!found.seen, 'UN', () => `${token} was rejected but has been read`);
    found.fate = 'rejected';
  }

  // --- Lists -----------------------------------------------------------------------------------------------

  /** Returns the number of tokens that a request sent now must see in the list. */
  listFloor(key: string): number {
    return this.#list(key).length;
  }

  appended(key: string, token: string, reply: Reply, floor: number): void {
    check(typeof reply === 'number', 'LZ', () => `APPEND ${key} returned ${show(reply)}`);
    const place = reply / TOKEN_LENGTH - 1;
    check(
      Number.isInteger(place) && place >= floor,
      'DU',
      () => `APPEND ${key} wrote at position ${place}, but the list had ${floor} tokens before it was sent`,
    );
    this.#token(token, key).fate = 'done';
    this.#place(key, place, token);
    this.#list(key).length = Math.max(this.#list(key).length, place + 1);
  }

  listRead(key: string, reply: Reply, floor: number): void {
    const value = this.#text(key, reply);
    const length = value.length / TOKEN_LENGTH;
    check(
      Number.isInteger(length) && length >= floor,
      'LZ',
      () => `GET ${key} returned ${length} tokens, but ${floor} were seen before it was sent`,
    );
    for (let place = 0; place < length; place += 1) {
      this.#place(key, place, value.slice(place * TOKEN_LENGTH, (place + 1) * TOKEN_LENGTH));
    }
    this.#list(key).length = Math.max(this.#list(key).length, length);
  }

  /** Checks the two lists of a pair, or the replies of a write to both. */
  pairRead(key: string, one: Reply, two: Reply): void {
    check(one === two, 'LZ', () => `the lists of ${key} differ: ${show(one)} and ${show(two)}`);
  }

  #place(key: string, place: number, token: string): void {
    const { known } = this.#list(key);
    const other = known[place];
    if (other === token) return;
    check(
      other === undefined,
      'LZ',
      () => `position ${place} of ${key} holds ${token}, but earlier held ${other}`,
    );
    const found = this.#token(token, key);
    check(found.fate !== 'rejected', 'UN', () => `${token} was rejected but is in ${key} at ${place}`);
    const elsewhere = known.indexOf(token);
    check(elsewhere < 0, 'EO', () => `${token} is in ${key} at ${elsewhere} and at ${place}`);
    known[place] = token;
    found.seen = true;
  }

  #list(key: string): List {
    let list = this.#lists.get(key);
    if (list === undefined) {
      list = { known: [], length: 0 };
      this.#lists.set(key, list);
    }
    return list;
  }

  // --- Counters --------------------------------------------------------------------------------------------

  counterFloor(key: string): number {
    return this.#counter(key).floor;
  }

  /** Checks the counter value that a write produced. */
  counted(key: string, reply: Reply, floor: number): void {
    check(
      typeof reply === 'number' && reply > floor,
      'DU',
      () => `${key} became ${show(reply)}, but it was seen as ${floor} before`,
    );
    const counter = this.#counter(key);
    check(!counter.given.has(reply), 'EO', () => `two writes set ${key} to ${reply}`);
    counter.given.add(reply);
    counter.floor = Math.max(counter.floor, reply);
  }

  counterRead(key: string, reply: Reply, floor: number): void {
    const value = Number(this.#text(key, reply) || '0');
    check(value >= floor, 'LZ', () => `GET ${key} returned ${value}, but it was seen as ${floor} before`);
    this.#counter(key).floor = Math.max(this.#counter(key).floor, value);
  }

  #counter(key: string): { floor: number; readonly given: Set<number> } {
    let counter = this.#counters.get(key);
    if (counter === undefined) {
      counter = { floor: 0, given: new Set() };
      this.#counters.set(key, counter);
    }
    return counter;
  }

  // --- Registers -------------------------------------------------------------------------------------------

  registerSet(key: string, token: string, now: number): void {
    const found = this.#token(token, key);
    found.fate = 'done';
    found.returned = now;
    this.#overwritten.set(key, Math.max(this.#overwritten.get(key) ?? -1, found.invoked));
  }

  /**
   * Returns a time. A read that is sent now must not return a write that was acknowledged before that time.
   */
  registerFloor(key: string): number {
    return this.#overwritten.get(key) ?? -1;
  }

  registerRead(key: string, reply: Reply, floor: number): void {
    if (reply === null) {
      check(floor < 0, 'DU', () => `GET ${key} returned null, but a write was acknowledged before`);
      return;
    }
    const token = this.#seen(key, reply);
    check(
      token.returned >= floor,
      'LZ',
      () =>
        `GET ${key} returned ${token.text}, which was overwritten by a write sent at ${floor} and acknowledged before`,
    );
  }

  // --- Expiring keys ---------------------------------------------------------------------------------------

  fleetingSet(key: string, token: string, now: number): void {
    const found = this.#token(token, key);
    found.fate = 'done';
    found.returned = now;
    const tokens = this.#fleeting.get(key) ?? [];
    tokens.push(found);
    this.#fleeting.set(key, tokens);
  }

  /** Checks a read of an expiring key. Returns the number of writes that it shows to be permanently gone. */
  fleetingRead(key: string, reply: Reply, invoked: number, now: number): number {
    if (reply !== null) {
      const token = this.#seen(key, reply);
      check(
        invoked <= token.goneAt,
        'LZ',
        () => `GET ${key} returned ${token.text}, which an earlier read had shown to be gone`,
      );
    }
    let gone = 0;
    const tokens = (this.#fleeting.get(key) ?? []).filter((token) => {
      if (token.text === reply || token.returned >= invoked) return true;
      token.goneAt = now;
      gone += 1;
      return false;
    });
    this.#fleeting.set(key, tokens);
    return gone;
  }

  // --- Tokens ----------------------------------------------------------------------------------------------

  #seen(key: string, reply: Reply): Token {
    const token = this.#token(this.#text(key, reply), key);
    check(token.fate !== 'rejected', 'UN', () => `${token.text} was rejected but is in ${key}`);
    token.seen = true;
    return token;
  }

  #text(key: string, reply: Reply): string {
    if (reply === null) return '';
    check(typeof reply === 'string', 'LZ', () => `a read of ${key} returned ${show(reply)}`);
    return reply;
  }

  #token(text: string, where: string): Token {
    const token = this.#tokens.get(text);
    check(token !== undefined, 'LZ', () => `${where} holds ${JSON.stringify(text)}, which no client wrote`);
    return token;
  }
}

function show(reply: Reply): string {
  return reply instanceof Error ? reply.message : (JSON.stringify(reply) ?? 'nothing');
}
