/** The nodes of one server or cluster of `kvorum/testing`: their faults, their time and their leader. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterPendingInput, sendToParent } from '../../../common/ipc.ts';
import type { EndedLeases, Layout, NodeAction, Ports, Supervisor } from '../../../test-server/protocol.ts';
import { retry } from '../../../time/retry.ts';
import { Forwarder } from './forwarder.ts';
import { layOut, reservePorts } from './layout.ts';
import type { TestNode } from './test-node.ts';

const POLL_MS = 5;
/** The longest wait for a leader or a node. */
const WAIT_MS_MAX = 60_000;
/**
 * A new connection waits this long for a leader, about as long as with the supplied configuration of HAProxy.
 */
const CONNECT_MS_MAX = 10_000;
/** A node that takes longer to prove its state may be waiting for a leader that has failed. */
const PROOF_MS_MAX = 1000;

export class TestCluster implements Supervisor {
  #directory: string | null = null;
  #nodes: readonly TestNode[] = [];
  /** The forwarders that lead to the leader. */
  readonly #front: Forwarder[] = [];
  #search: Promise<TestNode> | null = null;
  #gateway: Promise<number> | null = null;
  #timeOffsetMs = 0;
  /** Time that was advanced, but that no leader has counted against leases yet. */
  #owedLeaseMs = 0;
  #losesNextReply = false;
  #isClosed = false;

  async prepare(size: number | null, args: readonly string[]): Promise<Layout> {
    const directory = (this.#directory = mkdtempSync(join(tmpdir(), 'kvorum-testing-')));
    this.#nodes = await layOut(directory, size ?? 1, args);
    for (const node of this.#nodes) node.onReplyLost = () => void this.#setLosesNextReply(false);
    const front = size === null ? this.#node('n1').ports : await this.#openFront();
    return {
      directory,
      front,
      nodes: this.#nodes.map(({ id, ports }) => ({ id, ...ports })),
    };
  }

  async #openFront(): Promise<Ports> {
    const ports = await reservePorts();
    for (const kind of ['port', 'httpPort'] as const) {
      const forwarder = new Forwarder({
        port: ports[kind],
        target: async () => {
          const leader = await this.#findLeader(CONNECT_MS_MAX);
          return { id: leader.id, port: leader.ports[kind] };
        },
        isCut: (_from, to) => this.#node(to).isFrozen || this.#node(to).isIsolated,
      });
      this.#front.push(forwarder);
      await forwarder.listen();
    }
    return ports;
  }

  async restore(): Promise<void> {
    for (const node of this.#nodes) {
      node.isIsolated = false;
      await this.#launch(node);
      if (node.isFrozen) node.setFrozen(false);
    }
    await this.#settle(this.#nodes);
  }

  async reset(): Promise<void> {
    this.#timeOffsetMs = this.#owedLeaseMs = 0;
    this.#losesNextReply = false;
    await this.restore();
    await this.#configureAll();
    await Promise.all(this.#nodes.map((node) => node.controls.call('unpause')));
    await this.#change((leader) => leader.controls.call('clear'));
  }

  async advanceTime(ms: number): Promise<void> {
    this.#timeOffsetMs += ms;
    this.#owedLeaseMs += ms;
    await this.#configureAll();
    await this.#expire();
  }

  loseNextReply(): Promise<void> {
    return this.#setLosesNextReply(true);
  }

  async act(id: string, action: NodeAction): Promise<void> {
    const node = this.#node(id);
    if (action === 'kill' || action === 'stop') return node.end(action);
    if (action === 'start') await this.#launch(node);
    else node.setFrozen(action === 'freeze');
    if (action === 'freeze') this.#closeCutConnections();
    else await this.#settle([node]);
  }

  async leader(): Promise<string> {
    return (await this.#findLeader(WAIT_MS_MAX)).id;
  }

  async transfer(to: string | null): Promise<string> {
    if (to !== null && !this.#node(to).isAvailable)
      throw new Error(`transfer(): ${to} is not running, or is frozen or isolated`);
    if (this.#nodes.filter((node) => node.isAvailable).length < 2)
      throw new Error('transfer() needs two nodes that run and are neither frozen nor isolated');
    const former = await this.leader();
    await this.#atLeader(async (leader) => {
      if (to === null ? leader.id === former : leader.id !== to) await leader.controls.call('transfer', to);
    });
    await this.#settle(this.#nodes.filter((node) => node.isAvailable));
    return this.leader();
  }

  isolate(id: string): void {
    this.#node(id).isIsolated = true;
    this.#closeCutConnections();
  }

  async heal(): Promise<void> {
    for (const node of this.#nodes) node.isIsolated = false;
    await this.#settle(this.#nodes.filter((node) => node.isAvailable));
  }

  gateway(): Promise<number> {
    const ports = this.#nodes.map(({ ports }) => ports.port);
    return (this.#gateway ??= import('./test-gateway.ts').then(({ startGateway }) => startGateway(ports)));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#nodes.map((node) => node.end('kill')));
    if (this.#directory !== null) rmSync(this.#directory, { recursive: true, force: true });
    process.exit();
  }

  get #hasMajority(): boolean {
    return 2 * this.#nodes.filter((node) => node.isAvailable).length > this.#nodes.length;
  }

  #node(id: string): TestNode {
    const node = this.#nodes.find((each) => each.id === id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  async #launch(node: TestNode): Promise<void> {
    if (node.isRunning) return;
    while (node.isExiting) await node.exited;
    if (this.#isClosed) throw new Error('the nodes are closed');
    const launched = node.launch();
    void this.#configure(node);
    await launched;
  }

  async #setLosesNextReply(loses: boolean): Promise<void> {
    this.#losesNextReply = loses;
    await this.#tellAll(({ controls }) => controls.call('setLosesNextReply', loses));
  }

  #configureAll(): Promise<void> {
    return this.#tellAll((node) => this.#configure(node));
  }

  async #configure({ controls }: TestNode): Promise<void> {
    await Promise.allSettled([
      controls.call('setTimeOffset', this.#timeOffsetMs),
      controls.call('setLosesNextReply', this.#losesNextReply),
    ]);
  }

  /** A frozen node gets the call when it resumes. One that exits is configured at its next start. */
  async #tellAll(call: (node: TestNode) => Promise<void>): Promise<void> {
    for (const node of this.#nodes.filter(({ isRunning }) => isRunning)) {
      const sent = call(node).catch(() => {});
      if (!node.isFrozen) await sent;
    }
  }

  #closeCutConnections(): void {
    for (const forwarder of [...this.#front, ...this.#nodes.map((node) => node.forwarder)])
      forwarder?.closeCutConnections();
  }

  /**
   * Waits until the nodes serve requests. One that can't reach a majority only has to listen. Rejects with
   * the error of a node that fails.
   */
  async #settle(nodes: readonly TestNode[]): Promise<void> {
    const settle = async (node: TestNode): Promise<void> => {
      await keepTrying(`${node.id} is not ready`, WAIT_MS_MAX, async () => {
        if (!node.isRunning || node.isFrozen) return;
        await prove(node, node.isAvailable && this.#hasMajority ? 'serve' : 'listen');
      });
      if (node.failure !== null) throw new Error(node.failure);
    };
    await Promise.all(nodes.map(settle));
    if (this.#owedLeaseMs > 0) await this.#expire();
  }

  /** Removes what the advanced time has expired. Without a majority, that is left to `#settle`. */
  async #expire(): Promise<void> {
    if (!this.#hasMajority) return;
    await this.#change(async ({ controls }) => {
      const ms = this.#owedLeaseMs;
      this.#owedLeaseMs = 0;
      await controls.call('advanceLeases', ms).catch((error: unknown) => {
        // If the outcome is unknown, leases may end early. They never outlive the advanced time.
        this.#owedLeaseMs += ms;
        throw error;
      });
      await controls.call('awaitExpiry');
    });
  }

  /** Changes the data at the leader, and waits until the news is on its way to all clients. */
  async #change(action: (leader: TestNode) => Promise<void>): Promise<void> {
    const ended = new Set<number>();
    await this.#atLeader(async (leader) => {
      for (const id of await leader.controls.call('leaseIds')) ended.add(id);
      await action(leader);
      for (const id of await leader.controls.call('leaseIds')) ended.delete(id);
    });
    sendToParent({ endedLeases: [...ended] } satisfies EndedLeases);
    const available = this.#nodes.filter((node) => node.isAvailable);
    await Promise.allSettled(available.map(({ controls }) => controls.call('notifyClients')));
    await afterPendingInput();
  }

