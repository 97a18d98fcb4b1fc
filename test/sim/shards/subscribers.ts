/**
 * Every process has a subscriber to all channels. It must receive the messages of each shard's log in order
 * and without gaps, or else be disconnected.
 */
import type { Message } from '../../../src/server/pubsub/retained-messages.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import type { Group } from './group.ts';
import type { SimNode } from './node.ts';
import type { World } from './world.ts';

interface Place {
  readonly group: Group;
  /** Position among the messages in the group's log. */
  readonly number: number;
}

export class Subscribers {
  /** The nodes whose subscribers have received a message or were disconnected. */
  readonly reached: Set<SimNode> = new Set();
  readonly #world: World;
  readonly #published = new Map<string, Place>();
  readonly #last = new Map<Group, number>();
  /** The last message that each subscriber received from each group. */
  readonly #lastReceived = new Map<SimNode, Map<Group, Place>>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Called when a message is committed. */
  published(group: Group, [channel, text, sharded]: Message): void {
    const world = this.#world;
    const isRightLog = sharded ? group.witness.shard.owns(keySlot(channel)) : group.name === 'main';
    world.check(isRightLog, () => `PS: a message to ${channel} is in the log of ${group.name}`);
    world.check(!this.#published.has(text), () => `PS: ${text} is published twice`);
    const number = (this.#last.get(group) ?? 0) + 1;
    this.#last.set(group, number);
    this.#published.set(text, { group, number });
  }

  isPublished(text: string): boolean {
    return this.#published.has(text);
  }

  /**
   * Delivers messages to a node's subscriber. `null` means that the node disconnects its subscribers, which
   * then resubscribe.
   */
  receive(node: SimNode, messages: readonly Message[] | null): void {
    const world = this.#world;
    const received = this.#lastReceived.get(node) ?? new Map<Group, Place>();
    this.#lastReceived.set(node, received);
    this.reached.add(node);
    if (messages === null) {
      if (received.size > 0) world.count('subscriber told of a gap');
      return received.clear();
    }
    for (const [, text] of messages) {
      const place = this.#published.get(text)!;
      if (place.group.isGone) continue;
      const before = received.get(place.group)?.number ?? place.number - 1;
      world.check(
        place.number === before + 1,
        () => `PS: ${node.url} receives message ${place.number} of ${place.group.name} after ${before}`,
      );
      received.set(place.group, place);
    }
  }

  /** Describes a subscriber that is still missing messages. Returns null if there is none. */
  pendingWork(): string | null {
    for (const [node, received] of this.#lastReceived)
      for (const { group, number } of node.isAlive ? received.values() : [])
        if (!group.isGone && receivesFrom(node, group) && number !== this.#last.get(group))
          return `the subscriber at ${node.url} is missing messages from ${group.name}`;
    return null;
  }
}

function receivesFrom(node: SimNode, group: Group): boolean {
  return node.group === group || node.shards.remoteShards.get(group.name) !== undefined;
}
