/** WAIT: replies once enough other nodes have the connection's writes on disk. */
import type { ReplyWriter } from '../../store/reply.ts';
import { type Ending, TIMED_OUT } from '../engine/blocked-clients.ts';
import { ERRORS, errorText } from '../errors.ts';
import type { NodeStatus } from '../status.ts';
import type { ReplicaWait } from './back-pressure.ts';
import type { PipelinedConnection } from './pipeline.ts';
import { LOST } from '../engine/outcome.ts';

const countAlone: ReplicaWait['writeReply'] = (have, reply) => reply.integer(have);

/** See `ClientConnection.waitForReplicas`. A transaction does not wait. */
export function waitForReplicas(
  connection: PipelinedConnection,
  count: number,
  timeoutMs: number,
  reply: ReplyWriter,
  writeReply: ReplicaWait['writeReply'] = countAlone,
): void {
  const { port, pipeline } = connection;
  const { engine } = port;
  const index = pipeline.lastWriteIndex;
  // One other node always gets entries immediately.
  if (count > 1) engine.replicateToAll();
  const have = engine.leading ? engine.replicasAt(index) : majorityOf(engine.status()) - 1;
  if (have >= count || connection.inTransaction) {
    writeReply(have, reply);
  } else if (!engine.leading) {
    const leader = engine.leaderAddress();
    reply.error(
      leader === null
        ? port.clusterDown()
        : `ERR this node only knows that ${have} of the other nodes have the writes; to wait for ${count}, ask the leader, ${leader.host}:${leader.port}`,
    );
  } else {
    const deadline = timeoutMs === 0 ? Infinity : port.monotonic() + timeoutMs;
    connection.backPressure.awaitReplicas({ count, index, deadline, writeReply });
    port.poll(connection);
  }
}

/**
 * Ends the WAIT if it is satisfied, has timed out or can no longer succeed. Returns whether it is still
 * waiting.
 */
export function pollReplicas(connection: PipelinedConnection): boolean {
  const { port, backPressure } = connection;
  const wait = backPressure.replicaWait;
  if (wait === null || connection.closed) return false;
  const { engine } = port;
  const have = engine.replicasAt(wait.index);
  if (engine.leading && have < wait.count && port.monotonic() < wait.deadline && !connection.closing)
    return true;
  endReplicaWait(connection, wait, engine.leading ? TIMED_OUT : LOST);
  return false;
}

/** Replies to a WAIT with the number of nodes that have the writes so far, or with an error. */
export function endReplicaWait(connection: PipelinedConnection, wait: ReplicaWait, ending: Ending): void {
  const { port, pipeline, reply } = connection;
  connection.backPressure.awaitReplicas(null);
  if (ending.kind === 'lost') reply.error(errorText(ERRORS.unblocked));
  else if (ending.kind === 'error') reply.error(ending.text);
  else wait.writeReply(port.engine.replicasAt(wait.index), reply);
  pipeline.endMute();
  port.touch(connection);
}

/** Returns the quorum size: at least this many voters have every acknowledged write. */
function majorityOf({ members }: NodeStatus): number {
  const voters = members.filter(({ role }) => role !== 'learner').length;
  return Math.floor(voters / 2) + 1;
}
