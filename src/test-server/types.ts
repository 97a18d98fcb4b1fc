/** The interface of `kvorum/testing`. Each promise resolves when its effect is visible. */

export interface ServerOptions {
  /** Flags of `kvorum serve`, or directives of its configuration file, such as `['--maxmemory', '10mb']`. */
  readonly args?: readonly string[] | undefined;
}

export interface ClusterOptions extends ServerOptions {
  /** The number of nodes, 1 to 9. Default: 3. */
  readonly nodes?: number | undefined;
}

/** Addresses on loopback. They stay the same after a restart. */
export interface Addresses {
  /** For Redis clients: `redis://127.0.0.1:PORT`. */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  /** For `connect()` and the HTTP API. */
  readonly httpUrl: string;
  /** For `@upstash/redis` and the libraries that use it. Any token is accepted. */
  readonly upstashUrl: string;
}

/** One process of `kvorum serve`. */
export interface TestNode extends Addresses {
  readonly id: string;
  /** The node's log from all its starts: at least the last million characters. */
  readonly log: string;
  /** Crashes the node with SIGKILL. Its data stays. */
  kill(): Promise<void>;
  /** Stops the node gracefully with SIGTERM. Its data stays. */
  stop(): Promise<void>;
  /** Starts the node again. Waits until it serves requests or, without a majority, until it listens. */
  start(): Promise<void>;
  /** Suspends the node with SIGSTOP. Its connections stay open, and get no replies. */
  freeze(): Promise<void>;
  /** Ends `freeze`, and waits like `start`. */
  resume(): Promise<void>;
}

/** What a server and a cluster have in common. */
export interface TestService extends Addresses, AsyncDisposable {
  /**
   * Undoes all faults and the advanced time, and removes all keys, functions, leases and idempotency keys.
   * Keeps what clients set up only once: connections, sessions, scripts, users and the settings of `CONFIG
   * SET`.
   */
  reset(): Promise<void>;
  /**
   * Moves the time of keys, fields, leases, streams and `TIME` forward, and waits until what has expired is
   * removed. Timeouts of blocking commands are not affected.
   */
  advanceTime(ms: number): Promise<void>;
  /**
   * Applies the next successful write of any client, and then closes its connection instead of replying.
   * A write counts if it may change a key, publishes a message or grants a lease. Those that clients send on
   * their own, such as `SCRIPT LOAD` and the renewal of a lease, do not.
   */
  loseNextReply(): Promise<void>;
  /**
   * Returns the address of a `kvorum gateway`, which the first call starts. Its Redis clients see the loss of
   * a node only as a pause.
   */
  gateway(): Promise<Pick<Addresses, 'url' | 'host' | 'port'>>;
  /** Kills all nodes, and deletes their data. This also happens when the test's process ends. */
  close(): Promise<void>;
}

export interface TestServer extends TestService, TestNode {}

/** Its addresses lead each new connection to the leader, as a load balancer does. */
export interface TestCluster extends TestService {
  readonly nodes: readonly TestNode[];
  /** Waits for a leader that has a majority. */
  leader(): Promise<TestNode>;
  /** Transfers leadership to this node, or else to any other, and returns the new leader. */
  transfer(to?: TestNode): Promise<TestNode>;
  /** Cuts a node off from the other nodes. Clients can still reach it at its own addresses. */
  isolate(node: TestNode): Promise<void>;
  /** Ends the isolation of all nodes, and waits until they serve requests. */
  heal(): Promise<void>;
}
