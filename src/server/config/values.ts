/** Parsers for the values of settings and flags, and the errors that they throw. */
import { existsSync } from 'node:fs';
import { isRecipient } from '../../backup/identities.ts';
import { isTarget, isUrl, NO_TARGET } from '../../backup/location.ts';
import { isAddress, pathMistake, settingMistake } from '../../formats/typing-mistakes.ts';
import { isValidId } from '../../raft/configuration.ts';
import { type MemberAddress, type NodeId, asNodeId } from '../../raft/types.ts';
import { isWrapped, SECRET_CHARS_ADVISED } from './secret-text.ts';
import { type HostPort, PORT_MAX, inUrl } from '../addresses.ts';

/**
 * An invalid or missing setting. The message names the setting, the value and the fix; no stack is needed.
 */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

/** Why a string is not a valid value for a setting; {@link readFlag} adds the flag and the string. */
export class InvalidValue extends Error {}

/** More voters make every write slower without making loss much less likely. */
export const PEERS_MAX = 9;

const SECRET_CHARS_MAX = 512;
const EMPTY_SECRET = 'is empty; generate a secret with: openssl rand -hex 24';

/** Parses a flag that is not a node setting, and reports errors in the same format as for settings. */
export function readFlag<Value>(flag: string, text: string, read: (text: string) => Value): Value {
  try {
    return read(text);
  } catch (error) {
    if (!(error instanceof InvalidValue)) throw error;
    throw new ConfigError(`${flag}: ${JSON.stringify(text)} ${settingMistake(text) ?? error.message}`);
  }
}

/** Rejects a value with stray characters, which a lenient parser would accept. */
export function rejectMistake(text: string): void {
  const mistake = settingMistake(text);
  if (mistake !== null) throw new InvalidValue(mistake);
}

/** Reads the path of a file or directory. An unusual name is accepted if it exists. */
export function readPath(text: string): string {
  if (text === '') throw new InvalidValue('is empty; specify a value');
  const mistake = isAddress(text)
    ? 'is an address; use a path on this machine'
    : (settingMistake(text) ?? pathMistake(text));
  if (mistake !== null && !existsSync(text)) throw new InvalidValue(mistake);
  return text;
}

export function readBackupTarget(text: string): string {
  if (!isTarget(text)) throw new InvalidValue(NO_TARGET);
  if (!isUrl(text)) return readPath(text);
  rejectMistake(text);
  return text;
}

export function readRecipients(text: string): string[] {
  // An error about an invalid value would show it.
  if (/AGE-SECRET-KEY/i.test(text))
    throw new ConfigError(
      '--backup-encrypt-to: this is a private key; use the public one, which age-keygen -y prints',
    );
  const recipients = text.trim().split(/[\s,]+/);
  if (!recipients.every(isRecipient))
    throw new InvalidValue(
      'is not a complete public key of age; use what age-keygen -y prints, such as age1…',
    );
  if (new Set(recipients.map((each) => each.startsWith('age1pq1'))).size > 1)
    throw new InvalidValue('mixes post-quantum keys with others, which age forbids; use one kind');
  return [...new Set(recipients)];
}

export function readId(text: string): NodeId {
  if (!isValidId(text)) throw new InvalidValue('is not a node id; use 1 to 64 of A-Z a-z 0-9 _ . -');
  return asNodeId(text);
}

/** Clients split Sentinel's messages at spaces, and its INFO at commas and equals signs. */
export function readSentinelName(text: string): string {
  rejectMistake(text);
  if (!/^[\x21-\x7e]{1,128}$/.test(text) || /[,=]/.test(text))
    throw new InvalidValue(
      'is not a master name; use 1 to 128 ASCII characters, without spaces, "," and "="',
    );
  return text;
}

export function readHost(text: string): string {
  rejectMistake(text);
  // URL's parser knows which names and addresses are possible, IPv6 included.
  if (text === '' || text.includes('/') || !URL.canParse(`http://${inUrl(text)}:1`)) {
    throw new InvalidValue('is not an address; use for example 127.0.0.1, 0.0.0.0, ::1 or a host name');
  }
  return text;
}

