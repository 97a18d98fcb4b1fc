/**
 * Runs the commands of an import on a cluster that requires all keys of a request to be in one slot.
 *
 * The commands of a batch are grouped by slot. Each group is one write with one sequence number of a session,
 * and is retried with that number until a shard has replied. Groups share no keys, so their order does not
 * matter. A command without keys waits for all commands before it, and runs alone.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from '../../formats/commands.ts';
import { described } from '../../formats/replay/checks.ts';
import { runsAnywhere } from '../../formats/replay/databases.ts';
import {
  isCommon,
  isNumbered,
  mayWrite,
  needsAllShards,
  NO_SLOT,
  slotOf,
} from '../../formats/replay/slots.ts';
import { type Address, ConnectionLost, nameOf, movedTo } from '../../resp-client/address.ts';
import { CommandError } from '../../common/command-error.ts';
import {
  type ClusterLink,
  executed,
  inTransaction,
  RETRY_TIMEOUT_MS,
  PAUSE_MS,
  RETRYABLE_CODES,
  ALREADY_APPLIED_CODES,
  type SlotRange,
  UNKNOWN,
} from './cluster-link.ts';
import { type Reply, ReplyError, pipeline, accepted } from '../../resp-client/replies.ts';
import type { ImportTarget } from './target.ts';
import type { Connection } from '../../resp-client/connection.ts';

/** Limit of writes in flight: a shard remembers the last 128 sequence numbers of a session. */
const WINDOW = 128;

interface Group {
  readonly slot: number;
  readonly commands: Command[];
  /** For each command, its index in the batch; null for a SELECT. */
  readonly places: (number | null)[];
  database: string | null;
  name: { readonly session: string; readonly number: number } | null;
  /** Whether an attempt with this session and sequence number may have run. */
  mayHaveRun: boolean;
  /** The node that the last redirect named. */
  movedTo: Address | null;
  /** The error of the last attempt, if the write has to be retried. */
  lastError: ReplyError | null;
  replies: readonly Reply[] | null;
}

export class SlotWriter implements ImportTarget {
  readonly #link: ClusterLink;
  /** Connections by address. The empty string stands for the node that `#link` uses. */
  readonly #nodes = new Map<string, Connection>();
  /**
   * The slot map. Empty until the first redirect, because nodes behind a proxy may be unreachable at their
   * own addresses.
   */
  #ranges: readonly SlotRange[] = [];
  /** Ids of all opened sessions. The last one is in use. */
  readonly #sessions: string[] = [];
  #next = 1;
  /** Whether a connection may have selected a database other than 0. */
  #hasSelected = false;

  constructor(link: ClusterLink) {
    this.#link = link;
  }

  async run(commands: readonly Command[]): Promise<readonly Reply[]> {
    const replies: Reply[] = commands.map(() => null);
    const groups = new Map<number, Group>();
    const flush = async (): Promise<void> => {
      // Adjacent slots usually belong to the same shard, which then gets consecutive sequence numbers.
      const all = [...groups.values()].sort((one, other) => one.slot - other.slot);
      groups.clear();
      for (let at = 0; at < all.length; at += WINDOW) await this.#sendWithRetries(all.slice(at, at + WINDOW));
      for (const group of all)
        for (const [at, place] of group.places.entries()) {
          const reply = group.replies?.[at] ?? null;
          const selecting = group.places[at - 1] === null ? group.replies?.[at - 1] : null;
          const isRejected = selecting instanceof ReplyError && selecting.code !== 'EXECABORT';
          if (place !== null) replies[place] = isRejected ? selecting : reply;
        }
    };
    this.#hasSelected ||= commands.some(([name]) => name === 'SELECT');
    let database = '0';
    for (const [place, args] of commands.entries()) {
      if (args[0] === 'SELECT') {
        database = args[1] ?? '';
        continue;
      }
      const slot = slotOf(args);
      if (slot === NO_SLOT) {
        await flush();
        await this.#checkScope(args);
      }
      const group = groups.get(slot) ?? newGroup(slot);
      groups.set(slot, group);
      if (this.#hasSelected && group.database !== database && !runsAnywhere(args) && !isCommon(args)) {
        group.commands.push(['SELECT', database]);
        group.places.push(null);
        group.database = database;
      }
      group.commands.push(args);
      group.places.push(place);
      if (slot === NO_SLOT) await flush();
    }
    await flush();
    return replies;
  }

