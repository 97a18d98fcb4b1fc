/**
 * Nodes as containers of the project's image, one each, in their own network:
 *
 *     clients of this machine ──▶ published port ──▶ bridge ──▶ n1   n2   n3
 *                                                                └────┴────┘  kvorum-test-…: nodes only
 *
 * Clients connect through Docker's default bridge, and nodes talk over the named network. So a fault between
 * the nodes does not affect the clients, which is the hard case: clients can still ask a node that has lost
 * the others.
 *
 * Node.js is process 1 in the containers, as in the compose file: the image's entry point handles SIGTERM and
 * starts no children.
 */
import { mkdtemp, rmdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  getContainerRuntimeClient,
  GenericContainer,
  Network,
  type StartedNetwork,
  Wait,
} from 'testcontainers';
import { freePort } from '../../support/ports.ts';
import { run } from '../../support/processes.ts';
import { until } from '../../support/wait.ts';
import { asRoot, mountDisk, unmountDisk } from '../../support/faults/disks.ts';
import {
  type Direction,
  type Machine,
  type MachineOptions,
  type Machines,
  SECRET,
  type Settings,
  statusOf,
} from '../../support/faults/machines.ts';

/** Image that the compose file builds from the project's Dockerfile. */
export const IMAGE = 'kvorum:local';
/** Label of every container that these tests create, so that cleanup touches no others. */
export const LABEL = 'kvorum.test';
/** Sorts after "bridge": Docker publishes a container's ports through the network whose name comes first. */
export const NETWORK_PREFIX = 'kvorum-test-';
const CLIENT_PORT = 6380;
const HTTP_PORT = 7380;
/** Timeout for a node to transfer leadership and close its log. */
const STOP_SECONDS_MAX = 20;
/** The image's user `node`. */
const UID = 1000;

export interface ContainerOptions extends MachineOptions {
  /** Returns the host directories to mount into a node's container. */
  readonly mounts?: (id: string) => BindMounts;
  /** The URL, in the container, of a module that Node.js loads before the program. */
  readonly preload?: string;
}

interface Container extends Machine {
  /** Settings that make the node a member of a cluster, and additional ones. */
  readonly settings: Settings;
  /** Id of the container; `null` before the first start. */
  docker: string | null;
  up: boolean;
  /** Where the node's own file system is mounted on the host. */
  disk?: string;
}

type BindMounts = Parameters<GenericContainer['withBindMounts']>[0];
type Runtime = Awaited<ReturnType<typeof getContainerRuntimeClient>>;
type Handle = ReturnType<Runtime['container']['getById']>;

/** Returns the URL at which the other nodes reach this one. */
function urlOf(id: string): string {
  return `http://${id}:${HTTP_PORT}`;
}

export class Containers implements Machines {
  readonly all: Container[] = [];
  readonly #runtime: Runtime;
  readonly #network: StartedNetwork;
  readonly #subnet: string;
  readonly #options: ContainerOptions;
  #added = 0;

  private constructor(runtime: Runtime, network: StartedNetwork, subnet: string, options: ContainerOptions) {
    this.#runtime = runtime;
    this.#network = network;
    this.#subnet = subnet;
    this.#options = options;
  }

  static async create(options: ContainerOptions): Promise<Containers> {
    const runtime = await getContainerRuntimeClient();
    const name = `${NETWORK_PREFIX}${process.pid}-${Date.now()}`;
    const network = await new Network({ nextUuid: () => name }).start();
    const subnet = await run('docker', [
      'network',
      'inspect',
      '--format',
      '{{(index .IPAM.Config 0).Subnet}}',
      name,
    ]);
    const machines = new Containers(runtime, network, subnet.trim(), options);
    for (let cluster = 0; cluster < (options.clusters ?? 1); cluster++) {
      const ids = Array.from({ length: options.size }, (_, at) => `n${cluster * options.size + at + 1}`);
      const peers = ids.map((id) => `${id}=${urlOf(id)}`).join(',');
      for (const id of ids) await machines.#add({ KVORUM_PEERS: peers, ...options.settings?.(id) });
    }
    return machines;
  }

  get up(): Machine[] {
    return this.all.filter(({ up }) => up);
  }

  async start(machine: Machine): Promise<void> {
    const container = this.#container(machine);
    if (container.docker === null) container.docker = await this.#create(container);
    else await this.#handle(machine).start();
    container.up = true;
    await until(`${machine.id} to respond`, async () => {
      const { State: state } = await this.#handle(machine).inspect();
      if (!state.Running)
        throw new Error(`${machine.id} exited with code ${state.ExitCode}:\n${await this.log(machine)}`);
      return (await statusOf(machine)) !== null;
    });
  }

  async join(via: Machine, settings: Settings = {}): Promise<Machine> {
    return this.#add({ KVORUM_JOIN: urlOf(via.id), ...settings });
  }

  async discard(machine: Machine): Promise<void> {
    const container = this.#container(machine);
    this.all.splice(this.all.indexOf(container), 1);
    if (container.docker !== null) await this.#remove(container.docker);
  }

