/** What a test's process and its supervisor tell each other. */

export interface Ports {
  readonly port: number;
  readonly httpPort: number;
}

export interface Layout {
  /** Contains the data directories of the nodes. */
  readonly directory: string;
  /** The ports that lead to the leader. */
  readonly front: Ports;
  readonly nodes: readonly (Ports & { readonly id: string })[];
}

/** A line of a node's log. */
export interface LogLine {
  readonly node: string;
  readonly line: string;
}

/** The ids of the leases that a reset or the advanced time has ended. */
export interface EndedLeases {
  readonly endedLeases: readonly number[];
}

export type NodeAction = 'kill' | 'stop' | 'start' | 'freeze' | 'resume';

/** The functions of the supervisor. Nodes are named by their ids. */
export interface Supervisor {
  /** Starts no node yet. `size`: null for a single server. */
  prepare(size: number | null, args: readonly string[]): Promise<Layout>;
  /** Starts all nodes, and undoes all faults. */
  restore(): Promise<void>;
  reset(): Promise<void>;
  advanceTime(ms: number): Promise<void>;
  loseNextReply(): Promise<void>;
  act(id: string, action: NodeAction): Promise<void>;
  leader(): Promise<string>;
  transfer(to: string | null): Promise<string>;
  isolate(id: string): void;
  heal(): Promise<void>;
  /** Returns the port of the gateway. */
  gateway(): Promise<number>;
  /** Never replies, because the supervisor exits. */
  close(): Promise<void>;
}
