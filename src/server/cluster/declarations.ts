/**
 * The replicated settings and the users of a configuration file. They are the initial state of a new cluster:
 * its leader puts them into the first batch of the log, and a node that has any serves no data before that
 * batch. So they are applied exactly once, atomically, and before any client's request.
 *
 * From then on the log decides, because nothing tells an edited file from a stale one. A node only reports
 * where its file differs (`file-monitor.ts`), and `kvorum apply` resolves the differences.
 */
import { DEFAULT_USER, mergeSelectors, UserRules } from '../../store/acl/rules.ts';
import type { Catalogue } from '../../store/acl/catalogue.ts';
import type { Call } from '../../store/command.ts';
import { NOTIFY_SETTING, settings } from '../../store/replicated/settings.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { callOf } from '../../store/table.ts';
import { Users } from '../access/users.ts';
import type { Declared } from '../config/file.ts';
import { ConfigError } from '../config/values.ts';

/** A difference between the declarations and the cluster. */
export interface Difference {
  readonly kind: 'settings' | 'users';
  /** Contains no secret. */
  readonly text: string;
  /** What resolving it does, as an imperative. */
  readonly action: string;
  /**
   * `update` applies a line, `removal` discards what only the cluster has, and
   * `password` makes the node's password valid for the user `default`.
   */
  readonly change: 'update' | 'removal' | 'password';
  /** The command that resolves it. */
  readonly args: readonly string[];
}

const LOCKS_OUT = ', which locks out the clients that still use it';
/** How a user can differ, with the parts of the text and of the action. */
const OF_USERS = {
  missing: ['update', 'is only in the file', 'add'],
  changed: [
    'update',
    'has other rules or a new password in the file',
    'set the rules and any new password of',
  ],
  missingPassword: ['password', 'does not have the configured password', 'add the configured password to'],
  disabled: ['removal', 'is off in the cluster, but on in the file', 'enable'],
  restricted: ['removal', 'has restrictions that are only in the cluster', 'lift the restrictions of'],
  extraPassword: [
    'removal',
    'has a password that is only in the cluster',
    'remove the old password of',
    LOCKS_OUT,
  ],
  undeclared: ['removal', 'is only in the cluster', 'delete', LOCKS_OUT],
} as const;

type Store = Pick<StateMachine, 'setting' | 'shard' | 'bytes'>;

export class Declarations {
  /** The writes that create the declared state. They have hashes instead of passwords. */
  readonly calls: Call[] = [];
  readonly #settings: Declared['settings'];
  readonly #users = new Map<string, { readonly words: readonly string[]; readonly rules: UserRules }>();
  /** The user `default` if no line declares it. */
  readonly #initialDefault: UserRules;

  /** `password`: that of the node. Throws a {@link ConfigError} for the first invalid user. */
  constructor(declared: Declared, password: string | null, catalogue: Catalogue) {
    this.#settings = declared.settings;
    const users = new Users(password, catalogue);
    this.#initialDefault = users.default.rules;
    for (const [name, { location, rules: written }] of declared.users) {
      const args = users.prepare(['ACL', 'SETUSER', name, 'reset', ...written]);
      if (typeof args === 'string') throw new ConfigError(`${location}: ${withoutRule(args, written)}`);
      const rules = new UserRules();
      const words = args.slice(args.lastIndexOf('reset'));
      for (const rule of words) rules.add(rule);
      if (name === DEFAULT_USER && password !== null && rules.enabled && rules.nopass)
        throw new ConfigError(
          `${location}: the user default has nopass, so the node's password would protect nothing; remove the line, or replace nopass with a password`,
        );
      this.#users.set(name, { words, rules });
      this.calls.push(callOf(args));
    }
    for (const [name, { value }] of declared.settings)
      this.calls.push(callOf(['CONFIG', 'SET', name, value]));
  }

