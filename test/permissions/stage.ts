/** The three-node cluster of the permissions test, and the faults that are injected into one of its nodes. */
import { Links } from '../cluster/links.ts';
import type { Source } from '../differential/group.ts';
import { Cluster, type NodeProcess, request, urlOf } from '../integration/cluster.ts';
import { change } from '../integration/members.ts';
import { ReplyError, RespClient, send, type WireReply } from '../support/resp-client.ts';
import { until } from '../support/wait.ts';

const SECRET = 'rights';
/** The password from the nodes' configuration. From the first trial on, the log contains a different one. */
export const CONFIGURED = 'configured';
const ADMIN = ['AUTH', 'admin', 'admin-password'];
const TIMEOUT_MS = 30_000;
/** Amount of data in MB that a node must read or receive before it knows the current rules. */
const FILLER_MB = 20;

/** Three nodes whose traffic to each other can be held back. */
export class Stage {
  readonly cluster: Cluster;
  readonly links: Links;
  #joined = 0;

  private constructor(cluster: Cluster, links: Links) {
    this.cluster = cluster;
    this.links = links;
  }

  static async start(): Promise<Stage> {
    const options = ['--proxy', '--fsync', 'never', '--cluster-secret', SECRET, '--password', CONFIGURED];
    // A long heartbeat, so that a busy machine causes no leader change.
    options.push('--heartbeat', '200');
    const stage = new Stage(new Cluster(options), new Links());
    try {
      await stage.#bootstrap();
    } catch (error) {
      await stage.kill();
      throw error;
    }
    return stage;
  }

  async #bootstrap(): Promise<void> {
    const { cluster, links } = this;
    await cluster.addPeers(3, (node) => links.proxy(node));
    await cluster.launchAll();
    const [, user = '', password = ''] = ADMIN;
    const made = ['ACL', 'SETUSER', user, 'on', `>${password}`, 'allkeys', 'allchannels', 'allcommands'];
    await send(await cluster.leader(), ['AUTH', CONFIGURED], made);
    const administrator = new Administrator(cluster.nodes[0]!);
    for (let at = 0; at < FILLER_MB; at += 1)
      await administrator.run('SET', `filling:${at}`, 'x'.repeat(1_000_000));
    administrator.close();
  }

  /** Returns a new node that is not started yet. */
  async newcomer(): Promise<NodeProcess> {
    this.#joined += 1;
    const id = `j${this.#joined}`;
    const node = await this.cluster.add(id);
    const url = await this.links.proxy(node);
    node.entry = ['--join', urlOf(await this.cluster.leader()), '--http-url', url, '--learner'];
    return node;
  }

  async kill(): Promise<void> {
    await this.cluster.killAll();
    await this.links.close();
  }

  async stop(): Promise<void> {
    await this.cluster.stop();
    await this.links.close();
  }
}

/** A client that retries every change until it is acknowledged. */
export class Administrator {
  readonly #node: NodeProcess;
  #client: RespClient | null = null;

  constructor(node: NodeProcess) {
    this.#node = node;
  }

  async run(...args: readonly string[]): Promise<void> {
    await until(`${args.join(' ').slice(0, 100)} to be done`, async () => {
      const reply = await this.#try(args).catch((error: unknown) => new ReplyError(String(error)));
      return !(reply instanceof ReplyError);
    });
  }

  async #try(args: readonly string[]): Promise<WireReply> {
    if (this.#client === null || this.#client.closed) {
      this.#client = await RespClient.connect(this.#node);
      await this.#client.send([ADMIN], TIMEOUT_MS);
    }
    const [reply = null] = await this.#client.send([args], TIMEOUT_MS);
    return reply;
  }

  close(): void {
    this.#client?.close();
  }
}

export interface Disturbance {
  readonly victim: (stage: Stage, source: Source) => Promise<NodeProcess>;
  readonly begin: (stage: Stage, victim: NodeProcess) => Promise<void>;
  readonly end: (stage: Stage, victim: NodeProcess) => Promise<void>;
  readonly after?: (stage: Stage, victim: NodeProcess) => Promise<void>;
  /** True if there is no majority during the disturbance, so that no change is possible. */
  readonly stopsAll?: true;
}

const follower = async ({ cluster }: Stage, source: Source): Promise<NodeProcess> =>
  source.pick(await cluster.followers());

/** Starts a node that cannot participate in the cluster yet. Resolves when the node is listening. */
async function wake({ cluster }: Stage, node: NodeProcess): Promise<void> {
  cluster.spawn(node);
  await until(
    `${node.id} to listen`,
    async () => (await request(node, 'GET /health').catch(() => null)) !== null,
  );
}

/** Clears the node's network faults, and waits until it knows a leader. */
async function settle({ cluster, links }: Stage, node: NodeProcess): Promise<void> {
  links.heal(node.id);
  await until(
    `${node.id} to know a leader`,
    async () => typeof (await cluster.status(node))?.leader === 'string',
  );
}

export const DISTURBANCES: Readonly<Record<string, Disturbance>> = {
  none: { victim: follower, begin: async () => {}, end: async () => {} },
  frozen: {
    victim: follower,
    begin: async (_, { process }) => void process?.kill('SIGSTOP'),
    end: async (_, { process }) => void process?.kill('SIGCONT'),
  },
  behind: {
    victim: follower,
    begin: async ({ links }, { id }) => links.hold(id, 'in'),
    end: settle,
  },
  'cut off': {
    victim: follower,
    begin: async ({ links }, { id }) => links.sever(id),
    end: settle,
  },
  restarted: {
    victim: follower,
    begin: async (stage, node) => {
      await stage.cluster.kill(node);
      stage.links.hold(node.id, 'in');
      await wake(stage, node);
    },
    end: settle,
  },
  joins: {
    victim: (stage) => stage.newcomer(),
    begin: wake,
    end: settle,
    after: async ({ cluster }, node) => {
      await change(cluster, `DELETE /v1/cluster/members/${node.id}`);
      await cluster.discard(node);
    },
  },
  'all restarted': {
    stopsAll: true,
    victim: follower,
    begin: async (stage, node) => {
      await stage.cluster.killAll();
      await wake(stage, node);
    },
    end: async (stage, node) => {
      await stage.cluster.launchAll(stage.cluster.nodes.filter((each) => each !== node));
      await settle(stage, node);
    },
  },
};
