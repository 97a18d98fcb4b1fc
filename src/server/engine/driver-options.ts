/** The settings and dependencies of the driver. */
import type { Node } from '../../raft/node.ts';
import type { Effect, Entry, Event, GroupId, Recovered } from '../../raft/types.ts';
import type { Call } from '../../store/command.ts';
import type { Transport } from '../../transport/transport.ts';
import type { MembersOptions } from '../health/members.ts';
import type { ClusterVersionOptions } from '../health/upgrade.ts';
import type { CrashHistory } from '../rescue/rescue.ts';
import type { FileStatus, NodeStatus, TlsStatus } from '../reports/status.ts';
import type { ReplicaCheckOptions } from './replica-check.ts';
import type { SnapshotterOptions } from './snapshotter.ts';

/** The part of the transport that the driver needs. */
export type Peers = Pick<
  Transport,
  'send' | 'flushWhileBusy' | 'setPeers' | 'connected' | 'problem' | 'cause' | 'urlOf' | 'fetchSnapshot'
>;
import type { Interruptions } from '../abandonment/interruptions.ts';

export interface DriverOptions
  extends MembersOptions,
    ClusterVersionOptions,
    Pick<SnapshotterOptions, 'wal' | 'clock' | 'snapshotEntries' | 'snapshotBytes'> {
  readonly group: GroupId;
  readonly clusterId: string;
  readonly recovered: Recovered;
  /** Without it, crash loops are not detected. */
  readonly crashes?: CrashHistory;
  readonly file?: { readonly status: FileStatus } | undefined;
  readonly tls?: { status(): TlsStatus } | null;
  readonly interruptions?: Interruptions;
  readonly heartbeatMs: number;
  /** Missing: 0. */
  readonly leaderPriority?: number;
  /** Missing: 1. */
  readonly databases?: number;
  /** The writes that a new cluster begins with: see `cluster/declarations.ts`. */
  readonly initialCalls?: readonly Call[];
  /** How members compare their data; without it they don't. */
  readonly compare?: Pick<ReplicaCheckOptions, 'everyMs' | 'ask'>;
  readonly fsync: NodeStatus['fsync'];
  /** Returns the state of scheduled backups, for the status. */
  readonly backup?: () => NodeStatus['backup'];
  readonly seed: number;
  /**
   * Settings that must be the same on every node, as members send them to each other; see
   * `shared-settings.ts`.
   */
  readonly settings: string;
  /** Called at most once, when the process must exit. The driver does nothing after that. */
  readonly onFatal: (error: unknown) => void;
  /** Called often while a slow request blocks the event loop and makes progress. */
  readonly onBusy?: () => void;
  /** Called once, when the node has processed its first few requests or entries. */
  readonly onLoad?: () => void;
  /** Returns how long an entry has taken, for a simulation in which the clock stands still meanwhile. */
  readonly simulatedApplyMs?: (entry: Entry) => number;
  /** False turns off `batching/delays.ts`, so that tests can show that no guarantee depends on it. */
  readonly delaysBatches?: boolean;
  /** Sees every step of the core, before its effects are carried out. */
  readonly onStepped?: (node: Node, event: Event, effects: readonly Effect[]) => void;
}
