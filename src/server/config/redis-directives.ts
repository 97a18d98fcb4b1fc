/**
 * What the directives of Redis and Valkey mean to a node. A directive is ignored only if that neither weakens
 * durability or access control, nor keeps clients from connecting.
 *
 * Redis and Valkey add directives with every release, and nearly all of them tune something that kvorum does
 * not have. So an unknown name is judged by its words: see {@link mayMatter}.
 */
import { matchesGlob } from '../../store/base/glob.ts';
import { settings } from '../../store/replicated/settings.ts';
import { aliases, inertSettings, rejectedSettings } from '../../store/replicated/tuning.ts';
import { isLoopback } from '../addresses.ts';
import { mostSimilar } from './similar-name.ts';
import { InvalidValue } from './values.ts';

/** Redis's names for the settings of a node, with their flags. */
export const RENAMED: ReadonlyMap<string, string> = new Map([
  ['bind', 'host'],
  ['dir', 'data-dir'],
  ['loglevel', 'log-level'],
  ['maxclients', 'max-clients'],
  ['requirepass', 'password'],
  ['tls-ca-cert-file', 'tls-ca'],
  ['tls-cert-file', 'tls-cert'],
  ['tls-key-file', 'tls-key'],
]);

export const REDIS_LOG_LEVELS: ReadonlyMap<string, string> = new Map([
  ['verbose', 'info'],
  ['notice', 'info'],
  ['warning', 'warn'],
  ['nothing', 'silent'],
]);

interface Unsupported {
  /** Patterns, separated by white space. */
  readonly names: string;
  /** The values, besides the empty one, that ask for nothing that kvorum lacks. */
  readonly harmless?: RegExp;
  readonly remedy: string;
}

export const NO_CLIENT_CERTIFICATES =
  'kvorum does not require certificates of clients; protect every user with a password or with tls-cert-users, and write "tls-auth-clients optional"';

const UNSUPPORTED: readonly Unsupported[] = [
  {
    names: 'rename-command',
    remedy: 'commands keep their names; deny the command to each user instead, with a rule such as -flushall',
  },
  {
    names: 'replicaof',
    harmless: /^no one$/,
    remedy: 'to add a node to a cluster, use join; to follow a Redis, use kvorum import --follow',
  },
  { names: 'sentinel', remedy: 'every node can serve Sentinel clients; use sentinel-port and sentinel-name' },
  {
    names: 'loadmodule',
    remedy: 'modules run only in Redis, but JSON and Bloom filters are built in; remove it',
  },
  {
    names: 'unixsocket',
    remedy: 'a node listens only on TCP; remove it, and connect the clients to the port',
  },
  {
    names: 'min-replicas-to-write',
    harmless: /^0$/,
    remedy: 'every write waits for a majority; remove it, and run 3 nodes for one replica, or 5 for two',
  },
  {
    names: `cluster-announce-ip cluster-announce-hostname cluster-announce-port cluster-announce-tls-port
      cluster-announce-client-* replica-announce-*`,
    harmless: /^0$/,
    remedy: 'specify the address for clients with announce <host:port>',
  },
  {
    names: 'acl-pubsub-default',
    harmless: /^resetchannels$/,
    remedy: 'a new user has no channels; remove it, and give the rule &* to the users that need all channels',
  },
  {
    names: 'aof-*crypt* rdb-*crypt*',
    harmless: /^no$/,
    remedy: 'a node does not encrypt its files; remove it, and put data-dir on an encrypted volume',
  },
  {
    names: 'lua-enable-insecure-api',
    harmless: /^no$/,
    remedy: 'scripts never get those functions; remove it',
  },
  { names: 'mptcp repl-mptcp', harmless: /^no$/, remedy: 'a node uses plain TCP; remove it' },
  { names: 'tls-auth-clients', harmless: /^(?:no|optional)$/, remedy: NO_CLIENT_CERTIFICATES },
  { names: 'tls-auth-clients-user', harmless: /^off$/, remedy: 'use tls-cert-users' },
  { names: 'tls-ca-cert-dir', remedy: 'put the CAs into one file, and name it with tls-ca' },
  { names: 'tls-key-file-pass', remedy: 'remove it, and decrypt the key with openssl pkey' },
  { names: 'tls-client-*', remedy: 'a node presents tls-cert to the other nodes too; remove it' },
  {
    names: 'tls-protocols tls-ciphers tls-ciphersuites',
    harmless: /tlsv1\.2(?: |$)/,
    remedy: "a node accepts TLS 1.2 and 1.3 with Node's ciphers; remove it",
  },
];

