/**
 * What an operator can ask of the shards, at any node. Each step can be repeated after an interruption. All
 * reject with a {@link ShardError}.
 */
import type { ShardChange } from '../../store/commands/shards.ts';
import { FORMAT_WITH_SHARDS } from '../../store/entry-format.ts';
import { objectionToMoves } from '../../store/slots/arrivals.ts';
import { NOTHING_COPIED } from '../../store/slots/departures.ts';
import { ALL_SLOTS, joined, type Ranges, rangesText, shared, without } from '../../store/slots/ranges.ts';
import { SLOTS } from '../../store/slots/slot.ts';
import { highestEpoch, slotsOf } from '../../store/slots/slot-map.ts';
import type { Departure, Move, ShardRecord } from '../../store/slots/state.ts';
import { REFUSALS } from '../../transport/identity.ts';
import { areOfOneLineage } from '../../wal/cluster-id.ts';
import { ERRORS, errorText } from '../errors.ts';
import { differenceOfShards, NEEDED_OF_SHARDS, needsGivenPassword } from '../health/shared-settings.ts';
import type { CrossSlotReport } from './cross-slot.ts';
import { viewOf } from './news.ts';
import { orNull, problemOf, readRound, ShardError, sleep } from './node.ts';
import { PAUSE_MS_DEFAULT, PAUSE_MS_LIMIT_DEFAULT } from './pause-budget.ts';
import { type Holding, planMoves, type PlannedMove } from './plan.ts';
import { askNodeOfShard, type Report } from './questions.ts';
import { type Found, mistakeIn, type Recovery, recoveryOf } from './recovery.ts';
import type { Shards } from './shards.ts';

const REPORT_MS_MAX = 3000;
const ENDING_LOOK_MS = 20;
/** A shard offers no slots to a group once this attempt of the group has ended. */
const LAST_ATTEMPT = Number.MAX_SAFE_INTEGER;
export const NOT_ASKED = 'not asked by a restored shard';
/** A walk over all keys of a shard. */
export const WEIGHTS_MS_MAX = 120_000;

/** A shard's report, or why there is none. */
export type Standing = { readonly name: string; readonly urls: readonly string[] } & (
  | { readonly report: Report; readonly problem: null }
  | {
      readonly report: null;
      readonly problem: string;
      /** As far as this node knows. */
      readonly slots: Ranges;
    }
);

export interface Pace {
  readonly pauseMsMax?: number | undefined;
  readonly bytesPerSecond?: number | undefined;
}

export interface NodeCheck {
  readonly shard: string;
  readonly id: string;
  readonly report: CrossSlotReport | null;
}

export class Operator {
  readonly #shards: Shards;

  constructor(shards: Shards) {
    this.#shards = shards;
  }

