/**
 * A conversation: what several connections send and await, in one order.
 *
 * Connections are named by letters. An upper-case letter is a second connection to the node of the lower-case
 * one, for commands that name a client by its id.
 */

/** A group of keys or channels. Requests on different topics cannot affect each other's replies. */
export type Topic = 'lists' | 'sorted sets' | 'streams' | 'channels' | 'shard channels' | 'cache';

/** Reduces a reply to the part that is compared. */
export type View = (reply: string) => string;

export interface Send {
  readonly kind: 'send';
  readonly connection: string;
  /**
   * Commands, separated by `; `. `%` stands for the prefix that makes a name unique to one run, and `#a` for
   * the id of the connection `a`.
   */
  readonly request: string;
  /** A request without a topic overlaps with no other request. */
  readonly topic: Topic | null;
  readonly view?: View;
}

export type Step =
  | Send
  /** Waits for the replies and pushes that Redis has sent by now, and until the client blocks if it does. */
  | { readonly kind: 'await'; readonly connection: string }
  /** Closes the socket, and waits until the server no longer lists the client. */
  | { readonly kind: 'close'; readonly connection: string };

export interface Conversation {
  readonly steps: readonly Step[];
  /** The connections that use RESP3. */
  readonly resp3: ReadonlySet<string>;
  /** Whether it uses state that has no name, such as the number of keys, and so needs the servers alone. */
  readonly isExclusive: boolean;
}

/** Where the connections and keys of a conversation are, as far as the intended differences depend on it. */
export interface Layout {
  readonly hasFollowers: boolean;
  readonly isSharded: boolean;
  /** Whether a connection is at a node of another shard than that of the keys. */
  readonly isRemote: (connection: string) => boolean;
  /** Whether all connections and keys are in the first shard, through which PUBLISH goes. */
  readonly isWithinMain: boolean;
}

/** Whether a request blocks without a timeout if it finds no data. */
export function mayBlock(request: string): boolean {
  return /^(?:B[LRZ]\w+|XREAD\w*) (?:[^;]* )?0(?:$|[ ;])/.test(request);
}