  async #remove(id: string): Promise<void> {
    await this.#runtime.container.getById(id).remove({ force: true, v: true });
  }

  async #add(settings: Settings): Promise<Container> {
    const [port, httpPort] = [await freePort(), await freePort()];
    this.#added += 1;
    const id = `n${this.#added}`;
    const container = { id, port, httpPort, settings, docker: null, up: false };
    this.all.push(container);
    return container;
  }

  /** Creates and starts a container. Returns its id. */
  async #create(own: Container): Promise<string> {
    const { id, port, httpPort, settings } = own;
    const container = new GenericContainer(IMAGE)
      .withNetwork(this.#network)
      .withNetworkAliases(id)
      .withLabels({ [LABEL]: id })
      .withExposedPorts({ container: CLIENT_PORT, host: port }, { container: HTTP_PORT, host: httpPort })
      .withEnvironment({
        KVORUM_ID: id,
        KVORUM_HTTP_URL: urlOf(id),
        KVORUM_ANNOUNCE: `127.0.0.1:${port}`,
        KVORUM_CLUSTER_SECRET: SECRET,
        // The clients of these tests send no password. The ports are only open on this machine.
        KVORUM_INSECURE: 'true',
        ...settings,
      })
      // Waits for the first line of the node's log; `start` waits for the first HTTP response.
      .withWaitStrategy(Wait.forLogMessage(/./));
    const { dist, preload } = this.#options;
    const mounts = this.#options.mounts?.(id) ?? [];
    if (dist !== undefined) container.withCopyDirectoriesToContainer([{ source: dist, target: '/app/dist' }]);
    // Avoid NODE_OPTIONS, which would also affect the health check and the CLI.
    if (preload !== undefined)
      container.withEntrypoint(['node', '--import', preload, '/app/dist/cli/main.js']).withCommand(['serve']);
    if (this.#options.ownDisks === true) {
      // A tmpfs managed by Docker would lose its content when the container is killed.
      const disk = await mkdtemp(join(tmpdir(), NETWORK_PREFIX));
      await mountDisk(disk, UID);
      own.disk = disk;
      mounts.push({ source: disk, target: '/data' });
    }
    return (await container.withBindMounts(mounts).start()).getId();
  }

  async kill(machine: Machine): Promise<void> {
    this.#container(machine).up = false;
    const handle = this.#handle(machine);
    await handle.kill({ signal: 'SIGKILL' });
    await handle.wait();
  }

  async stop(machine: Machine): Promise<number> {
    this.#container(machine).up = false;
    const handle = this.#handle(machine);
    await handle.stop({ t: STOP_SECONDS_MAX });
    return (await handle.inspect()).State.ExitCode;
  }

  async pause(machine: Machine): Promise<void> {
    await this.#handle(machine).pause();
  }

  async resume(machine: Machine): Promise<void> {
    await this.#handle(machine).unpause();
  }

  async disconnect(machine: Machine): Promise<void> {
    const network = this.#runtime.network.getById(this.#network.getId());
    await network.disconnect({ Container: this.#handle(machine).id });
  }

  async reconnect(machine: Machine): Promise<void> {
    const network = this.#runtime.network.getById(this.#network.getId());
    // Disconnecting removed the alias as well.
    await network.connect({
      Container: this.#handle(machine).id,
      EndpointConfig: { Aliases: [machine.id] },
    });
  }

  async isolate(machine: Machine, direction: Direction): Promise<void> {
    if (direction !== 'out') await this.#firewall(machine, ['-A', 'INPUT', '-s', this.#subnet, '-j', 'DROP']);
    if (direction !== 'in') await this.#firewall(machine, ['-A', 'OUTPUT', '-d', this.#subnet, '-j', 'DROP']);
  }

  async cut(machine: Machine, others: readonly Machine[]): Promise<void> {
    const name = this.#network.getName();
    const inspected = await Promise.all(others.map((other) => this.#handle(other).inspect()));
    const addresses = inspected
      .map(({ NetworkSettings }) => NetworkSettings.Networks[name]?.IPAddress)
      .join();
    await this.#firewall(machine, ['-A', 'INPUT', '-s', addresses, '-j', 'DROP']);
    await this.#firewall(machine, ['-A', 'OUTPUT', '-d', addresses, '-j', 'DROP']);
  }

  diskOf(machine: Machine): string {
    return this.#container(machine).disk!;
  }

  async heal(machine: Machine): Promise<void> {
    await this.#firewall(machine, ['-F']);
  }

  /** Runs iptables in the container's own network. Its rules disappear when the container is killed. */
  async #firewall(machine: Machine, args: readonly string[]): Promise<void> {
    const { Pid: pid } = (await this.#handle(machine).inspect()).State;
    await asRoot('nsenter', '-t', `${pid}`, '-n', 'iptables', '-w', ...args);
  }

  async kvorum(machine: Machine, ...args: readonly string[]): Promise<string> {
    return run('docker', ['exec', this.#handle(machine).id, 'node', 'dist/cli/main.js', ...args]);
  }

  async log(machine: Machine): Promise<string> {
    return run('docker', ['logs', this.#handle(machine).id]);
  }

  async dispose(): Promise<void> {
    await Promise.all(
      this.all.map(async ({ docker, disk }) => {
        if (docker !== null) await this.#remove(docker);
        if (disk !== undefined) await unmountDisk(disk).then(() => rmdir(disk));
      }),
    );
    await this.#network.stop();
  }

  #handle(machine: Machine): Handle {
    const { docker } = this.#container(machine);
    if (docker === null) throw new Error(`${machine.id} was never started`);
    return this.#runtime.container.getById(docker);
  }

  #container(machine: Machine): Container {
    const container = this.all.find(({ id }) => id === machine.id);
    if (container === undefined) throw new Error(`${machine.id} is not one of these machines`);
    return container;
  }
}