  #findLeader(limitMs: number): Promise<TestNode> {
    return keepTrying('there is no leader', limitMs, async () => {
      // Hundreds of clients may reconnect together.
      const leader = await (this.#search ??= this.#searchOnce().finally(() => (this.#search = null)));
      if (!leader.isAvailable) throw new Error(`${leader.id} has failed`);
      return leader;
    });
  }

  async #searchOnce(): Promise<TestNode> {
    const available = this.#nodes.filter((node) => node.isAvailable);
    try {
      return await Promise.any(available.map((node) => prove(node, 'lead').then(() => node)));
    } catch {
      const failures = this.#nodes.flatMap(({ failure }) => failure ?? []);
      const count = `${available.length} of ${this.#nodes.length} nodes run and are neither frozen nor isolated`;
      throw new Error([count, ...failures].join('; '));
    }
  }

  /** Repeats the action if leadership changes during it. */
  async #atLeader(action: (leader: TestNode) => Promise<void>): Promise<void> {
    await keepTrying('the leader has not done that', WAIT_MS_MAX, async () =>
      within(WAIT_MS_MAX, action(await this.#findLeader(WAIT_MS_MAX))),
    );
  }
}

function prove(node: TestNode, state: 'listen' | 'serve' | 'lead'): Promise<void> {
  return within(PROOF_MS_MAX, node.controls.call(state));
}

async function within(limitMs: number, reply: Promise<void>): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error('no reply')), limitMs);
  });
  await Promise.race([reply, timeout]).finally(() => clearTimeout(timer));
}

function keepTrying<T>(problem: string, timeoutMs: number, attempt: () => Promise<T>): Promise<T> {
  const giveUp = (cause: Error): Error =>
    new Error(`${problem} after ${timeoutMs / 1000} s: ${cause.message}`, { cause });
  return retry({ pauseMs: POLL_MS, timeoutMs }, attempt, () => true, giveUp);
}