export function readHostPort(text: string): HostPort {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:/[\]]+)):(\d{1,5})$/.exec(text);
  rejectMistake(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port < 1 || port > PORT_MAX) {
    throw new InvalidValue('is not host:port; use for example 10.0.0.1:6380 or [::1]:6380');
  }
  return { host, port };
}

export function readPeers(text: string): MemberAddress[] {
  const peers = text.split(',').map(readPeer);
  if (peers.length > PEERS_MAX) {
    throw new InvalidValue(
      `names ${peers.length} nodes; a cluster has at most ${PEERS_MAX}, and three or five are best`,
    );
  }
  for (const [at, peer] of peers.entries()) {
    const twin = peers.slice(0, at).find(({ id, url }) => id === peer.id || url === peer.url);
    if (twin === undefined) continue;
    throw new InvalidValue(
      twin.id === peer.id
        ? `names node ${peer.id} twice; give every node its own id`
        : `gives ${twin.id} and ${peer.id} the same URL ${peer.url}; give every node its own`,
    );
  }
  return peers;
}

function readPeer(text: string): MemberAddress {
  const form = 'use id=url for every node, for example n1=http://10.0.0.1:7380,n2=http://10.0.0.2:7380';
  const at = text.indexOf('=');
  const id = text.slice(0, Math.max(0, at)).trim();
  if (!isValidId(id))
    throw new InvalidValue(`has the part ${JSON.stringify(text)} without a valid node id; ${form}`);
  const url = readOrigin(text.slice(at + 1).trim());
  if (url === null)
    throw new InvalidValue(`has no http:// or https:// URL, without a path, for node ${id}; ${form}`);
  return { id: asNodeId(id), url };
}

export function readUrl(text: string): string {
  const url = readOrigin(text);
  if (url === null && text.includes('@'))
    throw new InvalidValue(
      'contains credentials; remove them, and use --user and KVORUM_PASSWORD, or KVORUM_CLUSTER_SECRET to manage a cluster',
    );
  if (url === null)
    throw new InvalidValue(
      'is not an http:// or https:// URL without a path; use for example http://10.0.0.1:7380',
    );
  return url;
}

function readOrigin(text: string): string | null {
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol) || url.username !== '') return null;
  return url.pathname === '/' && url.search === '' && url.hash === '' ? url.origin : null;
}

function readSecret(text: string): string {
  // Secrets are sent in an HTTP header, where other characters are not allowed or not safe.
  if (!/^[\x20-\x7e]+$/.test(text) || text.length > SECRET_CHARS_MAX) {
    if (text === '') throw new InvalidValue(EMPTY_SECRET);
    throw new InvalidValue(
      settingMistake(text) ??
        `is not usable as a secret; use 1 to ${SECRET_CHARS_MAX} printable ASCII characters`,
    );
  }
  return text;
}

/** May contain spaces, but not at its ends, where HTTP headers and secret files lose them. */
export function readPassword(text: string): string {
  if (text === '') throw new InvalidValue(EMPTY_SECRET);
  if (/^\s|\s$|[\p{Cc}\ufeff\u200b\u2060]/u.test(text)) rejectMistake(text);
  // Decoding has replaced the invalid bytes, so no client would know the result.
  if (text.includes('\ufffd'))
    throw new InvalidValue('is not valid UTF-8; save the file that it comes from as UTF-8');
  if (text.length > SECRET_CHARS_MAX)
    throw new InvalidValue(`is too long; use at most ${SECRET_CHARS_MAX} characters`);
  return text;
}

