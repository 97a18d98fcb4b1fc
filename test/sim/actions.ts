/**
 * Every fault and request that a simulated cluster can receive, as data. The nemesis only chooses the
 * actions. Each action is recorded with its time, so a run can be replayed from its list of actions, or from
 * a subset of the list. Shrinking a failing run relies on this.
 */
import { asNodeId, type MembershipChange, type Message, type NodeId } from '../../src/raft/types.ts';
import type { Cluster, SlowEntry, StoppedClocks } from './cluster.ts';
import { loseTail, putBack, wipe } from './corruption.ts';
import { beginQuiet } from './quiet.ts';
import type { NetworkConditions } from './network.ts';
import { describeChange } from './words.ts';

export type Action =
  | { readonly type: 'write'; readonly node: NodeId; readonly bytes: number; readonly slow?: SlowEntry }
  | { readonly type: 'read'; readonly node: NodeId; readonly mayUseLease?: boolean }
  /** Changes the setting. */
  | { readonly type: 'readLease'; readonly ms: number }
  /** A pause in which clocks may stand still, and after which a read is the first event. */
  | { readonly type: 'suspend'; readonly node: NodeId; readonly ms: number; readonly stops: StoppedClocks }
  /** The response to a forwarded request tells the node, `ms` later, what `from` has applied. */
  | { readonly type: 'commitNotice'; readonly node: NodeId; readonly from: NodeId; readonly ms: number }
  | { readonly type: 'transfer'; readonly node: NodeId; readonly to: NodeId | null }
  | { readonly type: 'crash'; readonly node: NodeId }
  | { readonly type: 'restart'; readonly node: NodeId }
  /** The other nodes detect that this node's process has died. */
  | { readonly type: 'noticeCrash'; readonly node: NodeId }
  | { readonly type: 'pause'; readonly node: NodeId; readonly ms: number }
  | { readonly type: 'clockRate'; readonly node: NodeId; readonly rate: number }
  | { readonly type: 'diskSpeed'; readonly node: NodeId; readonly minMs: number; readonly maxMs: number }
  /** Marks exactly these nodes as unhealthy, so that they should not be leader. */
  | { readonly type: 'unfit'; readonly nodes: readonly NodeId[] }
  /** The next disk write takes this much longer. */
  | { readonly type: 'diskStall'; readonly node: NodeId; readonly ms: number }
  /** Messages from any of `from` to any of `to` are lost until the network is healed. */
  | { readonly type: 'cut'; readonly from: readonly NodeId[]; readonly to: readonly NodeId[] }
  | { readonly type: 'heal' }
  /** A new node starts with an empty log. */
  | { readonly type: 'join'; readonly node: NodeId }
  /** An operator sends a membership change request to the node. */
  | { readonly type: 'change'; readonly node: NodeId; readonly change: MembershipChange }
  /** The end of the log is lost while the node is down. */
  | { readonly type: 'loseTail'; readonly node: NodeId }
  /** The data directory is lost while the node is down. */
  | { readonly type: 'wipe'; readonly node: NodeId }
  /** An operator copies the data directory. */
  | { readonly type: 'copy'; readonly node: NodeId }
  /** The data directory is replaced by its copy while the node is down. */
  | { readonly type: 'putBack'; readonly node: NodeId }
  | { readonly type: 'fillDisk'; readonly node: NodeId; readonly ms: number }
  /**
   * All faults stop for a while, except that these nodes stay down. The cluster must serve writes if it still
   * has a quorum.
   */
  | { readonly type: 'quiet'; readonly down: readonly NodeId[] }
  | { readonly type: 'weather'; readonly weather: NetworkConditions }
  /** The next message of this type on this link takes `ms`. */
  | {
      readonly type: 'delayNext';
      readonly from: NodeId;
      readonly to: NodeId;
      readonly message: Message['type'];
      readonly ms: number;
    };

export interface TimedAction {
  /** Virtual time in ms. */
  readonly at: number;
  readonly action: Action;
}

/**
 * Performs the action. An action that does not apply in the current state, such as crashing a node that is
 * already down, does nothing.
 */
