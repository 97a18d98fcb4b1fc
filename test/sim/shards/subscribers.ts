/** Every process has a subscriber of all channels. It hears each log in its order, or is closed. */
import type { Message } from '../../../src/server/shards/questions.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import type { Group } from './group.ts';
import type { SimNode } from './node.ts';
import type { World } from './world.ts';

interface Place {
  readonly group: Group;
  /** Among the messages of the group's log. */
  readonly number: number;
}

export class Subscribers {
  /** The nodes whose subscribers have heard something, or were closed. */
  readonly reached: Set<SimNode> = new Set();
  readonly #world: World;
  readonly #published = new Map<string, Place>();
  readonly #last = new Map<Group, number>();
  /** What each subscriber has heard last, by its group. */
  readonly #heard = new Map<SimNode, Map<Group, Place>>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Call when a message is committed. */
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

  /** Null: the node closes its subscribers, and they come again. */
  hear(node: SimNode, messages: readonly Message[] | null): void {
    const world = this.#world;
    const heard = this.#heard.get(node) ?? new Map<Group, Place>();
    this.#heard.set(node, heard);
    this.reached.add(node);
    if (messages === null) {
      if (heard.size > 0) world.count('subscriber told of a gap');
      return heard.clear();
    }
    for (const [, text] of messages) {
      const place = this.#published.get(text)!;
      if (place.group.isGone) continue;
      const before = heard.get(place.group)?.number ?? place.number - 1;
      world.check(
        place.number === before + 1,
        () => `PS: ${node.url} hears message ${place.number} of ${place.group.name} after ${before}`,
      );
      heard.set(place.group, place);
    }
  }

  /** Returns who has yet to hear of a log; null for nobody. */
  unrest(): string | null {
    for (const [node, heard] of this.#heard)
      for (const { group, number } of node.isAlive ? heard.values() : [])
        if (!group.isGone && isHeard(node, group) && number !== this.#last.get(group))
          return `the subscriber at ${node.url} lacks messages of ${group.name}`;
    return null;
  }
}

function isHeard(node: SimNode, group: Group): boolean {
  return node.group === group || node.shards.neighbours.get(group.name) !== undefined;
}