export function readClusterSecret(text: string): string {
  if (isWrapped(text))
    throw new InvalidValue(
      'has a line break in what looks like one long secret; remove the line break, or separate two secrets with a space',
    );
  const secrets = text.split(/\s+/);
  const isComment = (word: string): boolean => word.startsWith('#') && word.length < SECRET_CHARS_ADVISED;
  if (secrets.includes('') || secrets.slice(1).some(isComment)) rejectMistake(text);
  if (secrets.length > 2)
    throw new InvalidValue(
      `has ${secrets.length} words; a secret has no spaces, and there can be two at a time`,
    );
  return secrets.map(readSecret).join(' ');
}

export function readSwitch(text: string): boolean {
  if (/^(?:true|yes|on|1)$/i.test(text)) return true;
  if (/^(?:false|no|off|0)$/i.test(text)) return false;
  throw new InvalidValue('is neither true nor false; use true, yes, on or 1, or false, no, off or 0');
}

export function oneOf<Text extends string>(choices: readonly Text[]): (text: string) => Text {
  return (text) => {
    const choice = choices.find((known) => known === text.toLowerCase());
    if (choice === undefined) throw new InvalidValue(`is not known; use one of ${choices.join(', ')}`);
    return choice;
  };
}

export function wholeNumber(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d{1,15}$/.test(text) ? Number(text) : -1;
    if (value < min || value > max) throw new InvalidValue(`is not a whole number from ${min} to ${max}`);
    return value;
  };
}

const SIZE = /^(\d{1,15}(?:\.\d{1,9}(?= ?[kmgt]))?) ?(?:b|([kmgt])(b|ib?)?)?$/i;

/** Bytes, with the units of Redis and Kubernetes: 1kb and 1Ki are 1024, and 1k is 1000. */
export function size(min: number, max: number): (text: string) => number {
  return (text) => {
    const [, number = '-1', prefix = ' ', binary] = SIZE.exec(text) ?? [];
    const unit = (binary === undefined ? 1000 : 1024) ** ' kmgt'.indexOf(prefix.toLowerCase());
    const value = Math.round(Number(number) * unit);
    if (value < min || value > max) {
      throw new InvalidValue(
        `is not a usable size; use ${sizeAsSetting(min)} to ${sizeAsSetting(max)}: bytes, or a number with kb, mb, gb (units of 1024) or k, m, g (units of 1000)`,
      );
    }
    return value;
  };
}

function sizeAsSetting(bytes: number): string {
  if (bytes % 2 ** 30 === 0) return `${bytes / 2 ** 30}gb`;
  return bytes % 2 ** 20 === 0 ? `${bytes / 2 ** 20}mb` : `${bytes / 2 ** 10}kb`;
}

const MS_PER: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Converts a text like `250ms` or `1.5h` to whole ms; NaN if it is none. `unit`: that of a plain number. */
export function parseDuration(text: string, unit = ''): number {
  // Without a unit, 10.000 may mean ten thousand.
  const [, number, given = unit] =
    /^(\d{1,15}(?:\.\d+(?=[a-z]))?)(ms|[smhd])?$/.exec(text.toLowerCase()) ?? [];
  return Math.round(Number(number) * (MS_PER[given] ?? NaN));
}

/** Reads a short time like `250ms` or `2s`, into ms. A number without a unit is milliseconds. */
export function milliseconds(min: number, max: number): (text: string) => number {
  return (text) => {
    const ms = parseDuration(text, 'ms');
    if (!(ms >= min && ms <= max))
      throw new InvalidValue(
        `is not a duration from ${min} to ${max} ms; use milliseconds, or a number with ms, s, m, h or d`,
      );
    return ms;
  };
}

/** Reads a time like `90s`, `15m`, `1h` or `7d`, into ms. The result may be too long for one timer. */
export function readDuration(text: string): number {
  const ms = parseDuration(text);
  if (!(ms >= 1000 && Number.isSafeInteger(ms)))
    throw new InvalidValue(
      'is not a duration of at least 1s; use a number with s, m, h or d, for example 15m',
    );
  return ms;
}

export function durationOrNever(text: string): number {
  return text.toLowerCase() === 'never' ? Infinity : readDuration(text);
}
