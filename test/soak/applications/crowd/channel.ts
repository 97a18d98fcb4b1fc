/**
 * A channel with a publisher and a subscriber at every node. After any error, a client tries the next node.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError } from '../../../support/resp-client.ts';
import { Subscriber } from '../../../support/subscriber.ts';
import { until } from '../../../support/wait.ts';
import { UNSERVED_MS_MAX } from '../checker.ts';
import { REPLY_TIMEOUT_MS } from '../routes.ts';
import { type ChannelHistory, type Subscription, unnoticedLosses } from './message-accounting.ts';
import { RoamingClient, type Servers } from './roaming-client.ts';

/** So short that a message is usually in flight. */
const INTERVAL_MS = 5;
/** The first delay of ioredis. */
const RECONNECT_MS = 50;

export class Channel {
  readonly history: ChannelHistory = { messages: [], subscribers: [] };
  readonly #servers: Servers;
  readonly #name: string;
  readonly #connections = new Set<Subscriber>();
  #publishers: Promise<void>[] = [];
  #sent = 0;
  #isPublishing = true;
  #isListening = true;

  constructor(servers: Servers, name: string) {
    this.#servers = servers;
    this.#name = name;
  }

  async start(): Promise<void> {
    const turns = [...this.#servers.all.keys()];
    for (const turn of turns) void this.#listen(turn);
    await until('the subscribers to connect', () => this.#areConnected);
    this.#publishers = turns.map((turn) => this.#publish(new RoamingClient(this.#servers, turn)));
  }

  /** Ends all clients, once the subscribers are connected and have the messages that are due. */
  async finish(): Promise<void> {
    const { messages, subscribers } = this.history;
    const isDelivered = () =>
      this.#areConnected && subscribers.every((each) => unnoticedLosses(each.at(-1)!, messages).length === 0);
    this.#isPublishing = false;
    await Promise.all(this.#publishers);
    await until(`the messages of ${this.#name} to be delivered`, isDelivered, UNSERVED_MS_MAX).finally(() => {
      this.#isListening = false;
      for (const connection of this.#connections) connection.close();
    });
  }

  get #areConnected(): boolean {
    return this.history.subscribers.every((each) => each.at(-1)?.wasDisconnected === false);
  }

  async #publish(client: RoamingClient): Promise<void> {
    while (this.#isPublishing) {
      const isAcknowledged = (await client.connect()) && (await this.#send(client));
      await sleep(isAcknowledged ? INTERVAL_MS : RECONNECT_MS);
    }
    client.close();
  }

  async #send(client: RoamingClient): Promise<boolean> {
    const message = { text: `${this.#sent++}`, node: client.node, sentAt: performance.now() };
    const reply = await client.call(['PUBLISH', this.#name, message.text], REPLY_TIMEOUT_MS);
    if (reply instanceof ReplyError) return false;
    this.history.messages.push({ ...message, acknowledgedAt: performance.now() });
    return true;
  }

  async #listen(firstTurn: number): Promise<void> {
    const subscriptions: Subscription[] = [];
    this.history.subscribers.push(subscriptions);
    for (let turn = firstTurn; this.#isListening; turn++) {
      const { all } = this.#servers;
      const server = all[turn % all.length]!;
      const connection = new Subscriber(server, ['SUBSCRIBE', this.#name]);
      this.#connections.add(connection);
      if (await connection.subscribed) {
        const { received } = connection;
        const subscription = {
          node: server.id,
          subscribedAt: performance.now(),
          received,
          wasDisconnected: false,
        };
        subscriptions.push(subscription);
        await connection.ended;
        subscription.wasDisconnected = this.#isListening;
      }
      this.#connections.delete(connection);
      await sleep(RECONNECT_MS);
    }
  }
}
