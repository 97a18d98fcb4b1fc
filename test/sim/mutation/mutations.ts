/**
 * The guards that the cluster's safety depends on, each with the edit that removes it. A test suite that does
 * not detect the removal of a guard would not detect a guard that was never written either. `npm run
 * test:mutation` removes them one at a time and runs the simulator to find the resulting bug.
 *
 * Two guards of the core are not listed. Removing them is harmless as long as the nodes keep all other
 * guards, and unit tests cover them:
 * - Votes and acknowledgements from an earlier term are no longer sent. If a quorum had sent them, the later
 *   leader would have their entries, so none would be lost.
 * - A follower commits only up to the last entry that an append has verified. Conflict hints point to the
 *   very end of the prefix that can match, so no append ends before a divergent tail.
 *
 * Two more guards are not listed, and unit tests cover them as well:
 * - The store's time never goes backwards. No leader proposes an earlier time.
 * - A blocked client whose command is being retried for one key is also notified if another key changes in
 *   the meantime. It takes three clients and four precisely ordered events for a client to stay blocked
 *   wrongly.
 */
import type { LeaseMode } from '../read-leases.ts';
import { SHARD_GUARDS } from './shards.ts';

export interface Edit {
  readonly name: string;
  /** The bug in the mutated code. The text completes the phrase "code in which". */
  readonly fault: string;
  /** Path relative to `src/`. */
  readonly file: string;
  /** Text that must occur in the file exactly once. */
  readonly find: string;
  readonly replace: string;
}

export interface Mutation extends Edit {
  /**
   * Which of the three simulators detects the removal of the guard. `scripts`: only the golden scripts of the
   * core do, because seeds seldom reach the situation.
   */
  readonly world: 'core' | 'node' | 'shards' | 'scripts';
  readonly readLease?: LeaseMode;
}

/** A mutation that one scenario or unit test detects. */
export interface TestedMutation extends Edit {
  /** The test's file, and a substring of its title. */
  readonly test: string;
  readonly title: string;
}

