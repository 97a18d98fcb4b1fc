/**
 * Subscriptions of this node's clients. Messages come out of the log, so all subscribers on all nodes see the
 * same order. Each node delivers them to its own subscribers.
 *
 * A message may come in the middle of a transaction whose client is itself subscribed, so it is not written
 * immediately: each subscriber gets it at the end of the turn, after the replies that were written by then.
 * The bytes are encoded once per message and protocol, however many subscribers there are.
 *
 * Keyspace notifications are messages that every node generates locally from the key changes that it applies,
 * when the replicated setting `notify-keyspace-events` enables them.
 */
import { literalPrefixOf, matchesGlob } from '../../store/base/glob.ts';
import { meter } from '../../store/base/meter.ts';
import { INDEXED_BYTES, PrefixIndex } from '../../store/base/prefix-index.ts';
import { TombstoneMap } from '../../store/base/tombstone-map.ts';
import type { EventClass } from '../../store/keyspace/listener.ts';
import { ALL_EVENTS } from '../../store/replicated/settings.ts';
import { type Space, SPACES } from '../../store/replicated/subscriber-table.ts';
import type { Push } from '../resp/push.ts';
import type { Message } from './retained-messages.ts';

export { type Space, SPACES };

/** What PUBSUB reports, about one node or several. */
export type SubscriptionView = Pick<Subscriptions, 'names' | 'count' | 'patterns'>;

export type ByName<Value extends object | number> = Readonly<Record<Space, TombstoneMap<string, Value>>>;

export function noNames<Value extends object | number>(): ByName<Value> {
  return { channels: new TombstoneMap(), patterns: new TombstoneMap(), shards: new TombstoneMap() };
}

/** A new object each time, because a large `Set` is slow for a member that comes and goes. */
interface Subscription {
  readonly subscriber: Subscriber;
}

/** A connection that may subscribe. */
export interface Subscriber {
  /** Names that the connection is subscribed to. Changed by {@link Subscriptions} alone. */
  readonly subscribed: ByName<Subscription>;
  /** The number of these names. It is read for every request. */
  subscriptionCount: number;
  /** Memory of these subscriptions, in bytes. */
  subscriptionBytes: number;
  readonly link?: { onSubscription(space: Space, name: string, isSubscribed: boolean): void } | null;
  /** Sends the message asynchronously. `receivers`: how many connections share its bytes. */
  push(push: Push, receivers?: number): void;
}

/** Where another shard has published a message. */
interface Origin {
  readonly shard: string;
  readonly index: number;
}

/** Heap that a subscription takes besides its name, if it is the only one to that name. Measured. */
const SUBSCRIPTION_BYTES = 384;
const DELIVERY_STEPS = 100;

export function subscriptionBytes(space: Space, name: string): number {
  return SUBSCRIPTION_BYTES + name.length + (space === 'patterns' ? INDEXED_BYTES + name.length : 0);
}

export class Subscriptions {
  /** Called when the number of subscribers of a name changes. */
  onChanged: ((space: Space, name: string) => void) | null = null;
  onMessage: ((channel: string, message: string, sharded: boolean, origin: Origin | null) => void) | null =
    null;
  readonly #spaces = noNames<Set<Subscription>>();
  readonly #patterns = new PrefixIndex<string>();
  #notify: ReadonlySet<string> = new Set();
  #size = 0;

  /** Returns false when the subscriber had this subscription already. */
  subscribe(subscriber: Subscriber, space: Space, name: string): boolean {
    const own = subscriber.subscribed[space];
    if (own.has(name)) return false;
    const subscription = { subscriber };
    own.set(name, subscription);
    this.#size += 1;
    subscriber.subscriptionCount += 1;
    subscriber.subscriptionBytes += subscriptionBytes(space, name);
    const names = this.#spaces[space];
    const there = names.get(name);
    if (there === undefined) names.set(name, new Set([subscription]));
    else there.add(subscription);
    if (there === undefined && space === 'patterns') this.#patterns.add(literalPrefixOf(name), name);
    this.onChanged?.(space, name);
    subscriber.link?.onSubscription(space, name, true);
    return true;
  }

  /** Returns false when the subscriber did not have this subscription. */
  unsubscribe(subscriber: Subscriber, space: Space, name: string): boolean {
    const own = subscriber.subscribed[space];
    const subscription = own.get(name);
    if (subscription === undefined) return false;
    own.delete(name);
    this.#size -= 1;
    subscriber.subscriptionCount -= 1;
    subscriber.subscriptionBytes -= subscriptionBytes(space, name);
    const names = this.#spaces[space];
    const there = names.get(name);
    there?.delete(subscription);
    this.onChanged?.(space, name);
    subscriber.link?.onSubscription(space, name, false);
    if (there?.size !== 0) return true;
    names.delete(name);
    if (space === 'patterns') this.#patterns.delete(literalPrefixOf(name), name);
    return true;
  }

