/** The links of all gateways to this node: see `link.ts`. */
import { hash } from 'node:crypto';
import type { Socket } from 'node:net';
import { FORMAT_OF } from '../../store/entry-format.ts';
import { hostOf, isWildcard } from '../addresses.ts';
import type { ClientPort, GatewayLinks } from '../clients/client-port.ts';
import { systemClock } from '../clock.ts';
import { gatewayTooNew } from '../engine/version-checks.ts';
import { ERRORS, errorText } from '../errors.ts';
import { portFor } from '../reports/status.ts';
import { Link } from './link.ts';
import { LINK_VERSION, type NodeReport } from './protocol.ts';
import { RecentMessages } from './recent-messages.ts';

const WRONG_VERSION = `ERR this node supports only version ${LINK_VERSION} of the gateway's protocol; run the same release on both`;
const TICK_MS = 1000;
const GATEWAY_ID = /^[\w-]{16,64}$/;

export class Links implements GatewayLinks {
  readonly messages: RecentMessages;
  readonly #port: ClientPort;
  readonly #links = new Set<Link>();
  readonly #stopTicks: () => void;

  constructor(port: ClientPort) {
    this.#port = port;
    this.messages = new RecentMessages(port);
    this.#stopTicks = systemClock.every(TICK_MS, () => {
      for (const link of this.#links) link.tick();
      this.messages.tick(this.#links.size > 0);
    });
  }

  get size(): number {
    return this.#links.size;
  }

  rejection(version: string, gatewayId: string): string | null {
    const { engine } = this.#port;
    if (version !== String(LINK_VERSION) || !GATEWAY_ID.test(gatewayId)) return WRONG_VERSION;
    // A node knows the version of the cluster only from its log.
    if (engine.store.format >= FORMAT_OF.linkedWrites) return null;
    return engine.caughtUp ? gatewayTooNew(engine.store.format) : errorText(ERRORS.loading);
  }

  add(socket: Socket, gatewayId: string): Link {
    const link = new Link(this.#port, this.messages, socket, gatewayId, (secure) => this.#report(secure));
    this.#links.add(link);
    this.messages.tick(true);
    socket.on('close', () => this.#links.delete(link));
    return link;
  }

  close(): void {
    this.#stopTicks();
    for (const link of this.#links) link.close();
  }

  #report(secure: boolean): NodeReport {
    const { engine } = this.#port;
    const { clusterId, state, term, leader, members } = engine.status();
    const isReady =
      state === 'member' && leader !== null && engine.caughtUp && engine.freshness === 'current';
    const others = members.flatMap(({ self, client, url }) => {
      if (self || client === null) return [];
      return [
        { host: isWildcard(client.host) ? hostOf(url) : client.host, port: portFor({ secure }, client) },
      ];
    });
    return {
      cluster: hashOf(engine.store.shard.state?.shards[0]?.clusterId ?? clusterId),
      shard: hashOf(clusterId),
      term,
      role: isReady ? (engine.leading ? 'leader' : 'follower') : 'none',
      time: engine.now(),
      members: isReady ? others : null,
    };
  }
}

/** Without a cluster secret, the id itself can admit a node. */
function hashOf(clusterId: string): string {
  return hash('sha256', `gateway ${clusterId}`, 'base64url');
}