export function perform(cluster: Cluster, action: Action): void {
  if (isSilent(action)) cluster.trace.note(cluster.now, null, describe(action));
  // Shrinking may have removed the `join` action of a node. Later actions on that node then do nothing.
  if (nodesOf(action).some((id) => !cluster.has(id))) return;
  if (disturbs(action)) cluster.disturbances += 1;
  switch (action.type) {
    case 'write': {
      const host = cluster.host(action.node);
      if (isAwake(cluster, action.node)) cluster.propose(host, action.bytes, action.slow);
      break;
    }
    case 'read':
      if (isAwake(cluster, action.node)) cluster.read(cluster.host(action.node), action.mayUseLease);
      break;
    case 'readLease':
      cluster.readLeaseMs = action.ms;
      break;
    case 'suspend':
      if (isAwake(cluster, action.node)) cluster.suspend(cluster.host(action.node), action.ms, action.stops);
      break;
    case 'commitNotice':
      cluster.sendCommitNotice(cluster.host(action.from), cluster.host(action.node), action.ms);
      break;
    case 'transfer':
      if (isAwake(cluster, action.node)) cluster.transfer(cluster.host(action.node), action.to);
      break;
    case 'crash':
      cluster.crash(cluster.host(action.node));
      break;
    case 'restart':
      cluster.restart(cluster.host(action.node));
      break;
    case 'noticeCrash':
      if (!cluster.host(action.node).isUp) cluster.reportDown(cluster.host(action.node));
      break;
    case 'pause':
      cluster.pause(cluster.host(action.node), action.ms);
      break;
    case 'clockRate':
      cluster.setClockRate(cluster.host(action.node), action.rate);
      break;
    case 'diskSpeed':
      cluster.host(action.node).diskSpeed = { minMs: action.minMs, maxMs: action.maxMs };
      break;
    case 'unfit':
      cluster.coverage.count('nodes that should not lead');
      cluster.unhealthy = new Set(action.nodes);
      break;
    case 'diskStall':
      cluster.coverage.count('disk stalls');
      cluster.host(action.node).stallMs = action.ms;
      break;
    case 'cut':
      for (const from of action.from) {
        for (const to of action.to) if (from !== to) cluster.network.cut(from, to);
      }
      break;
    case 'heal':
      cluster.network.heal();
      break;
    case 'join':
      cluster.join(action.node);
      break;
    case 'change': {
      const host = cluster.host(action.node);
      if (isAwake(cluster, action.node)) cluster.change(host, action.change);
      break;
    }
    case 'loseTail':
      loseTail(cluster, cluster.host(action.node));
      break;
    case 'wipe':
      wipe(cluster, cluster.host(action.node));
      break;
    case 'copy': {
      const host = cluster.host(action.node);
      if (!host.isImpostor) host.copy = host.disk.copy();
      break;
    }
    case 'putBack':
      putBack(cluster, cluster.host(action.node));
      break;
    case 'fillDisk':
      cluster.fillDisk(cluster.host(action.node), action.ms);
      break;
    case 'quiet':
      beginQuiet(cluster, action.down);
      break;
    case 'weather':
      cluster.network.weather = action.weather;
      break;
    case 'delayNext':
      cluster.network.delayNext(action.from, action.to, action.message, action.ms);
      break;
  }
}

/** Whether the action leaves no trace record of its own, so that {@link perform} has to add one. */
function isSilent({ type }: Action): boolean {
  switch (type) {
    case 'clockRate':
    case 'diskSpeed':
    case 'diskStall':
    case 'unfit':
    case 'cut':
    case 'heal':
    case 'weather':
    case 'copy':
    case 'fillDisk':
    case 'quiet':
    case 'commitNotice':
    case 'readLease':
    case 'suspend':
      return true;
    case 'change':
    case 'join':
    case 'loseTail':
    case 'wipe':
    case 'putBack':
    case 'write':
    case 'read':
    case 'transfer':
    case 'crash':
    case 'restart':
    case 'noticeCrash':
    case 'pause':
    case 'delayNext':
      return false;
  }
}

/** Whether the action may prevent the cluster from serving requests. */
export function disturbs({ type }: Action): boolean {
  return type !== 'write' && type !== 'read' && type !== 'copy' && type !== 'commitNotice';
}