  /** Removes the subscriptions of a subscriber, but at most `max`. */
  forget(subscriber: Subscriber, max: number = Infinity): void {
    const left = subscriber.subscriptionCount - max;
    for (const space of SPACES)
      for (const name of subscriber.subscribed[space].keys()) {
        if (subscriber.subscriptionCount <= left) return;
        this.unsubscribe(subscriber, space, name);
      }
  }

  /** The number of subscriptions of all subscribers. */
  get size(): number {
    return this.#size;
  }

  get isEmpty(): boolean {
    return this.#size === 0;
  }

  /** Returns the names that have subscribers. */
  names(space: Space): IterableIterator<string> {
    return this.#spaces[space].keys();
  }

  /** Returns the number of subscribers of a name. */
  count(space: Space, name: string): number {
    return this.#spaces[space].get(name)?.size ?? 0;
  }

  /** Number of patterns that have subscribers. */
  get patterns(): number {
    return this.#spaces.patterns.size;
  }

  /** The patterns that have subscribers, by their literal prefix. */
  get patternIndex(): Pick<PrefixIndex<string>, 'some'> {
    return this.#patterns;
  }

  /** Delivers a message. Returns the number of subscribers that got it. */
  message(channel: string, message: string, sharded: boolean, origin: Origin | null = null): number {
    this.onMessage?.(channel, message, sharded, origin);
    let receivers = this.#deliver(this.#spaces[sharded ? 'shards' : 'channels'].get(channel), [
      sharded ? 'smessage' : 'message',
      channel,
      message,
    ]);
    const { patterns } = this.#spaces;
    if (sharded || patterns.size === 0) return receivers;
    const deliverIfMatching = (pattern: string): boolean => {
      if (matchesGlob(pattern, channel))
        receivers += this.#deliver(patterns.get(pattern), ['pmessage', pattern, channel, message]);
      return false;
    };
    this.#patterns.some(channel, deliverIfMatching, null);
    return receivers;
  }

  /** Returns the number of subscribers that would get a message. */
  receivers(channel: string, sharded: boolean): number {
    let receivers = this.count(sharded ? 'shards' : 'channels', channel);
    const countIfMatching = (pattern: string): boolean => {
      if (matchesGlob(pattern, channel)) receivers += this.count('patterns', pattern);
      return false;
    };
    if (!sharded && this.patterns > 0) this.#patterns.some(channel, countIfMatching, null);
    return receivers;
  }

  /** Delivers an earlier message to one subscriber, if it would get that message now. */
  deliverTo(subscriber: Subscriber, [channel, message, sharded]: Message): void {
    const { channels, patterns, shards } = subscriber.subscribed;
    if ((sharded ? shards : channels).has(channel))
      subscriber.push(pushOf([sharded ? 'smessage' : 'message', channel, message]));
    if (sharded || patterns.size === 0) return;
    const deliverIfMatching = (pattern: string): boolean => {
      if (patterns.has(pattern) && matchesGlob(pattern, channel))
        subscriber.push(pushOf(['pmessage', pattern, channel, message]));
      return false;
    };
    this.#patterns.some(channel, deliverIfMatching, null);
  }

  /** Selects the keyspace events that become messages, by the flags of `notify-keyspace-events`. */
  set notify(flags: string) {
    const wanted = new Set(flags.split('').flatMap((flag) => (flag === 'A' ? ALL_EVENTS : [flag])));
    this.#notify = wanted.has('K') || wanted.has('E') ? wanted : new Set();
  }

  /** Sends the keyspace notifications for an event, if they are wanted. */
  event(type: EventClass | 'm', event: string, key: string, database: number): void {
    if (this.#notify.size === 0 || !this.#notify.has(type)) return;
    if (this.#notify.has('K')) this.message(`__keyspace@${database}__:${key}`, event, false);
    if (this.#notify.has('E')) this.message(`__keyevent@${database}__:${event}`, key, false);
  }

  #deliver(subscribers: ReadonlySet<Subscription> | undefined, parts: readonly string[]): number {
    if (subscribers === undefined) return 0;
    const push = pushOf(parts);
    meter.progress(DELIVERY_STEPS * subscribers.size);
    for (const { subscriber } of subscribers) subscriber.push(push, subscribers.size);
    return subscribers.size;
  }
}

/** A push of bulk strings. */
export function pushOf(parts: readonly string[]): Push {
  const body = parts.map((part) => `$${part.length}\r\n${part}\r\n`).join('');
  return { resp2: `*${parts.length}\r\n${body}`, resp3: `>${parts.length}\r\n${body}` };
}
