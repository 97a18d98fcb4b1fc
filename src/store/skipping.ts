/**
 * Skipping a request that crashes the process: see `server/rescue/rescue.ts`.
 *
 * The library has no skip records, and writes a snapshot instead.
 */
import { keysOf } from './command.ts';
import type { Operation } from './encoding/batch.ts';
import { loggedCommand } from './encoding/logged.ts';

/**
 * The reply that is stored for a skipped idempotent write. It is part of the replicated state, so it must not
 * change.
 */
export const SKIPPED = 'ERR this request crashed the server, and an operator skipped it; it was not applied';

/** Longer keys and names are truncated. */
const SHOWN_BYTES_MAX = 64;
/** Maximum number of command names shown for a transaction. */
const SHOWN_COMMANDS_MAX = 3;

/** The operations that read or change keys. Only these can be skipped. */
export type LoggedRequest = Extract<
  Operation,
  { kind: 'command' | 'transaction' | 'wait' | 'expire' | 'evict' | 'put' }
>;

/**
 * Called before a request of an entry runs. Returns false to skip it, or `stop` to end the entry as if it had
 * no further operations.
 */
export type RequestFilter = (position: number, request: LoggedRequest, database: number) => boolean | 'stop';

interface Description {
  readonly command: string;
  readonly key: string | null;
  readonly user: string | null;
}

/** Describes a request in printable text, without its values. */
export function describeRequest(
  position: number,
  request: LoggedRequest,
): Description & { readonly position: number } {
  const { command, key, user } = descriptionOf(request);
  const once = 'once' in request ? request.once : null;
  const author = 'author' in request ? request.author : undefined;
  const owner = author?.user ?? user ?? (once?.kind === 'session' ? once.user : null) ?? null;
  return { position, command, key: key && printable(key), user: owner && printable(owner) };
}

function descriptionOf(request: LoggedRequest): Description {
  switch (request.kind) {
    case 'command':
    case 'wait':
      return describeCall(request.args);
    case 'transaction': {
      const calls = request.calls.map(describeCall);
      const names = [...new Set(calls.map(({ command }) => command))];
      if (names.length > SHOWN_COMMANDS_MAX) names.splice(SHOWN_COMMANDS_MAX, Infinity, '...');
      return {
        command: `MULTI with ${names.join(' ')}`,
        key: calls.find(({ key }) => key !== null)?.key ?? null,
        user: calls.find(({ user }) => user !== null)?.user ?? null,
      };
    }
    case 'expire':
    case 'evict':
      return {
        command: request.kind === 'expire' ? 'expiry' : 'eviction',
        key: request.keys[0] ?? null,
        user: null,
      };
    case 'put':
      return { command: 'SET', key: request.key, user: null };
  }
}

function describeCall(args: readonly string[]): Description {
  const [name = '', user = null] = args;
  const command = loggedCommand(args, true);
  if (command?.wrappedCommand !== undefined) return { ...describeCall(args.slice(2)), user };
  return {
    command: printable((command?.name ?? name).replace('|', ' ').toUpperCase()),
    key: command === undefined ? null : (keysOf(command, args)[0] ?? null),
    user: null,
  };
}

function printable(bytes: string): string {
  const text = bytes
    .slice(0, SHOWN_BYTES_MAX)
    .replaceAll(/[^ -~]|["\\]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
  return bytes.length > SHOWN_BYTES_MAX ? `${text}...` : text;
}