function isAwake(cluster: Cluster, node: NodeId): boolean {
  const host = cluster.host(node);
  return host.isUp && host.pausedUntil <= cluster.now;
}

/** Formats the action in the syntax of the golden scripts. */
export function describe(action: Action): string {
  switch (action.type) {
    case 'write':
      return `write ${action.node} ${action.bytes} bytes${action.slow ? `, ${action.slow.ms.toFixed(0)} ms` : ''}`;
    case 'read':
      return `read ${action.node}${action.mayUseLease === true ? ', accepting a lease' : ''}`;
    case 'readLease':
      return `read-lease ${duration(action.ms)}`;
    case 'suspend':
      return `suspend ${action.node} ${duration(action.ms)}, stopped clocks: ${action.stops}`;
    case 'commitNotice':
      return `applied ${action.from} ${action.node} ${duration(action.ms)}`;
    case 'transfer':
      return `transfer ${action.node}${action.to === null ? '' : ` to ${action.to}`}`;
    case 'crash':
      return `crash ${action.node}`;
    case 'restart':
      return `restart ${action.node}`;
    case 'noticeCrash':
      return `notice ${action.node}`;
    case 'pause':
      return `pause ${action.node} ${duration(action.ms)}`;
    case 'clockRate':
      return `clock ${action.node} x${action.rate.toFixed(2)}`;
    case 'diskSpeed':
      return `disk ${action.node} ${duration(action.minMs)}..${duration(action.maxMs)}`;
    case 'unfit':
      return ['unfit', ...action.nodes].join(' ');
    case 'diskStall':
      return `stall ${action.node} ${duration(action.ms)}`;
    case 'cut':
      return `cut ${action.from.join(' ')} > ${action.to.join(' ')}`;
    case 'heal':
      return 'heal';
    case 'join':
      return `join ${action.node}`;
    case 'change':
      return `change ${action.node} ${describeChange(action.change)}`;
    case 'loseTail':
      return `lose tail ${action.node}`;
    case 'wipe':
      return `wipe ${action.node}`;
    case 'copy':
      return `copy ${action.node}`;
    case 'putBack':
      return `put back ${action.node}`;
    case 'fillDisk':
      return `fill ${action.node} ${duration(action.ms)}`;
    case 'quiet':
      return ['quiet', ...action.down].join(' ');
    case 'weather':
      return `weather ${describeWeather(action.weather)}`;
    case 'delayNext':
      return `delay next ${action.message} from ${action.from} to ${action.to} ${duration(action.ms)}`;
  }
}

function describeWeather(weather: NetworkConditions): string {
  const { minDelayMs, maxDelayMs, lossRate, doubleRate, appendLossRate, slowRate, slowMs } = weather;
  const parts = [`delay ${duration(minDelayMs)}..${duration(maxDelayMs)}`];
  if (lossRate > 0) parts.push(`loss ${lossRate}`);
  if (appendLossRate > 0) parts.push(`append-loss ${appendLossRate}`);
  if (doubleRate > 0) parts.push(`double ${doubleRate}`);
  if (slowRate > 0) parts.push(`slow ${slowRate} up to ${duration(slowMs)}`);
  return parts.join(', ');
}

function duration(ms: number): string {
  return ms >= 1000 ? `${+(ms / 1000).toFixed(2)}s` : `${+ms.toFixed(2)}ms`;
}

/** Returns the nodes that an action refers to. */
export function nodesOf(action: Action): readonly NodeId[] {
  switch (action.type) {
    case 'unfit':
      return action.nodes;
    case 'cut':
      return [...action.from, ...action.to];
    case 'delayNext':
      return [action.from, action.to];
    case 'commitNotice':
      return [action.from, action.node];
    case 'heal':
    case 'weather':
    case 'join':
    case 'quiet':
    case 'readLease':
      return [];
    case 'transfer':
      return action.to === null ? [action.node] : [action.node, action.to];
    default:
      return [action.node];
  }
}

/** Returns the node id for a zero-based position: `n1`, `n2`, … */
export function nodeAt(position: number): NodeId {
  return asNodeId(`n${position + 1}`);
}