/** Parts of the names of directives that protect access or data, or tell clients where to connect. */
const WEIGHTY_NAME = new RegExp(
  `auth pass secret token cred cert tls ssl crypt cipher -key$ key-?file acl user role permi secur protect allow
  deny forbid block restrict trust ldap audit redact disable-com rename module require
  bind listen announce socket (?:^|-)port host peer
  fsync append persist durab quorum min-replica backup snapshot preload ^data dir(?:ectory|name)?$
  ^reset ^all(?:keys|channels|commands)$ ^nocommands$`.replaceAll(/\s+/g, '|'),
);
/** The rules of a user, on a line that was wrapped. */
const ACL_RULE = /^(?:[<>~&%]|[+-][@a-z])/i;
/** One wrong letter makes a shorter name unrecognizable. */
const NAME_CHARACTERS_MIN = 5;

/** Whether ignoring an unknown directive could weaken security or durability, or is known to be wrong. */
export function mayMatter(name: string, words: readonly string[]): boolean {
  const unsupported = UNSUPPORTED.flatMap(({ names }) => names.split(/\s+/));
  return (
    name.length < NAME_CHARACTERS_MIN ||
    WEIGHTY_NAME.test(name) ||
    words.some((word) => ACL_RULE.test(word)) ||
    rejectedSettings.some(({ patterns }) => patterns.includes(name)) ||
    mostSimilar(name, [...unsupported, 'slaveof']) !== null
  );
}

function rowThatIgnores(name: string): (typeof rejectedSettings)[number] | undefined {
  return rejectedSettings.find(({ ignoredInFile }) =>
    ignoredInFile.some((pattern) => matchesGlob(pattern, name)),
  );
}

function isAmong(patterns: string, name: string): boolean {
  return patterns
    .trim()
    .split(/\s+/)
    .some((pattern) => matchesGlob(pattern, name));
}

/** Returns the current name of a directive that is written in lower case. */
export function modernName(name: string): string {
  return aliases.get(name) ?? name.replace('slave', 'replica');
}

/** Whether the directive has no meaning here. Throws an {@link InvalidValue} if ignoring it is not safe. */
export function isIgnored(name: string, value: string): boolean {
  const row = UNSUPPORTED.find(({ names }) => isAmong(names, name));
  if (row === undefined) return inertSettings.has(name) || rowThatIgnores(name) !== undefined;
  if (value === '' || row.harmless?.test(value.toLowerCase()) === true) return true;
  throw new InvalidValue(`is not supported: ${row.remedy}`);
}

/** Returns the problem of an ignored directive with which Redis would store other data; otherwise `null`. */
export function whyUnmet(name: string, value: string): string | null {
  const row = rowThatIgnores(name);
  if (row?.safeValue === undefined || row.safeValue === value) return null;
  return `is always ${row.safeValue} here; remove it, and ${row.reason}`;
}

/** Chooses the one address that a node binds. It is never wider than those of the directive `bind`. */
export function hostAmong(addresses: readonly string[]): string {
  const hosts = addresses.map((each) =>
    each
      .replace(/^-/, '')
      .replace(/^\*$/, '0.0.0.0')
      .replace(/^::\*$/, '::'),
  );
  if (hosts.includes('0.0.0.0')) return '0.0.0.0';
  const required = hosts[addresses.findIndex((each) => !each.startsWith('-'))];
  const [host = required ?? hosts[0] ?? '', another] = hosts.filter((each) => !isLoopback(each));
  if (another !== undefined)
    throw new InvalidValue('names several networks; keep one address, or use 0.0.0.0');
  // Redis binds only IPv6 then, but a node would accept IPv4 too.
  if (host === '::') throw new InvalidValue('would include IPv4 here; if that is intended, write "host ::"');
  return host;
}

/**
 * Returns advice for a directive of Redis that was given as a flag or a variable; `null` for other names.
 * `spell` converts the name of a flag to that form.
 */
export function adviceOn(written: string, spell: (flag: string) => string): string | null {
  const name = modernName(written);
  const flag = RENAMED.get(name) ?? (name === 'appendfsync' ? 'fsync' : undefined);
  if (flag !== undefined) return `did you mean ${spell(flag)}?`;
  if (settings.has(name))
    return `${name} applies to the whole cluster: use CONFIG SET, or the configuration file of a new cluster`;
  if (name === 'user' || name === 'aclfile')
    return 'users belong to the whole cluster: use ACL SETUSER, or the configuration file of a new cluster';
  const remedy = UNSUPPORTED.find(({ names }) => isAmong(names, name))?.remedy;
  const unmet = whyUnmet(name, '');
  if (unmet !== null) return `${name} ${unmet}`;
  return remedy ?? (isIgnored(name, '') ? 'this setting of Redis has no meaning here; remove it' : null);
}