  get needsGivenPassword(): boolean {
    return needsGivenPassword(this.#shards.node.store);
  }

  async standings(): Promise<Standing[]> {
    const { node, neighbours } = this.#shards;
    await orNull(readRound(node));
    const { own } = this.#shards;
    const listed = own.state?.shards ?? [
      { name: own.name, urls: viewOf(node).members.map(({ url }) => url) },
    ];
    return Promise.all(
      listed.map(({ name, urls }) =>
        neighbours.ask(name, { type: 'report' }, { ms: REPORT_MS_MAX }).then(
          ({ result: report }) => ({ name, urls, report, problem: null }),
          (error: unknown) => ({
            name,
            urls,
            report: null,
            problem: this.#shards.isDoubted ? NOT_ASKED : problemOf(error),
            slots: slotsOf(neighbours.map, name),
          }),
        ),
      ),
    );
  }

  async check(): Promise<NodeCheck[]> {
    const { node, neighbours } = this.#shards;
    const views = [viewOf(node), ...neighbours.all.flatMap(({ view }) => view ?? [])];
    const self = node.engine.status().id;
    const nodes = views.flatMap((view) =>
      view.members.map(async ({ id, url }) => {
        const [question, asking] = [{ type: 'crossSlot' } as const, { ms: REPORT_MS_MAX }];
        const isSelf = view === views[0] && id === self;
        const asked = isSelf
          ? neighbours.ask(view.name, question)
          : askNodeOfShard(node, { url, clusterId: null }, question, asking);
        return { shard: view.name, id, report: (await orNull(asked))?.result ?? null };
      }),
    );
    // Of a shard that has never answered only the URLs are known.
    const unknown = (this.#shards.own.state?.shards ?? [])
      .filter(({ name }) => !views.some((view) => view.name === name))
      .flatMap(({ name, urls }) => urls.map((url) => ({ shard: name, id: url, report: null })));
    return [...(await Promise.all(nodes)), ...unknown];
  }

  /** Makes the empty cluster at `url` a shard. If it is this shard already, the addresses are renewed. */
  async add(name: string, url: string): Promise<void> {
    const standings = await this.standings();
    if (this.#shards.isDoubted) fail(errorText(ERRORS.shardRestored));
    const report = reportOf(standings, standings[0]?.name ?? '');
    const added = await this.#reportAt(url);
    refuseBarred(report, url, added);
    const own = recordOf(report);
    const known = report.state?.shards ?? [own];
    const same = known.find((each) => each.name === name || each.clusterId === added.clusterId);
    if (same !== undefined && (same.name !== name || same.clusterId !== added.clusterId))
      fail(
        same.name === name
          ? `ERR there is a shard ${name} already; choose another name`
          : `ERR ${url} is a node of the shard ${same.name}; start new nodes as a cluster of their own`,
      );
    for (const [each, which] of [
      [report, 'this cluster'],
      [added, `the cluster at ${url}`],
    ] as const) {
      refuseOlder(which, each);
      const record = recordOf(each);
      for (const at of record.urls)
        if (/\/\/(?:0\.0\.0\.0|\[::\]):/.test(at))
          fail(
            `ERR a node of ${which} is known as ${at}, where no other node reaches it; see kvorum cluster move`,
          );
    }
    const difference = differenceOfShards(
      report.view,
      { ...added.view, name },
      this.needsGivenPassword,
      NEEDED_OF_SHARDS,
    );
    if (difference !== null) fail(`ERR ${difference}; start the new nodes with the same settings`);
    if (same === undefined && report.obstacle !== null) fail(`ERR ${report.obstacle}`);
    if (same === undefined && report.view.map.some(({ owner }) => owner === name) && name !== own.name)
      fail(`ERR ${name} was the name of a shard before; choose another one`);
    await this.#refuseMisplaced(url, added);
    const record = { ...recordOf(added), name };
    await this.#changeAt(url, added, { type: 'join', first: own, own: record });
    await this.#change(own.name, { type: 'add', own, added: record });
    if (same !== undefined) {
      await this.#change(own.name, { type: 'relist', clusterId: record.clusterId, urls: record.urls });
      await this.#changeAt(url, added, { type: 'relist', clusterId: own.clusterId, urls: own.urls });
    }
    await this.#spread();
  }

  /** Strikes a shard without slots off the list. */
  async remove(name: string): Promise<void> {
    const standings = await this.standings();
    const [first] = standings;
    if (name === first?.name)
      fail(
        `ERR ${name} keeps the users and settings, and can't be removed; kvorum shard rebalance --empty ${name} takes its slots away`,
      );
    const isSilent = standings.some((each) => each.name === name && each.report === null);
    const clusterId = isSilent ? await this.#bar(standings, name) : reportOf(standings, name).clusterId;
    if (!isSilent) await this.#change(name, { type: 'retire' });
    await this.#change(first?.name ?? '', { type: 'relist', clusterId, urls: null });
    await this.#spread();
  }

  /**
   * Makes sure that a shard which does not answer has no slots, and never gets any: it may be running, with
   * moves in its queue. Resolves to the id of its group.
   */
  async #bar(standings: readonly Standing[], name: string): Promise<string> {
    // A restored copy may own slots that the silent shard has taken since.
    if (this.#shards.isDoubted)
      fail('ERR this shard was restored; run kvorum shard recover with the shards that are to remain');
    const listed = reportOf(standings, standings[0]?.name ?? '').state?.shards ?? [];
    const clusterId =
      listed.find((each) => each.name === name)?.clusterId ?? fail(`ERR ${name} is removed already`);
    const others = listed.map((each) => each.name).filter((other) => other !== name);
    const check = (found: readonly Standing[]): void => {
      const moves = others.flatMap((other) => reportOf(found, other).state?.departure?.move ?? []);
      const owned = found.flatMap(holdingOf).flatMap((each) => (each.name === name ? [] : each.slots));
      const offered = moves.flatMap(({ to, slots }) => (to === name ? slots : []));
      const slots = joined([...without(ALL_SLOTS, joined(owned)), ...offered]);
      if (slots.length > 0)
        fail(
          `ERR the shard ${name} does not answer, and may own or be taking the slots ${rangesText(slots)}; start it and ask again, end a move to it with kvorum shard cancel, or if it is lost for good, run kvorum shard recover with the others`,
        );
    };
    check(standings);
    const of = { to: clusterId, attempt: LAST_ATTEMPT };
    const outcome = { ...NOTHING_COPIED, outcome: 'failed' } as const;
    for (const other of others) await this.#change(other, { type: 'end', of, outcome });
    check(await this.standings());
    return clusterId;
  }

  /** Queues moves of slots, wherever they are, to shards. All are checked before the first is queued. */
  async move(wanted: readonly Pick<Move, 'slots' | 'to'>[], pace: Pace): Promise<Move[]> {
    const standings = await this.standings();
    const planned = movesFor(wanted, standings);
    for (const [to, { length }] of Map.groupBy(planned, (move) => move.to)) {
      const { state } = reportOf(standings, to);
      const objection = state && objectionToMoves(state, length);
      if (objection !== null) fail(objection);
    }
    return this.open(planned, pace);
  }

  /** `emptied`: the shards that are to own nothing. */
  async plan(emptied: readonly string[]): Promise<PlannedMove[]> {
    const standings = await this.standings();
    for (const name of [...emptied, ...standings.map((each) => each.name)]) reportOf(standings, name);
    if (standings.some(({ report }) => (report?.state?.arrivals.length ?? 0) > 0))
      fail('ERR slots are moving; wait until kvorum shard status shows no move, or run kvorum shard cancel');
    const retired = standings.flatMap(({ name, report }) =>
      report?.state?.isRetired === true ? [name] : [],
    );
    if (standings.every(({ name }) => [...emptied, ...retired].includes(name)))
      fail('ERR one shard at least must keep slots');
    const weights = await Promise.all(
      standings.map(({ name }) =>
        this.#shards.neighbours.ask(name, { type: 'weights' }, { ms: WEIGHTS_MS_MAX }),
      ),
    );
    const bytes = Array.from({ length: SLOTS }, (_, slot) =>
      weights.reduce((sum, { result }) => sum + (result[slot] ?? 0), 0),
    );
    return planMoves(standings.flatMap(holdingOf), bytes, [...emptied, ...retired]);
  }

  async open(
    planned: readonly Pick<Move, 'from' | 'to' | 'slots'>[],
    { pauseMsMax, bytesPerSecond = 0 }: Pace,
  ): Promise<Move[]> {
    const moves = planned.map(({ from, to, slots }) => ({
      id: this.#shards.node.newId(),
      from,
      to,
      slots,
      pauseMsMax: pauseMsMax ?? PAUSE_MS_DEFAULT,
      pauseMsLimit: pauseMsMax ?? PAUSE_MS_LIMIT_DEFAULT,
      bytesPerSecond,
    }));
    for (const move of moves) await this.#change(move.to, { type: 'open', move });
    return moves;
  }

  /** Cancels the moves that `chosen` picks and that are not handed over yet. Resolves to their number. */
  async cancel(chosen: (move: Move) => boolean): Promise<number> {
    const cancelled: Move[] = [];
    const standings = await this.standings();
    // The last one first, or each would begin when the one before it is cancelled.
    for (const { name, report } of standings)
      for (const { move } of report?.state?.arrivals.toReversed() ?? [])
        if (chosen(move) && (await this.#change(name, { type: 'cancel', id: move.id })) === 1)
          cancelled.push(move);
    let withdrawn = 0;
    for (const { move } of abandonedDepartures(standings))
      if (chosen(move) && (await this.#change(move.from, { type: 'withdraw', id: move.id })) === true)
        withdrawn++;
    // Their slots can move again only when the old owner knows, which may be down.
    const { node, neighbours } = this.#shards;
    const until = node.clock.monotonic() + REPORT_MS_MAX;
    for (const [to, moves] of Map.groupBy(cancelled, (move) => move.to))
      while (node.clock.monotonic() < until) {
        const answer = await orNull(neighbours.ask(to, { type: 'report' }, { ms: REPORT_MS_MAX }));
        const ending = answer?.result.state?.arrivals[0]?.move.id;
        if (!moves.some(({ id }) => id === ending)) break;
        await sleep(node, ENDING_LOOK_MS);
      }
    return cancelled.length + withdrawn;
  }

  /** Makes one cluster of the shards at these URLs. Without `accepted` it only tells what that would mean. */
  async recover(urls: readonly string[], accepted: boolean): Promise<Recovery> {
    const ask = async (): Promise<Found[]> => {
      const found = await Promise.all(urls.map(async (url) => ({ url, report: await this.#reportAt(url) })));
      const isFirst = ({ report: { state, view } }: Found): number =>
        Number((state?.shards[0] ?? view).name === view.name);
      return found.sort((one, other) => isFirst(other) - isFirst(one));
    };
    const before = await ask();
    await this.#refuseMistakes(before);
    if (!accepted) return recoveryOf(before.map(({ report }) => report));
    // No slot may move between the look at the shards and the new map.
    for (const { url, report } of before)
      if (report.state !== null)
        await this.#changeAt(url, report, { type: 'freeze', epoch: highestEpoch(report.state.map) });
    const frozen = await ask();
    const reports = frozen.map(({ report }) => report);
    const recovery = recoveryOf(reports);
    const highest = (of: (report: Report) => number): number => Math.max(...reports.map(of));
    const all = {
      shards: reports.map(recordOf),
      map: recovery.map,
      commonVersion: highest(({ view }) => view.commonVersion) + 1,
      time: highest(({ time }) => time),
      writeNumber: highest(({ writeNumber }) => writeNumber),
      attempts: Object.fromEntries(reports.map((each) => [each.clusterId, lastAttemptOf(each, reports)])),
    };
    for (const { url, report } of frozen)
      await this.#changeAt(url, report, { type: 'recover', recovered: { ...all, name: report.view.name } });
    return recovery;
  }

  async #refuseMistakes(found: readonly Found[]): Promise<void> {
    for (const { url, report } of found) {
      refuseBarred(found[0]?.report, url, report);
      const mistake = mistakeIn(found, { url, report });
      if (mistake !== null) fail(`ERR ${mistake}`);
      if (found.length > 1) await this.#refuseMisplaced(url, report);
    }
    const named = new Set(found.map(({ report }) => report.clusterId));
    const omitted = found
      .flatMap(({ report }) => report.state?.shards ?? [])
      .filter(({ clusterId }) => !named.has(clusterId));
    // A restored shard at the address of its original is in contact with the shards of that one.
    const isNamed = ({ clusterId, urls }: ShardRecord): boolean =>
      named.has(clusterId) ||
      found.some(
        ({ report }) =>
          areOfOneLineage(report.clusterId, clusterId) &&
          recordOf(report).urls.some((url) => urls.includes(url)),
      );
    const ask = async (record: ShardRecord): Promise<void> => {
      const state = (await this.#anyOf(record))?.state;
      if (state?.isRetired === false && state.shards.some(isNamed))
        fail(
          `ERR the shard ${record.name} is running at ${record.urls.join()}; name one of its nodes, or stop them all to give up its keys`,
        );
    };
    await Promise.all([...new Map(omitted.map((each) => [each.clusterId, each])).values()].map(ask));
  }

  /** The other shards will look for a shard at the addresses of its members, not at `url`. */
  async #refuseMisplaced(url: string, report: Report): Promise<void> {
    const record = recordOf(report);
    if (!record.urls.includes(url) && (await this.#anyOf(record)) === null)
      fail(
        `ERR the nodes of the cluster at ${url} are known as ${record.urls.join()}, where none answers; see kvorum cluster move`,
      );
  }

  async #anyOf({ clusterId, urls }: ShardRecord): Promise<Report | null> {
    const asked = urls.map((url) =>
      askNodeOfShard(this.#shards.node, { url, clusterId }, { type: 'report' }, { ms: REPORT_MS_MAX }),
    );
    return (await Promise.any(asked).catch(() => null))?.result ?? null;
  }

  async #spread(): Promise<void> {
    await orNull(readRound(this.#shards.node));
    const late = await this.#shards.common.spread();
    if (late.length > 0)
      fail(
        `CLUSTERDOWN it is done, but ${late.join(', ')} and the first shard have not reached each other; see kvorum shard status, and that all nodes have the same --cluster-secret`,
      );
  }

  async #reportAt(url: string): Promise<Report> {
    try {
      return (await askNodeOfShard(this.#shards.node, { url, clusterId: null }, { type: 'report' })).result;
    } catch (error) {
      // The text alone would seem to be about the secret that the operator has given.
      if (!problemOf(error).endsWith(REFUSALS.secret.text)) throw error;
      fail(
        `ERR ${url} runs with another cluster secret than this node; start the nodes of all shards with the same --cluster-secret`,
      );
    }
  }

  #changeAt(url: string, { clusterId }: Report, change: ShardChange): Promise<unknown> {
    return askNodeOfShard(this.#shards.node, { url, clusterId }, { type: 'change', change });
  }

  async #change(name: string, change: ShardChange): Promise<unknown> {
    return (await this.#shards.neighbours.ask(name, { type: 'change', change })).result;
  }
}

function fail(text: string): never {
  throw new ShardError(text);
}

/** Whether the shard with this report has removed the group while the group did not answer. */
export function isBarred(report: Report | undefined, clusterId: string): boolean {
  const state = report?.state;
  return (
    state?.ended[clusterId] === LAST_ATTEMPT && !state.shards.some((each) => each.clusterId === clusterId)
  );
}

/** Returns the migrations whose targets do not answer, or are old copies that know nothing of them. */
export function abandonedDepartures(standings: readonly Standing[]): Departure[] {
  const states = standings.flatMap(({ report }) => report?.state ?? []);
  const isKnown = ({ move }: Departure): boolean =>
    states.some(({ arrivals }) => arrivals.some((each) => each.move.id === move.id));
  return states.flatMap(({ departure }) => (departure === null || isKnown(departure) ? [] : departure));
}

/** An old copy of a directory has forgotten attempts that other shards remember. */
function lastAttemptOf({ clusterId, state }: Report, reports: readonly Report[]): number {
  const seen = reports.flatMap((each) => {
    const { ended = {}, departure = null } = each.state ?? {};
    return [ended[clusterId] ?? 0, departure?.move.to === state?.name ? (departure?.attempt ?? 0) : 0];
  });
  return Math.max(state?.attempts ?? 0, ...seen.filter((attempt) => attempt !== LAST_ATTEMPT));
}

function refuseBarred(first: Report | undefined, url: string, { clusterId, view }: Report): void {
  if (isBarred(first, clusterId))
    fail(
      `ERR ${url} is a node of the removed shard ${view.name}; leave it out, or start its nodes with new data directories`,
    );
}

function movesFor(
  wanted: readonly Pick<Move, 'slots' | 'to'>[],
  standings: readonly Standing[],
): Pick<Move, 'from' | 'to' | 'slots'>[] {
  const holdings = standings.flatMap(holdingOf);
  const held = joined(holdings.flatMap((holding) => holding.slots));
  const arrivals = standings.flatMap(({ report }) => report?.state?.arrivals ?? []);
  const moving = joined(arrivals.flatMap(({ move }) => move.slots));
  return wanted.flatMap(({ slots, to }) => {
    reportOf(standings, to);
    const nowhere = without(slots, held);
    if (nowhere.length > 0)
      fail(
        `TRYAGAIN the slots ${rangesText(nowhere)} are being handed over, or their shard does not answer; see kvorum shard status`,
      );
    const queued = shared(slots, moving);
    if (queued.length > 0)
      fail(`ERR the slots ${rangesText(joined(queued))} are part of another move; wait for it, or cancel it`);
    const moves = holdings.map(({ name, slots: owned }) => ({ from: name, to, slots: shared(owned, slots) }));
    return moves.filter((move) => move.from !== to && move.slots.length > 0);
  });
}

function refuseOlder(which: string, report: Report): void {
  const { clusterVersion } = report;
  if (clusterVersion < FORMAT_WITH_SHARDS)
    fail(
      `ERR ${which} has version ${clusterVersion}, and shards need ${FORMAT_WITH_SHARDS}: upgrade all nodes, then run kvorum cluster finalize --url ${recordOf(report).urls.join()}`,
    );
}

function recordOf({ view, clusterId }: Report): ShardRecord {
  return { name: view.name, clusterId, urls: view.members.map(({ url }) => url) };
}

function reportOf(standings: readonly Standing[], name: string): Report {
  const standing = standings.find((each) => each.name === name);
  if (standing === undefined)
    fail(`ERR there is no shard ${name}; the shards are ${standings.map((each) => each.name).join(', ')}`);
  return (
    standing.report ??
    fail(
      `CLUSTERDOWN the shard ${name} does not answer: ${standing.problem}; start it, or if it is lost for good, run kvorum shard recover with the others`,
    )
  );
}

export function holdingOf({ name, report }: Standing): Holding[] {
  if (report === null) return [];
  return [{ name, slots: report.state === null ? ALL_SLOTS : slotsOf(report.view.map, name) }];
}