export const MUTATIONS: readonly Mutation[] = [
  // --- Elections -------------------------------------------------------------------------------------------
  {
    name: 'vote-once',
    fault: 'a node grants its vote to every candidate',
    file: 'raft/election.ts',
    find: 'const free = node.vote === null || node.vote === from;',
    replace: 'const free = true;',
    world: 'core',
  },
  {
    name: 'vote-up-to-date',
    fault: 'a candidate with an older log gets votes',
    file: 'raft/election.ts',
    find: "    node.role.name === 'follower' &&\n    isUpToDate(node.log, request.lastTerm, request.lastIndex);",
    replace: "    node.role.name === 'follower';",
    world: 'core',
  },
  {
    name: 'vote-durable',
    fault: 'a granted vote is sent before it is on disk',
    file: 'raft/election.ts',
    find: "sendWhenDurable(node, from, { type: 'voteReply', term: node.term, granted });",
    replace: "send(node, from, { type: 'voteReply', term: node.term, granted });",
    world: 'core',
  },
  {
    name: 'candidacy-durable',
    fault: 'a candidate requests votes before its own vote is on disk',
    file: 'raft/election.ts',
    find: "sendWhenDurable(node, to, { type: 'voteRequest', term: node.term, lastIndex, lastTerm, transfer });",
    replace: "send(node, to, { type: 'voteRequest', term: node.term, lastIndex, lastTerm, transfer });",
    world: 'core',
  },
  {
    name: 'election-time',
    fault: 'elections after a crash keep a timeout that only suffices for fast disks',
    file: 'raft/election.ts',
    find: '  node.leaderGone = false;\n  node.elections += 1;\n',
    replace: '',
    world: 'core',
  },
  {
    name: 'hand-over-when-unfit',
    fault: 'an unhealthy leader does not transfer leadership',
    file: 'raft/node.ts',
    find: '  transferIfUnfit(node, role);\n',
    replace: '',
    world: 'core',
  },
  {
    name: 'clocks-of-a-majority',
    fault: "the leader's clock alone determines the log time",
    file: 'server/engine/driver.ts',
    find: 'time: () => this.#memberHealth.time(),',
    replace: 'time: () => clock.wall(),',
    world: 'node',
  },
  {
    name: 'earlier-terms',
    fault: 'messages of earlier terms are handled like current ones',
    file: 'raft/node.ts',
    find: "if (message.term < node.term && message.type !== 'preVoteReply') {",
    replace: 'if (message.term < 0) {',
    world: 'core',
  },
  {
    name: 'check-quorum',
    fault: 'a leader that gets no replies from a quorum does not step down',
    file: 'raft/election.ts',
    find: 'if (now - Math.max(contact, role.since) >= options.electionMs) reason',
    replace: 'if (now < 0) reason',
    world: 'scripts',
  },
  {
    name: 'disk-stall',
    fault: 'a leader whose disk has stalled does not step down',
    file: 'raft/election.ts',
    find: 'return now - inFlight.since >= options.electionMs + inFlight.bytes / BYTES_PER_MS_MIN;',
    replace: 'return now < inFlight.since;',
    world: 'scripts',
  },

  // --- Replication -----------------------------------------------------------------------------------------
  {
    name: 'append-durable',
    fault: 'a follower acknowledges entries before they are on disk',
    file: 'raft/replication.ts',
    find: "sendWhenDurable(node, from, { type: 'appendReply', term: node.term, result: { ok: true, match } });",
    replace: "send(node, from, { type: 'appendReply', term: node.term, result: { ok: true, match } });",
    world: 'core',
  },
  {
    name: 'own-disk',
    fault: 'a leader counts itself before its own write is on disk',
    file: 'raft/replication.ts',
    find: 'id === node.id ? node.durableIndex : (role.progress.get(id)?.match ?? 0),',
    replace: 'id === node.id ? node.log.lastIndex : (role.progress.get(id)?.match ?? 0),',
    world: 'core',
  },
  {
    name: 'current-term-commit',
    fault: 'a leader commits entries of earlier terms by counting replicas',
    file: 'raft/replication.ts',
    find: 'if (index <= node.commitIndex || index < role.noopIndex) return;',
    replace: 'if (index <= node.commitIndex) return;',
    world: 'core',
  },
  {
    name: 'previous-entry',
    fault: 'a follower accepts entries without checking the term of the previous one',
    file: 'raft/replication.ts',
    find: '} else if (log.termAt(append.prevIndex) !== append.prevTerm) {',
    replace: '} else if (append.prevIndex > log.lastIndex) {',
    world: 'core',
  },
  {
    name: 'stale-append',
    fault: 'an append truncates the log after its entries although they match',
    file: 'raft/replication.ts',
    find: 'if (entry.index <= node.commitIndex || log.termAt(entry.index) === entry.term) continue;',
    replace: 'if (entry.index <= node.commitIndex) continue;',
    world: 'core',
  },
  {
    name: 'aba-in-flight',
    fault: 'the acknowledgement of an overwritten disk write counts for the entries that replaced it',
    file: 'raft/replication.ts',
    find: 'if (persist.inFlight !== null && persist.inFlight.through > last) persist.inFlight.through = last;',
    replace: '',
    world: 'core',
  },
  {
    name: 'truncated-not-durable',
    fault: 'truncated entries still count as durable',
    file: 'raft/replication.ts',
    find: 'if (node.durableIndex > last) node.durableIndex = last;',
    replace: '',
    world: 'core',
  },
  {
    name: 'heartbeat-commit',
    fault: 'heartbeats carry a commit index beyond what the receiver is known to have',
    file: 'raft/replication.ts',
    find: 'const commit = match < node.commitIndex ? match : node.commitIndex;',
    replace: 'const commit = node.commitIndex;',
    world: 'core',
  },
  {
    name: 'apply-durable',
    fault: 'committed entries are applied before they are on this node’s own disk',
    file: 'raft/applying.ts',
    find: 'const to = asIndex(Math.min(node.commitIndex, node.durableIndex, node.applyLimit));',
    replace: 'const to = asIndex(Math.min(node.commitIndex, node.applyLimit));',
    world: 'core',
  },
  {
    name: 'lost-window',
    fault: 'a window of appends that were all lost is never resent',
    file: 'raft/replication.ts',
    find: '        progress.movedAt = node.now;\n        sendAppend(node, from, progress, []);',
    replace: '        progress.movedAt = node.now;',
    world: 'core',
  },

  // --- Snapshots -------------------------------------------------------------------------------------------
  {
    name: 'snapshot-in-flight',
    fault: 'a disk write of the old log counts for the new log after a snapshot has replaced it',
    file: 'raft/snapshots.ts',
    find: '    persist.inFlight.through = node.commitIndex;',
    replace: '    persist.inFlight.through = persist.inFlight.through;',
    world: 'scripts',
  },
  {
    name: 'restore-once',
    fault: 'a snapshot restore starts before its installation in the log is durable',
    file: 'raft/snapshots.ts',
    find: 'if (restoring === null || !restoring.durable || node.restoreInFlight !== null) return;',
    replace: 'if (restoring === null || node.restoreInFlight !== null) return;',
    world: 'core',
  },

  // --- Reads -----------------------------------------------------------------------------------------------
  {
    name: 'read-noop',
    fault: 'a new leader serves reads before an entry of its own term is committed',
    file: 'raft/reads.ts',
    find: 'if (reads.waiting.length === 0 || node.commitIndex < role.noopIndex) return;',
    replace: 'if (reads.waiting.length === 0) return;',
    world: 'core',
  },
  {
    name: 'commit-notice-term',
    fault: 'a commit notice commits an entry of another term',
    file: 'raft/reads.ts',
    find: 'node.log.termAt(asIndex(index)) === term',
    replace: 'index <= node.log.lastIndex',
    world: 'core',
  },
  {
    name: 'read-round',
    fault: 'reads are served without a ReadIndex round',
    file: 'raft/reads.ts',
    find: 'if (confirmedRound(node, role) < oldest.round) break;',
    replace: '',
    world: 'core',
  },
  {
    name: 'read-round-freshness',
    fault: 'any heartbeat reply, however old, confirms the newest ReadIndex round',
    file: 'raft/replication.ts',
    find: 'if (reply.round > progress.round) progress.round = reply.round;',
    replace: 'progress.round = role.reads.round;',
    world: 'scripts',
  },
  {
    name: 'follower-read-five-voters',
    fault: 'a follower’s read skips the ReadIndex round with five voters',
    file: 'raft/reads.ts',
    find: 'quorumValue(node.log.configuration, hasConfirmed)',
    replace:
      'node.log.configuration.voters.length === 5 || quorumValue(node.log.configuration, hasConfirmed)',
    world: 'scripts',
  },
  {
    name: 'follower-read-learner',
    fault: 'a learner’s read skips the ReadIndex round',
    file: 'raft/reads.ts',
    find: 'quorumValue(node.log.configuration, hasConfirmed)',
    replace:
      'node.log.configuration.learners.some(({ id }) => id === sender) || quorumValue(node.log.configuration, hasConfirmed)',
    world: 'scripts',
  },
  {
    name: 'follower-read-joint',
    fault: 'a follower’s read skips the ReadIndex round without a majority of the outgoing voters',
    file: 'raft/reads.ts',
    find: 'quorumValue(node.log.configuration, hasConfirmed)',
    replace: 'quorumValue({ ...node.log.configuration, outgoing: [] }, hasConfirmed)',
    world: 'scripts',
  },
  {
    name: 'read-applied',
    fault: 'a confirmed read runs before its index is applied',
    file: 'raft/reads.ts',
    find: 'if (read.index <= node.appliedIndex) ready.push(...read.ids);',
    replace: 'if (read.index >= 0) ready.push(...read.ids);',
    world: 'core',
  },
  {
    name: 'read-numbers',
    fault: 'a follower’s ReadIndex requests start at the same id after every restart',
    file: 'raft/node.ts',
    find: 'nextForwardedRead: Math.floor(random.next() * REQUEST_ID_STARTS) * REQUEST_IDS_PER_RUN,',
    replace: 'nextForwardedRead: 1,',
    world: 'core',
  },

  // --- Configurations --------------------------------------------------------------------------------------
  {
    name: 'configuration-rollback',
    fault: 'a configuration stays in effect although its entry was truncated',
    file: 'raft/log.ts',
    find: 'while (this.configurations.length > 1 && this.latestConfiguration().index >= index)\n      this.configurations.pop();',
    replace: '',
    world: 'core',
  },
  {
    name: 'joint-votes',
    fault: 'an election needs only the new half of a joint configuration',
    file: 'raft/configuration.ts',
    find: '  if (configuration.outgoing.length === 0) return first;\n  const second = tallyHalf',
    replace: '  if (first !== undefined) return first;\n  const second = tallyHalf',
    world: 'core',
  },
  {
    name: 'joint-commit',
    fault: 'commitment needs only the new half of a joint configuration',
    file: 'raft/configuration.ts',
    find: 'return Math.min(first, quorumValueHalf(configuration.outgoing, value));',
    replace: 'return first;',
    world: 'core',
  },
  {
    name: 'change-noop',
    fault: 'a leader changes the voters before it has committed an entry of its own term',
    file: 'raft/membership.ts',
    find: 'if (commitIndex < role.noopIndex)\n    return reject(',
    replace: 'if (commitIndex < 0)\n    return reject(',
    world: 'scripts',
  },
  {
    name: 'change-one-at-a-time',
    fault: 'a second change of the voters starts before the first is committed',
    file: 'raft/membership.ts',
    find: 'if (log.configurationIndex > commitIndex) {',
    replace: 'if (log.configurationIndex < 0) {',
    world: 'core',
  },
  {
    name: 'joint-consensus',
    fault: 'the voters change in one step, with only the new majority deciding',
    file: 'raft/membership.ts',
    find: '    outgoing: voters,\n    learners: learners.filter',
    replace: '    outgoing: [],\n    learners: learners.filter',
    world: 'core',
  },
  {
    name: 'joint-committed',
    fault: 'the final configuration of a change is appended before the joint one is committed',
    file: 'raft/membership.ts',
    find: '  if (log.configurationIndex > commitIndex) return;\n',
    replace: '',
    world: 'core',
  },
  {
    name: 'impostor',
    fault: 'a node with a wiped data directory rejoins under its old id',
    file: 'raft/configuration.ts',
    find: "return member.incarnation === incarnation ? 'member' : 'impostor';",
    replace: "return member.incarnation === '' ? 'impostor' : 'member';",
    world: 'core',
  },

  // --- Nodes whose log may be missing entries --------------------------------------------------------------
  {
    name: 'recovering-votes',
    fault: 'a recovering node grants its vote',
    file: 'raft/election.ts',
    find: '    free &&\n    !node.recovering &&',
    replace: '    free &&',
    world: 'core',
  },
  {
    name: 'recovering-campaigns',
    fault: 'a recovering node campaigns',
    file: 'raft/election.ts',
    find: 'if (recovering) return false;',
    replace: 'if (recovering && commitIndex < 0) return false;',
    world: 'core',
  },
  {
    name: 'recovered-too-early',
    fault: 'a node considers itself recovered before it has the entries that the leader specified',
    file: 'raft/recovery.ts',
    find: 'if (Math.min(recovery.matched, node.durableIndex) < recovery.through) return;',
    replace: '',
    world: 'core',
  },
  {
    name: 'loss-noticed',
    fault: 'a node that lost entries it had acknowledged does not detect the loss',
    file: 'raft/recovery.ts',
    find: 'if (match < log.firstIndex || log.termAt(match) === matchTerm) return false;',
    replace: 'if (match >= 0) return false;',
    world: 'core',
  },

  // --- The log on disk -------------------------------------------------------------------------------------
  {
    name: 'barrier-withdrawal',
    fault: 'a follower sends a write again while the leader may still get its first attempt',
    file: 'server/routing/logged-outcomes.ts',
    find: 'this.#engine.term > this.#rpc.term',
    replace: 'true',
    world: 'node',
  },
  {
    name: 'barrier-round',
    fault: 'a follower sends a write again before it has applied the entries that may hold it',
    file: 'server/routing/logged-outcomes.ts',
    find: 'this.#engine.term > this.#rpc.term) this.#startRound();',
    replace: 'this.#engine.term > this.#rpc.term) this.#state = "passed";',
    world: 'node',
  },
  {
    name: 'lost-stream-unknown',
    fault: 'a follower sends a write again whose long reply is lost',
    file: 'server/routing/queued-group.ts',
    find: 'if (isStreamed(outcome)) this.#outcomes[at] = UNKNOWN;',
    replace: 'if (isStreamed(outcome)) this.#outcomes[at] = NOT_LEADER;',
    world: 'node',
  },
  {
    name: 'stream-offset',
    fault: 'a repeated fetch gets the chunk after the one that was lost',
    file: 'server/routing/reply-streams.ts',
    find: "stream?.offset === reader.varint('an offset')",
    replace: 'stream !== undefined',
    world: 'node',
  },
  {
    name: 'paused-writes',
    fault: 'a follower forwards the writes that have waited while it was paused',
    file: 'server/abandonment/client-wait.ts',
    find: 'return this.#isAbandoned ||',
    replace: 'return',
    world: 'node',
  },
  {
    name: 'log-sync',
    fault: 'an append is reported as durable without a sync',
    file: 'wal/appender.ts',
    find: "    if (this.#fsync === 'always') await tail.file.sync();\n",
    replace: '',
    world: 'node',
  },
  {
    name: 'direct-write-error',
    fault: 'a direct write that failed is reported as durable',
    file: 'wal/appender.ts',
    find: '      if (error !== null) return done(this.#recordFailure(this.#batchFailed(batch, error)));\n',
    replace: '',
    world: 'node',
  },
  {
    name: 'vote-sync',
    fault: 'term and vote are reported as durable without a sync',
    file: 'wal/hard-state.ts',
    find: '      await file.write([page], 0);\n      await file.sync();',
    replace: '      await file.write([page], 0);',
    world: 'node',
  },
  {
    name: 'record-checksum',
    fault: 'a record is accepted regardless of its checksum',
    file: 'wal/record.ts',
    find: 'if (zlib.crc32(buffer.subarray(at + 4, end), crcStart(sequence, base + at)) !== crc) return null;',
    replace: '',
    world: 'node',
  },
  {
    name: 'page-checksum',
    fault: 'the page with the term and vote is accepted regardless of its checksum',
    file: 'wal/page.ts',
    find: "if (checksum(page, length) !== page.readUInt32LE(16)) return { state: 'bad', why: 'checksum mismatch' };",
    replace: '',
    world: 'node',
  },
  {
    name: 'segment-name',
    fault: 'a new segment is used before its name is durable',
    file: 'wal/appender.ts',
    find: '      await this.#storage.syncDirectory(this.#directory);\n      return { file, name, fileBytes };',
    replace: '      return { file, name, fileBytes };',
    world: 'node',
  },
  {
    name: 'sealed-segment',
    fault: 'corruption in a sealed segment is treated as a torn write',
    file: 'wal/recovery.ts',
    find: "    when: { sealed: true },\n    verdict: 'refuse',",
    replace: "    when: { sealed: true },\n    verdict: 'truncate',",
    world: 'node',
  },
  {
    name: 'later-batch',
    fault: 'corruption before a valid batch is treated as a torn write',
    file: 'wal/recovery.ts',
    find: "    when: { laterBatchProves: true },\n    verdict: 'refuse',",
    replace: "    when: { laterBatchProves: true },\n    verdict: 'truncate',",
    world: 'node',
  },
  {
    name: 'snapshot-sync',
    fault: 'a snapshot gets its final file name before its content is durable',
    file: 'wal/snapshots.ts',
    find: '      await file.sync();\n      await file.close();\n      await this.#storage.rename(',
    replace: '      await file.close();\n      await this.#storage.rename(',
    world: 'node',
  },
  {
    name: 'snapshot-name',
    fault: 'a snapshot is relied on before its name is durable',
    file: 'wal/snapshots.ts',
    find: "      await this.#storage.syncDirectory(this.#directory);\n    } catch (error) {\n      throw ioError('publish'",
    replace: "    } catch (error) {\n      throw ioError('publish'",
    world: 'node',
  },
  {
    name: 'snapshot-checksum',
    fault: 'a snapshot is accepted regardless of its checksum',
    file: 'wal/snapshot-file.ts',
    find: "if (found !== digest) throw corruptError(path, 0, 'corrupt snapshot: checksum mismatch');",
    replace: '',
    world: 'node',
  },
  {
    name: 'transfer-checksum',
    fault: 'a fetched snapshot is accepted regardless of its checksum',
    file: 'wal/snapshots.ts',
    find: "offset === meta.bytes && checksum === meta.checksum ? await this.#mismatch() : 'checksum or length';",
    replace:
      "offset === meta.bytes || checksum === meta.checksum ? await this.#mismatch() : 'checksum or length';",
    world: 'node',
  },

  // --- The node around the core ----------------------------------------------------------------------------
  {
    name: 'reply-after-disk',
    fault: 'votes and acknowledgements are sent when their disk write starts',
    file: 'server/engine/driver.ts',
    find: '    this.#diskBusy = true;',
    replace:
      '    this.#diskBusy = true;\n    for (const { to, message } of work.replies) this.#peers.send(to, message);',
    world: 'node',
  },
  {
    name: 'once',
    fault: 'a write that is retried with the same sequence number runs again',
    file: 'store/replicated/exactly-once.ts',
    find: 'if (sequence === last + 1) return RUN;',
    replace: 'if (sequence > 0) return RUN;',
    world: 'node',
  },
  {
    name: 'horizon',
    fault: 'a write runs again after its idempotency key was evicted',
    file: 'store/replicated/exactly-once.ts',
    find: 'if (since <= this.#horizon)',
    replace: 'if (false)',
    world: 'node',
  },
  {
    name: 'horizon-skew',
    fault: 'the horizon does not cover an evicted write whose start time was ahead of the log',
    file: 'store/replicated/exactly-once.ts',
    find: 'return Math.max(now, sinceOf(once, format) ?? 0);',
    replace: 'return now;',
    world: 'node',
  },

  // --- The store: deterministic on every node --------------------------------------------------------------
  {
    name: 'random-from-the-log',
    fault: 'SPOP uses the node’s local random generator',
    file: 'store/commands/sets.ts',
    find: 'names = entry.value.take(wanted, () => context.random());',
    replace: 'names = entry.value.take(wanted, () => Math.random());',
    world: 'node',
  },
  {
    name: 'wide-numbers',
    fault: 'messages carry only the low 32 bits of indexes and terms',
    file: 'transport/codec.ts',
    find: '(value - low) / TWO_TO_32',
    replace: '0',
    world: 'node',
  },
  {
    name: 'random-per-entry',
    fault: 'the random numbers of a write depend on how many reads the node has served',
    file: 'store/state-machine.ts',
    find: 'this.writes.seed(this.entry, this.#ordinal++);',
    replace: 'this.writes.seed(this.entry, this.#readCount);',
    world: 'node',
  },
  {
    name: 'snapshot-field-deadline',
    fault: 'snapshots omit the expiry times of hash fields',
    file: 'store/types/hash.ts',
    find: '      writer.varint(expiresAt ?? 0);',
    replace: '      writer.varint(0);',
    world: 'node',
  },
  {
    name: 'snapshot-removals',
    fault: 'snapshots omit the record of key removals, which WATCH needs to detect changes',
    file: 'store/encoding/snapshot.ts',
    find: 'const pieces = removalPieces(keyspace);',
    replace: 'const pieces: string[] = [];',
    world: 'node',
  },
  {
    name: 'snapshot-settings',
    fault: 'snapshots omit the settings',
    file: 'store/encoding/snapshot.ts',
    find: 'const records = kinds.map((kind) => kind.records());',
    replace: 'const records = kinds.map((kind) => (kind === state.meta ? [] : kind.records()));',
    world: 'node',
  },
  {
    name: 'database-in-the-log',
    fault: 'followers write to a different database from the leader',
    file: 'server/engine/batching/write-batcher.ts',
    find: '      encoder.select(request.database ?? 0);\n',
    replace: '',
    world: 'node',
  },
  {
    name: 'eviction-in-the-log',
    fault: 'the leader evicts keys without recording them in the log',
    file: 'server/engine/batching/upkeep.ts',
    find: '  else encoder.addEvict(operation.keys, operation.needsTtl);\n',
    replace: '',
    world: 'node',
  },
  {
    name: 'eviction-order',
    fault: 'followers evict after the commands of an entry, the leader before them',
    file: 'store/apply-batch.ts',
    find: '  let database = 0;\n',
    replace:
      "  let database = 0; runs.sort((a, b) => Number(a.kind === 'evict') - Number(b.kind === 'evict'));\n",
    world: 'node',
  },

  // --- Blocked clients -------------------------------------------------------------------------------------
  ...SHARD_GUARDS.map((edit): Mutation => ({ ...edit, world: 'shards' })),
];
