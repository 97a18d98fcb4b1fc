/** Decides which messages of one channel its subscribers may miss. Times are in ms of one monotonic clock. */

/** An acknowledged message. */
export interface Message {
  readonly text: string;
  readonly node: string;
  readonly sentAt: number;
  readonly acknowledgedAt: number;
}

/** One connection of a subscriber. */
export interface Subscription {
  readonly node: string;
  readonly subscribedAt: number;
  readonly received: ReadonlySet<string>;
  /** False if it has lasted until the end. */
  wasDisconnected: boolean;
}

export interface ChannelHistory {
  readonly messages: Message[];
  /** The connections of each subscriber. */
  readonly subscribers: Subscription[][];
}

/** A planned stop of a node. */
export interface Stop {
  readonly node: string;
  readonly endedAt: number;
}

export interface MessageAccount {
  readonly messages: number;
  /** The most messages that one subscriber has missed, for any reason. */
  readonly missed: number;
  readonly violations: readonly string[];
}

export function accountMessages(
  { messages, subscribers }: ChannelHistory,
  stop: Stop | null,
): MessageAccount {
  const missed = subscribers.map(
    (connections) =>
      messages.filter(({ text }) => !connections.some(({ received }) => received.has(text))).length,
  );
  const violations = subscribers.flat().flatMap((subscription) => {
    const { node } = subscription;
    const unnoticed = unnoticedLosses(subscription, messages).length;
    const own = missingFrom(subscription, messages).filter(
      (message) => node === stop?.node && message.node === node && message.acknowledgedAt <= stop.endedAt,
    ).length;
    return [
      ...(unnoticed > 0
        ? [`a subscriber at ${node} has missed ${unnoticed} messages while it was connected`]
        : []),
      ...(own > 0 ? [`${node} has stopped without delivering ${own} messages that it has acknowledged`] : []),
    ];
  });
  return { messages: messages.length, missed: Math.max(...missed), violations };
}

/** Returns the missing messages, except for those after the last one of a connection that was then closed. */
export function unnoticedLosses(subscription: Subscription, messages: readonly Message[]): Message[] {
  const { received, wasDisconnected } = subscription;
  const lastSentAt = messages.reduce(
    (latest, { text, sentAt }) => (received.has(text) ? Math.max(latest, sentAt) : latest),
    -Infinity,
  );
  return missingFrom(subscription, messages).filter(
    ({ acknowledgedAt }) => !wasDisconnected || acknowledgedAt < lastSentAt,
  );
}

function missingFrom({ subscribedAt, received }: Subscription, messages: readonly Message[]): Message[] {
  return messages.filter(({ text, sentAt }) => sentAt > subscribedAt && !received.has(text));
}
