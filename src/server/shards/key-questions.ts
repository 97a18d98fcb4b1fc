/**
 * What the HTTP API asks other shards about their keys: see `../api/owners.ts`. Any node of a shard answers,
 * after a read round, and keeps nothing from one question to the next.
 */
import type { Ranges } from '../../store/slots/ranges.ts';
import type { CollectionType } from '../../store/types/collection.ts';

/** A key without its value. */
export interface KeyFacts {
  readonly type: CollectionType;
  readonly version: number;
  readonly expiresAt: number;
  /** The length of a string; the memory of a collection. */
  readonly size: number;
  readonly isString: boolean;
}

/** The keys that a page of a list may have. `gte` is the first one. */
export interface PageBounds {
  readonly prefix: string;
  readonly gte: string;
  readonly lt: string | undefined;
  readonly lte: string | undefined;
}

export type ListItem = {
  readonly key: string;
  readonly type: string;
  readonly version: number;
  readonly size: number;
  readonly expiresAt: number | null;
  readonly value?: string | null;
};

/** A shard's part of a page. */
export interface PagePart {
  readonly items: readonly ListItem[];
  /** The last key that was looked at, and the first one that was not; null if there are no more. */
  readonly end: readonly [last: string, next: string] | null;
  readonly eventId: string;
}

/** How far a watcher has come in one shard. */
export interface WatchPlace {
  readonly eventId: string;
  /** While the state is sent: the first key that was not. */
  readonly unsent: string | null;
}

export interface WatchedKeys {
  readonly database: number;
  readonly prefix: string;
  /** Whether the prefix is the whole key. */
  readonly exact: boolean;
}

/** What a shard has found at a moment at which it owned these slots. */
export interface Share<Found> {
  readonly slots: Ranges;
  readonly found: Found;
}

interface Read {
  readonly database: number;
  /** Leaves the read round out. */
  readonly isStale: boolean;
}

/** By type: the fields of the question, and the answer. `'sorting'`: the node sorts its keys; ask again. */
export interface KeyQuestions {
  /** The bytes are the range of a string, or a collection as JSON; none if the request needs none. */
  key: [
    Read & { key: string; isHead: boolean; headers: Readonly<Record<string, string | undefined>> },
    Share<KeyFacts | null>,
  ];
  /** The key that a long cursor stands for, if the shard has a key with the same beginning. */
  cursor: [Read & { cursor: string }, Share<string | null> | 'sorting'];
  page: [Read & PageBounds & { limit: number; bytes: number; values: boolean }, Share<PagePart> | 'sorting'];
  /** The shard's part of the event id, or the present moment for null. Finds null if changes are missing. */
  moment: [Read & { after: string | null; exact: boolean }, Share<string | null>];
  /** The bytes are events. `waits`: for the next change, up to a second. Null if changes are missing. */
  events: [
    Read & WatchedKeys & { place: WatchPlace; waits: boolean },
    { readonly place: WatchPlace; readonly isCaughtUp: boolean } | null,
  ];
}

export type KeyQuestion<Type extends keyof KeyQuestions = keyof KeyQuestions> = {
  [Each in Type]: { readonly type: Each } & Readonly<KeyQuestions[Each][0]>;
}[Type];

export interface KeyAnswer<Type extends keyof KeyQuestions = keyof KeyQuestions> {
  readonly result: KeyQuestions[Type][1];
  readonly bytes?: Uint8Array;
}

export type KeyAnswerer = (question: KeyQuestion) => Promise<KeyAnswer>;

declare module 'fastify' {
  interface FastifyInstance {
    /** Set by the HTTP API, which has the order of the keys and their history. */
    readonly answerAboutKeys: KeyAnswerer;
  }
}