  async close(): Promise<void> {
    for (const node of this.#nodes.values()) node.close();
    await this.#link.close(this.#sessions);
  }

  /**
   * Throws if the command needs all shards and there are several: one may have been added since the file was
   * checked.
   */
  async #checkScope(args: Command): Promise<void> {
    const objection = needsAllShards(args);
    if (objection !== null && (await this.#link.shardCount()) !== 1)
      throw new CommandError(`the target has several shards now, and ${described(args)} ${objection}`);
  }

  async #sendWithRetries(window: readonly Group[]): Promise<void> {
    const deadline = performance.now() + RETRY_TIMEOUT_MS;
    if (this.#sessions.length === 0) await this.#openSession();
    for (let open = window, round = 0; ; round++) {
      for (const group of open)
        if (group.name === null && group.commands.some((args) => args[0] !== 'SELECT' && mayWrite(args)))
          group.name = { session: this.#sessions.at(-1) ?? '', number: this.#next++ };
      const byNode = Map.groupBy(open, (group) => {
        const address = this.#addressOf(group);
        return address === undefined ? '' : nameOf(address);
      });
      await Promise.all([...byNode].map(([name, groups]) => this.#send(name, groups)));
      const sent = open.length;
      open = open.filter(({ replies }) => replies === null);
      if (open.length === 0) return;
      if (performance.now() > deadline)
        throw new CommandError(
          `the cluster has not completed a batch in ${RETRY_TIMEOUT_MS / 1000} s, and a part of that batch may have been applied; last error: ${open[0]?.lastError?.text}`,
        );
      if (round > 0) await sleep(PAUSE_MS);
      await this.#prepareRetry(open, open.length < sent);
    }
  }

  #addressOf({ slot, movedTo }: Group): Address | undefined {
    return movedTo ?? this.#ranges.find(({ first, last }) => first <= slot && slot <= last)?.nodes[0];
  }

  /** Prepares the retry of the groups that have no reply yet. */
  async #prepareRetry(open: readonly Group[], hasAdvanced: boolean): Promise<void> {
    // Also makes the link disconnect from a node that has failed.
    const ranges = await this.#link.slots();
    const isRedirected = this.#ranges.length > 0 || open.some((group) => group.movedTo !== null);
    if (isRedirected && !(ranges instanceof ReplyError)) this.#ranges = ranges;
    // A group is stuck if its shard has missed the opening of the session (NOSESSION), or if the only shard
    // waits for a sequence number that no write has (SEQGAP).
    const isStuck = ({ lastError }: Group): boolean =>
      lastError?.code === 'NOSESSION' || lastError?.code === 'SEQGAP';
    // Keep the session if any write succeeded in this round. That write may have closed the sequence gap, so
    // an earlier attempt of the next write could still run.
    if (hasAdvanced || !open.every(isStuck)) return;
    const unknown = open.find(({ lastError, mayHaveRun }) => mayHaveRun && lastError?.code === 'NOSESSION');
    if (unknown !== undefined)
      throw new CommandError(
        `the last commands may or may not have been applied: ${unknown.lastError?.text}`,
      );
    await this.#openSession();
    for (const group of open) [group.name, group.mayHaveRun] = [null, false];
  }

  async #openSession(): Promise<void> {
    const [id] = await this.#link.ask([['KVORUM.SESSION', 'OPEN']]);
    this.#sessions.push(`${Number(accepted('KVORUM.SESSION OPEN', id))}`);
    this.#next = 1;
  }

  async #send(name: string, groups: readonly Group[]): Promise<void> {
    const address = groups[0] && this.#addressOf(groups[0]);
    const requests = groups.map((group, at) => [...resumeOf(group, groups[at - 1]), ...requestsOf(group)]);
    try {
      const node = this.#nodes.get(name) ?? (await this.#link.direct(address));
      this.#nodes.set(name, node);
      const replies = await pipeline(node, requests.flat());
      let at = 0;
      for (const [index, group] of groups.entries()) {
        at += requests[index]?.length ?? 0;
        settle(group, replies.slice(at - requestsOf(group).length, at), address ?? this.#link.address);
      }
    } catch (error) {
      if (!(error instanceof ConnectionLost)) throw error;
      this.#nodes.delete(name);
      for (const group of groups) {
        group.mayHaveRun ||= !error.unsent;
        group.movedTo = null;
        group.lastError = new ReplyError(`${UNKNOWN} ${error.message}`);
      }
    }
  }
}

function newGroup(slot: number): Group {
  const unsent = { name: null, mayHaveRun: false, movedTo: null, lastError: null, replies: null };
  return { slot, commands: [], places: [], database: null, ...unsent };
}

/** Whether the commands need no transaction around them. */
function isBare([first = [], ...others]: readonly Command[]): boolean {
  return others.length === 0 && (isNumbered(first) || runsAnywhere(first) || isCommon(first));
}

function requestsOf({ commands }: Group): readonly Command[] {
  return isBare(commands) ? commands : inTransaction(commands);
}

/**
 * Returns the RESUME that sets a write's sequence number, unless that number follows the previous one: a node
 * increments it automatically, even for rejected writes. RESUME is avoided because it waits for all requests
 * before it.
 */
function resumeOf({ name }: Group, before: Group | undefined): readonly Command[] {
  if (name === null || (before?.name?.session === name.session && before.name.number + 1 === name.number))
    return [];
  return [['KVORUM.SESSION', 'RESUME', name.session, String(name.number)]];
}

/** Records the replies to one attempt. */
function settle(group: Group, replies: readonly Reply[], asked: Address): void {
  const errors = replies.filter((reply) => reply instanceof ReplyError);
  const lastError = errors.find(
    ({ code }) => RETRYABLE_CODES.has(code) || [UNKNOWN, 'NOSESSION', 'SEQGAP'].includes(code),
  );
  group.lastError = lastError ?? null;
  group.mayHaveRun ||= lastError?.code === UNKNOWN;
  group.movedTo = movedTo(lastError?.text ?? '', asked.host);
  if (lastError !== undefined) return;
  if (errors.some(({ code }) => ALREADY_APPLIED_CODES.has(code))) group.replies = [];
  else group.replies = isBare(group.commands) ? replies : executed(replies);
}
