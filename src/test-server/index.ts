/** `kvorum/testing`: real nodes for the tests of an application. */
import { inspect } from 'node:util';
import { afterPendingInput } from '../common/ipc.ts';
import { tooOld } from '../common/runtime.ts';
import type { Layout, NodeAction, Ports } from './protocol.ts';
import { SupervisorProcess } from './supervisor-process.ts';
import type {
  Addresses,
  ClusterOptions,
  ServerOptions,
  TestCluster,
  TestNode,
  TestServer,
  TestService,
} from './types.ts';

export type {
  Addresses,
  ClusterOptions,
  ServerOptions,
  TestCluster,
  TestNode,
  TestServer,
  TestService,
} from './types.ts';

const HOST = '127.0.0.1';
/** A century. Times in microseconds stay exact for about twice as long. */
const ADVANCE_MS_MAX = 100 * 365 * 24 * 3600 * 1000;

/** Starts a single node, and resolves when it serves requests. */
export async function startServer(options: ServerOptions = {}): Promise<TestServer> {
  checkOptions(options, ['args']);
  const supervisor = new SupervisorProcess();
  const layout = await supervisor.start(null, options.args ?? []);
  return Object.assign(nodeOf(supervisor, 'n1', layout.front), serviceOf(supervisor, layout));
}

/** Starts a cluster, and resolves when all its nodes serve requests. */
export async function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  checkOptions(options, ['nodes', 'args']);
  const { nodes: size = 3, args = [] } = options;
  if (!Number.isInteger(size) || size < 1) throw invalid('option nodes', size, 'a whole number from 1 to 9');
  const supervisor = new SupervisorProcess();
  const { caller } = supervisor;
  const layout = await supervisor.start(size, args);
  const nodes = layout.nodes.map(({ id, ...ports }) => nodeOf(supervisor, id, ports));
  const named = (id: string): TestNode => nodes.find((node) => node.id === id) as TestNode;
  const idOf = (call: string, node: TestNode): string => {
    if (nodes.includes(node)) return node.id;
    throw invalid(call, node, 'one of cluster.nodes, such as await cluster.leader()');
  };
  return {
    ...serviceOf(supervisor, layout),
    nodes: [...nodes],
    leader: async () => named(await caller.call('leader')),
    transfer: async (to) =>
      named(await caller.call('transfer', to === undefined ? null : idOf('transfer()', to))),
    isolate: async (node) => caller.call('isolate', idOf('isolate()', node)),
    heal: () => caller.call('heal'),
  };
}

function serviceOf(supervisor: SupervisorProcess, { front }: Layout): TestService {
  const close = (): Promise<void> => supervisor.close();
  let advancedMs = 0;
  return {
    ...addressesOf(front),
    async reset() {
      advancedMs = 0;
      await supervisor.caller.call('reset');
      await afterPendingInput();
    },
    async advanceTime(ms) {
      const leftMs = ADVANCE_MS_MAX - advancedMs;
      if (!Number.isInteger(ms) || ms < 0 || ms > leftMs)
        throw invalid('advanceTime()', ms, `a whole number of milliseconds from 0 to ${leftMs}`);
      advancedMs += ms;
      await supervisor.caller.call('advanceTime', ms);
      await afterPendingInput();
    },
    loseNextReply: () => supervisor.caller.call('loseNextReply'),
    async gateway() {
      const port = await supervisor.caller.call('gateway');
      return { url: `redis://${HOST}:${port}`, host: HOST, port };
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

function nodeOf({ caller, logs }: SupervisorProcess, id: string, ports: Ports): TestNode {
  const act = (action: NodeAction) => (): Promise<void> => caller.call('act', id, action);
  return {
    id,
    ...addressesOf(ports),
    get log() {
      return logs.get(id) ?? '';
    },
    kill: act('kill'),
    stop: act('stop'),
    start: act('start'),
    freeze: act('freeze'),
    resume: act('resume'),
  };
}

function addressesOf({ port, httpPort }: Ports): Addresses {
  const httpUrl = `http://${HOST}:${httpPort}`;
  return { url: `redis://${HOST}:${port}`, host: HOST, port, httpUrl, upstashUrl: `${httpUrl}/upstash` };
}

function checkOptions(options: ServerOptions, names: readonly string[]): void {
  const problem = tooOld(process.versions.node);
  if (problem !== null) throw new Error(problem);
  if (process.versions['pnp'] !== undefined)
    throw new Error("a node can't run with Yarn's Plug'n'Play; set nodeLinker: node-modules in .yarnrc.yml");
  const expected = `an object with ${names.join(' or ')}`;
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw invalid('options', options, expected);
  for (const name of Object.keys(options))
    if (!names.includes(name)) throw new TypeError(`${name} is not an option; expected ${expected}`);
  const { args = [] } = options;
  if (!Array.isArray(args) || !args.every((arg) => typeof arg === 'string'))
    throw invalid('option args', args, "an array of strings, such as ['--memory', '512mb']");
}

function invalid(what: string, value: unknown, expected: string): TypeError {
  return new TypeError(
    `${what}: ${inspect(value, { depth: Array.isArray(value) ? 0 : -1 })}; expected ${expected}`,
  );
}
