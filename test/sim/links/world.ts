/**
 * Simulates the protocol between a gateway and nodes. Links break at any byte, the old side of a link keeps
 * delivering, and leaders crash or are deposed with proposals in flight. Every client must receive the same
 * bytes as from a node that never fails, and all nodes must reach the same state.
 */
import { setImmediate } from 'node:timers/promises';
import { Client, type ClientOwner } from '../../../src/gateway/client.ts';
import { Memory } from '../../../src/gateway/memory.ts';
import type { NodeLink } from '../../../src/gateway/node-link.ts';
import { Connection } from '../../../src/server/clients/connection.ts';
import { FRAME, FrameReader, FrameWriter, type NodeReport } from '../../../src/server/links/protocol.ts';
import { Random } from '../random.ts';
import { FakeSocket, type LogEntry, SimulatedNode } from './node.ts';
import { scriptsOf, SUBSCRIBER } from './scripts.ts';

const STEPS_MAX = 200_000;
const FAULTS = 30;
const GATEWAY_ID = 'simulated-gateway';

/** Both ends of a link, with the bytes on their way. */
class Wire {
  readonly frames = new FrameWriter(queueMicrotask, (bytes) => (this.toNode += bytes.toString('latin1')));
  readonly socket = new FakeSocket();
  readonly reader: FrameReader;
  report: NodeReport | null = null;
  messages = '';
  toNode = '';

  constructor(node: SimulatedNode, world: World) {
    const link = node.links.add(this.socket.asSocket, GATEWAY_ID);
    this.socket.on('data', (bytes: Buffer) => link.receive(bytes, bytes.length));
    this.reader = new FrameReader((frame) => {
      if (frame.type === FRAME.status) this.report = JSON.parse(frame.payload.toString()) as NodeReport;
      else if (frame.type === FRAME.messages) this.messages = frame.payload.toString();
      else world.clients.find(({ attempt }) => attempt === frame.attempt)?.onFrame(this.asLink, frame);
    });
  }

  get asLink(): NodeLink {
    return this as unknown as NodeLink;
  }
}

interface Application {
  readonly socket: FakeSocket;
  unsent: string;
}

class World implements ClientOwner {
  readonly memory = new Memory(Infinity, new Set());
  readonly clients: Client[] = [];
  readonly applications: Application[] = [];
  readonly nodes = [new SimulatedNode(), new SimulatedNode()];
  readonly log: LogEntry[] = [];
  readonly #random: Random;
  /** Whether the clients connect to the node itself. */
  readonly #isDirect: boolean;
  /** The links that the gateway has left. */
  readonly #oldWires: Wire[] = [];
  #leader = this.nodes[0]!;
  #wire: Wire;
  #term = 1;
  #attempts = 0;

  constructor(random: Random, isDirect: boolean) {
    this.#random = random;
    this.#isDirect = isDirect;
    this.#leader.lead(this.#term);
    // A node accepts a link only when its log has the version of the cluster.
    while (this.log.length === 0) this.#runLeader();
    this.#wire = new Wire(this.#leader, this);
  }

  onDetached(): void {}

  onEnded(): void {
    throw new Error('a client was closed');
  }