  /** Returns the differences in the order in which they must be resolved. */
  differences(store: Store, users: Users): Difference[] {
    return [...this.#settingDifferences(store), ...this.#userDifferences(users)];
  }

  *#settingDifferences(store: Store): Generator<Difference> {
    for (const [name, { initial }] of settings) {
      const declared = this.#settings.get(name)?.value;
      // Applications enable the events that they need when they start, and shards require their setting.
      const isSetByOthers =
        name === NOTIFY_SETTING || (name === 'cross-slot-requests' && store.shard.hasOthers);
      const [actual, value] = [store.setting(name), declared ?? initial];
      if (actual === value || (isSetByOthers && declared === undefined)) continue;
      const evicts = name === 'maxmemory' && value !== '0' && Number(value) < store.bytes;
      yield {
        kind: 'settings',
        text: `${name} is "${actual}" in the cluster, but ${declared === undefined ? 'not set' : `"${value}"`} in the file${evicts ? ', which is fewer bytes than the data has' : ''}`,
        action: `change ${name} from "${actual}" to "${value}"${evicts ? ', which is less than the data, so keys are evicted or writes rejected' : ''}`,
        change: declared === undefined || evicts ? 'removal' : 'update',
        args: ['CONFIG', 'SET', name, value],
      };
    }
  }

  *#userDifferences(users: Users): Generator<Difference> {
    for (const [name, { words, rules }] of this.#users) {
      const actual = users.get(name)?.rules;
      if (actual === undefined) {
        yield ofUser(name, 'missing', words);
        continue;
      }
      const extra = rules.nopass ? [] : [...actual.passwords.difference(rules.passwords)];
      const keepingPasswords = [...words, ...extra.map((hash) => `#${hash}`)];
      if (rules.enabled && !actual.enabled) yield ofUser(name, 'disabled', keepingPasswords);
      else if (!haveSameAccess(actual, rules) || !rules.passwords.isSubsetOf(actual.passwords))
        yield ofUser(name, 'changed', keepingPasswords);
      yield* extraPasswords(name, extra);
    }
    if (!this.#users.has(DEFAULT_USER)) yield* undeclaredDefault(users.default.rules, this.#initialDefault);
    for (const { name } of users.all())
      if (name !== DEFAULT_USER && !this.#users.has(name))
        yield { ...ofUser(name, 'undeclared', []), args: ['ACL', 'DELUSER', name] };
  }
}

function* undeclaredDefault(actual: UserRules, initial: UserRules): Generator<Difference> {
  for (const hash of initial.passwords.difference(actual.passwords))
    yield ofUser(DEFAULT_USER, 'missingPassword', [`#${hash}`]);
  yield* extraPasswords(DEFAULT_USER, [...actual.passwords.difference(initial.passwords)]);
  const unrestricted = ['reset', 'on', 'allkeys', 'allchannels', 'allcommands'];
  if (!actual.enabled || permissionsOf(actual) !== permissionsOf(initial))
    yield ofUser(DEFAULT_USER, 'restricted', [
      ...unrestricted,
      ...Array.from(initial.passwords, (hash) => `#${hash}`),
    ]);
}

function extraPasswords(name: string, hashes: readonly string[]): Difference[] {
  const rules = hashes.map((hash) => `!${hash}`);
  return rules.length === 0 ? [] : [ofUser(name, 'extraPassword', rules)];
}

function ofUser(name: string, kind: keyof typeof OF_USERS, rules: readonly string[]): Difference {
  const [change, predicate, verb, consequence = ''] = OF_USERS[kind];
  const user = `the user ${Buffer.from(name, 'latin1').toString()}`;
  const args = ['ACL', 'SETUSER', name, ...rules];
  return {
    kind: 'users',
    text: `${user} ${predicate}`,
    action: `${verb} ${user}${consequence}`,
    change,
    args,
  };
}

/** Returns a text that changes whenever a user does. */
export function fingerprintOf(users: Users): string {
  return JSON.stringify(
    users.all().map(({ name, rules }) => [name, rules.flags(), [...rules.passwords], permissionsOf(rules)]),
  );
}

/** Compares everything but the passwords. */
function haveSameAccess(one: UserRules, other: UserRules): boolean {
  return one.flags().join() === other.flags().join() && permissionsOf(one) === permissionsOf(other);
}

function permissionsOf({ selectors }: UserRules): string {
  return JSON.stringify(selectors.map((each) => each.rules()));
}

/** Rewords an error of ACL SETUSER. A wrong rule may be a password, so only its position is shown. */
function withoutRule(error: string, rules: readonly string[]): string {
  const merged = mergeSelectors(rules);
  if (typeof merged === 'string') return 'a selector of the user lacks its closing parenthesis';
  const [, rule, problem] = /modifier '(.*)': (.*)$/s.exec(error) ?? [];
  if (rule === undefined) return error.replace(/^\w+ /, '');
  return `rule ${merged.indexOf(rule) + 1} of the user is not valid: ${problem}`;
}
