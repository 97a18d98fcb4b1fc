/** CLIENT TRACKING and the other subcommands for client-side caching; see `tracking.ts`. */
import { NOT_AN_INTEGER, SYNTAX_ERROR, rejectWith } from '../../store/errors.ts';
import { clampInteger, parseInteger } from '../../store/base/integer.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { ClientConnection } from './context.ts';
import { needMemory } from './need-memory.ts';
import { prefixBytes, type Tracker, type TrackingOptions } from '../pubsub/tracking.ts';
import { type SubcommandSpec, withDefaults } from './container.ts';
import { asSet, writeValue } from './reply-value.ts';
import { limitText } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

const shared = {
  consistency: 'node',
  flags: ['noscript', 'loading', 'stale'],
  complexity: 'O(1)',
  since: '6.0.0',
} as const;

export const trackingSubcommands: readonly SubcommandSpec[] = withDefaults(shared, [
  {
    name: 'tracking',
    consistency: 'cluster',
    usage: '(ON|OFF) [REDIRECT <client-id>] [PREFIX <prefix> ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]',
    arity: -3,
    summary: 'Turns client-side caching on or off: invalidations for keys that this connection has read.',
    differs:
      'The node that the client is connected to sends the invalidations when it applies the changes; see [Client-side caching](../guides/events.md#client-side-caching).',
    run: track,
  },
  {
    name: 'caching',
    usage: '(YES|NO)',
    arity: 3,
    summary:
      'Tracks the keys of the next command or transaction with YES in OPTIN mode, or ignores them with NO in OPTOUT mode.',
    run: caching,
  },
  {
    name: 'getredir',
    arity: 2,
    summary:
      'Returns the ID of the connection that gets the invalidations; 0 without REDIRECT, -1 without tracking.',
    run: (connection, _args, reply) => reply.integer(redirectOf(connection)),
  },
  {
    name: 'trackinginfo',
    arity: 2,
    summary: 'Returns the tracking options of this connection.',
    since: '6.2.0',
    run: info,
  },
]);

/** Returns the connection that gets the invalidations, as CLIENT LIST shows it. */
export function redirectOf({ tracker }: ClientConnection): number {
  return tracker === null ? -1 : tracker.options.redirect;
}

function track(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const wanted = parseOptions(connection, args);
  if (typeof wanted === 'string') rejectWith(wanted);
  const { tracking } = connection.port;
  const { tracker } = connection;
  switch ((args[2] ?? '').toLowerCase()) {
    case 'on': {
      if (connection.proxy && connection.port.shards?.isSharded === true)
        rejectWith(limitText(NODE_LIMIT_ERRORS.trackingAtProxy));
      needMemory(connection, prefixBytes(wanted.prefixes), 'more prefixes');
      const rejection = conflictOf(tracker, wanted);
      if (rejection !== null) rejectWith(rejection);
      const { redirect, broadcast, optIn, optOut, noLoop, prefixes } = wanted;
      const choice = optIn ? 'in' : optOut ? 'out' : null;
      const options: TrackingOptions = { redirect, broadcast, choice, noLoop };
      connection.tracker = tracking.start(tracker, connection, options, prefixes);
      reply.ok();
      break;
    }
    case 'off':
      if (tracker !== null) tracking.end(tracker);
      connection.tracker = null;
      reply.ok();
      break;
    default:
      reply.error(SYNTAX_ERROR);
  }
}

interface Wanted {
  redirect: number;
  broadcast: boolean;
  optIn: boolean;
  optOut: boolean;
  noLoop: boolean;
  readonly prefixes: string[];
}

