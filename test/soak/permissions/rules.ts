/**
 * Defines exactly which ACL rules are in force. Changes are made one at a time. The rules of change k are in
 * force from when that change is sent until the next change is acknowledged. So at any time the rules of the
 * last acknowledged change are in force, and so are those of a change in flight.
 *
 * A request that returned data or performed a write was legitimate if two conditions hold. First, some rules
 * in force between the request and its reply allow it. Second, some rules in force during the client's login
 * admitted the client, and the user was not deleted between the login and the request.
 */

/** The credentials and permissions of a user. */
export interface Account {
  /** `null`: no password is needed. */
  readonly password: string | null;
  readonly enabled: boolean;
  /** Allowed keys and channels begin with one of these prefixes. */
  readonly prefixes: readonly string[];
  readonly commands: readonly ('get' | 'set')[];
}

/** Users by name. A missing user does not exist. */
export type Rules = ReadonlyMap<string, Account>;

export interface Span {
  readonly from: number;
  readonly to: number;
}

export interface Credentials {
  readonly user: string;
  /** `null`: the client does not log in and is `default`. */
  readonly password: string | null;
}

/** A successful action: a command on one key, or a message received from a channel. */
export interface Action {
  readonly command: 'get' | 'set' | 'hear';
  readonly name: string;
}

interface State {
  readonly rules: Rules;
  /** When the change to these rules was sent. */
  readonly from: number;
  /** When the next change was acknowledged. */
  to: number;
}

export class History {
  readonly #states: State[];

  constructor(first: Rules) {
    this.#states = [{ rules: first, from: -Infinity, to: Infinity }];
  }

  get now(): Rules {
    return this.#states.at(-1)!.rules;
  }

  /** Records that a change is sent. The returned function records the acknowledgement. */
  change(rules: Rules): () => void {
    const last = this.#states.at(-1)!;
    this.#states.push({ rules, from: performance.now(), to: Infinity });
    return () => {
      last.to = performance.now();
    };
  }

  /** Whether the rules allowed a request that succeeded. */
  allows(deed: Action, who: Credentials, login: Span, request: Span): boolean {
    if (this.#allows(deed, who, login, request)) return true;
    // A client without a login may have been admitted as `default` only at the time of its request.
    return who.password === null && this.#allows(deed, who, request, request);
  }

  #allows(deed: Action, who: Credentials, login: Span, request: Span): boolean {
    return this.#states.some((state, at) => {
      if (!meets(state, login) || !admits(state.rules, who)) return false;
      for (const later of this.#states.slice(at)) {
        if (!later.rules.has(who.user)) return false;
        if (meets(later, request) && permits(later.rules, who.user, deed)) return true;
      }
      return false;
    });
  }
}

function meets(state: State, { from, to }: Span): boolean {
  return state.from <= to && state.to >= from;
}

export function admits(rules: Rules, { user, password }: Credentials): boolean {
  const account = rules.get(user);
  if (account === undefined || !account.enabled) return false;
  return account.password === null || account.password === password;
}

export function permits(rules: Rules, user: string, { command, name }: Action): boolean {
  const account = rules.get(user);
  if (account === undefined) return false;
  const mayRun = command === 'hear' || account.commands.includes(command);
  return mayRun && account.prefixes.some((prefix) => name.startsWith(prefix));
}

/** Returns an idempotent command that gives an account exactly these permissions, whatever it had before. */
export function commandFor(user: string, account: Account | undefined): string[] {
  if (account === undefined) return ['ACL', 'DELUSER', user];
  const { password, enabled, prefixes, commands } = account;
  return [
    'ACL',
    'SETUSER',
    user,
    'reset',
    enabled ? 'on' : 'off',
    password === null ? 'nopass' : `>${password}`,
    ...prefixes.flatMap((prefix) => [`~${prefix}*`, `&${prefix}*`]),
    '+@all',
    ...(['get', 'set'] as const).filter((command) => !commands.includes(command)).map((name) => `-${name}`),
  ];
}