  connect(script: string): void {
    const socket = new FakeSocket();
    const number = this.applications.push({ socket, unsent: script });
    const { port } = this.#leader;
    if (this.#isDirect) port.connections.set(number, new Connection(port, socket.asSocket, number));
    else this.clients.push(new Client(this, socket.asSocket, { number, position: 0 }));
  }

  /** Runs until `isDone`. */
  async run(faults: number, isDone: () => boolean): Promise<void> {
    const random = this.#random;
    let left = faults;
    for (let step = 0; !isDone(); step++) {
      if (step === STEPS_MAX) throw new Error('the clients make no progress');
      if (left > 0 && random.chance(0.02)) {
        left--;
        await random.pick([this.#breakLink, this.#breakLink, this.#changeLeader])();
      }
      random.pick([this.#send, this.#sendToNode, this.#sendToGateway, this.#runLeader, this.#runOthers])();
      await setImmediate();
    }
  }

  /** Lets everything arrive that the old links still hold. */
  async settle(): Promise<void> {
    for (const wire of this.#oldWires) wire.socket.receive(this.#take(wire, 'toNode', Infinity));
    let steps = 0;
    await this.run(0, () => ++steps > 100 && this.#leader.proposals.length === 0);
    for (const node of this.nodes) node.catchUpWith(this.log);
  }

  #take<Name extends string>(holder: Record<Name, string>, name: Name, length?: number): string {
    const text = holder[name].slice(0, length ?? this.#random.pick([10, 60, 300, 100_000]));
    holder[name] = holder[name].slice(text.length);
    return text;
  }

  readonly #send = (): void => {
    const application = this.#random.pick(this.applications);
    if (!application.socket.isPaused) application.socket.receive(this.#take(application, 'unsent'));
  };

  readonly #sendToNode = (): void => this.#wire.socket.receive(this.#take(this.#wire, 'toNode'));

  readonly #sendToGateway = (): void => {
    const wire = this.#wire;
    const bytes = Buffer.from(this.#take(wire.socket, 'written'), 'latin1');
    wire.reader.push(bytes, bytes.length);
    for (const client of this.clients)
      if (client.attempt === 0 && wire.report !== null)
        client.attach(wire.asLink, wire.report, ++this.#attempts);
  };

  readonly #runLeader = (): void => {
    this.#leader.tick();
    if (this.#random.chance(0.5)) this.#leader.confirmRounds();
    this.#commit(this.#random.below(2));
    this.#leader.catchUpWith(this.log);
  };

  readonly #runOthers = (): void => {
    const random = this.#random;
    const node = random.pick(this.nodes);
    node.tick();
    node.catchUpWith(this.log, node.store.appliedIndex + 1);
    if (this.#oldWires.length === 0 || !random.chance(0.1)) return;
    const wire = random.pick(this.#oldWires);
    if (random.chance(0.2)) wire.socket.destroy();
    else wire.socket.receive(this.#take(wire, 'toNode'));
  };

  #commit(count: number): void {
    for (const payload of this.#leader.proposals.splice(0, count))
      this.log.push({ term: this.#term, payload });
  }

  readonly #breakLink = async (): Promise<void> => {
    this.#oldWires.push(this.#wire);
    for (const client of this.clients) client.detach();
    this.#wire = new Wire(this.#leader, this);
  };

  /** Some of the old leader's proposals survive it. */
  readonly #changeLeader = async (): Promise<void> => {
    const old = this.#leader;
    this.#commit(this.#random.below(3));
    this.#term++;
    for (const node of this.nodes) node.follow(this.#term);
    this.#leader = this.nodes.find((node) => node !== old)!;
    if (this.#random.chance(0.5)) {
      await old.close();
      this.nodes[this.nodes.indexOf(old)] = new SimulatedNode();
    }
    this.#leader.catchUpWith(this.log);
    this.#leader.lead(this.#term);
    await this.#breakLink();
  };

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close()));
  }
}

const END = '$3\r\nend\r\n';
const SUBSCRIBED = ':2\r\n';

/** Returns what each client has received, and the keys. */
async function play(seed: number, isDirect: boolean): Promise<unknown> {
  await using world = new World(Random.of(seed, 'world'), isDirect);
  const faults = isDirect ? 0 : FAULTS;
  world.connect(SUBSCRIBER);
  const [subscriber, ...others] = await start(world, seed, faults);
  const haveEnded = (): boolean => others.every(({ socket }) => socket.written.endsWith(END));
  await world.run(faults, haveEnded);
  subscriber!.unsent = 'RESET\r\nECHO end\r\n';
  await world.run(0, () => subscriber!.socket.written.endsWith(END));
  await world.settle();
  const [one, other] = world.nodes.map(({ store }) => JSON.stringify(store.digest()));
  if (one !== other) throw new Error('the nodes have different states');
  world.connect(
    `${[0, 1, 2, 3, 4].map((database) => `SELECT ${database}\r\n${READ_ALL}`).join('')}ECHO end\r\n`,
  );
  await world.run(0, () => world.applications.at(-1)!.socket.written.endsWith(END));
  return world.applications.map(({ socket }) =>
    socket.written.replaceAll(/v{1000,}/g, ({ length }) => `v×${length}`),
  );
}

const READ_ALL =
  'DBSIZE\r\nMGET a b c\r\nLRANGE list 0 -1\r\nLLEN long\r\nLRANGE jobs 0 -1\r\nLRANGE done 0 -1\r\n';

async function start(world: World, seed: number, faults: number): Promise<Application[]> {
  await world.run(faults, () => world.applications[0]!.socket.written.endsWith(SUBSCRIBED));
  for (const script of scriptsOf(Random.of(seed, 'scripts'))) world.connect(`${script}ECHO end\r\n`);
  return [...world.applications];
}

export async function runSeed(seed: number): Promise<{ expected: unknown; received: unknown }> {
  return { expected: await play(seed, true), received: await play(seed, false) };
}