/** Returns the options, or the text of the error. */
function parseOptions({ port }: ClientConnection, args: readonly string[]): Wanted | string {
  const wanted: Wanted = {
    redirect: 0,
    broadcast: false,
    optIn: false,
    optOut: false,
    noLoop: false,
    prefixes: [],
  };
  for (let at = 3; at < args.length; at += 1) {
    const option = (args[at] ?? '').toLowerCase();
    const value = args[at + 1];
    if (option === 'redirect' && value !== undefined) {
      if (wanted.redirect !== 0) return 'ERR A client can only redirect to a single other client';
      const id = parseInteger(value);
      if (id === undefined) return NOT_AN_INTEGER;
      wanted.redirect = clampInteger(id);
      if (!port.connections.has(wanted.redirect))
        return 'ERR The client ID you want redirect to does not exist';
      at += 1;
    } else if (option === 'prefix' && value !== undefined) {
      wanted.prefixes.push(value);
      at += 1;
    } else if (option === 'bcast') wanted.broadcast = true;
    else if (option === 'optin') wanted.optIn = true;
    else if (option === 'optout') wanted.optOut = true;
    else if (option === 'noloop') wanted.noLoop = true;
    else return SYNTAX_ERROR;
  }
  return wanted;
}

/** Returns the error if the options contradict each other or the current tracking; otherwise `null`. */
function conflictOf(tracker: Tracker | null, wanted: Wanted): string | null {
  const { broadcast, optIn, optOut, prefixes } = wanted;
  const before = tracker?.options;
  if (!broadcast && prefixes.length > 0) return 'ERR PREFIX option requires BCAST mode to be enabled';
  if (before !== undefined && before.broadcast !== broadcast)
    return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.";
  if (broadcast && (optIn || optOut)) return 'ERR OPTIN and OPTOUT are not compatible with BCAST';
  if (optIn && optOut) return "ERR You can't specify both OPTIN mode and OPTOUT mode";
  if ((optIn && before?.choice === 'out') || (optOut && before?.choice === 'in'))
    return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.";
  return broadcast ? collisionOf(tracker?.prefixes ?? new Set(), prefixes) : null;
}

/** Like Redis, names the first prefix that overlaps another, and prefers an existing one as the other. */
function collisionOf(existing: ReadonlySet<string>, prefixes: readonly string[]): string | null {
  const overlapping = overlappingAmong([...existing, ...prefixes]);
  const at = prefixes.findIndex((each) => overlapping.has(each));
  const prefix = prefixes[at];
  if (prefix === undefined) return null;
  const overlaps = (other: string): boolean => prefix.startsWith(other) || other.startsWith(prefix);
  const old = [...existing].sort().find(overlaps);
  const other =
    old === undefined
      ? `another provided prefix '${prefixes.slice(at + 1).find(overlaps) ?? ''}'`
      : `an existing prefix '${old}'`;
  return `ERR Prefix '${prefix}' overlaps with ${other}. Prefixes for a single client must not overlap.`;
}

/**
 * Returns the prefixes that overlap another. In sorted order, all extensions of a prefix directly follow it.
 */
function overlappingAmong(prefixes: readonly string[]): Set<string> {
  const overlapping = new Set<string>();
  let shortest: string | null = null;
  for (const prefix of prefixes.toSorted()) {
    if (shortest !== null && prefix.startsWith(shortest)) overlapping.add(shortest).add(prefix);
    else shortest = prefix;
  }
  return overlapping;
}

function caching({ tracker }: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const choice = (args[2] ?? '').toLowerCase();
  if (tracker === null)
    reply.error(
      'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled',
    );
  else if (choice === 'yes' && tracker.options.choice !== 'in')
    reply.error('ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.');
  else if (choice === 'no' && tracker.options.choice !== 'out')
    reply.error('ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.');
  else if (choice !== 'yes' && choice !== 'no') reply.error(SYNTAX_ERROR);
  else {
    tracker.caching = true;
    reply.ok();
  }
}

function info(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { tracker } = connection;
  const prefixes = [...(tracker?.prefixes ?? [])].sort();
  writeValue(reply, { flags: asSet(flagsOf(tracker)), redirect: redirectOf(connection), prefixes });
}

function flagsOf(tracker: Tracker | null): string[] {
  if (tracker === null) return ['off'];
  const { broadcast, choice, noLoop } = tracker.options;
  const flags = ['on'];
  if (broadcast) flags.push('bcast');
  if (choice !== null) flags.push(`opt${choice}`);
  if (choice !== null && tracker.caching) flags.push(choice === 'in' ? 'caching-yes' : 'caching-no');
  if (noLoop) flags.push('noloop');
  if (tracker.redirectBroken) flags.push('broken_redirect');
  return flags;
}
