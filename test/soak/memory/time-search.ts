/**
 * Searches for requests that stall a cluster. Each command runs with its costliest arguments on large keys:
 *
 * - A pipeline of it may delay a bystander by no more than its slowest command plus {@link MARGIN_MS}.
 * - A transaction of it must end or be rolled back within `request-step-limit`.
 * - Neither may cause an election. No node may exit, and the nodes of a shard must have equal digests.
 *
 * Each pipeline and transaction is just long enough to break its bound, so fast commands take little time.
 * Garbage collection or a snapshot can prolong any request, so a time counts only if a second run confirms
 * it.
 */
import type { CommandSpec } from '../../../src/store/command.ts';
import { Random } from '../../sim/random.ts';
import { call as callAt } from '../../support/resp-client.ts';
import { type Measurement, measure } from './bystander.ts';
import { abbreviated, COMMANDS, numbered } from './cases.ts';
import { ALL_TYPES, type Candidate, findCostliest, type Options, sourcesFor } from './costliest.ts';
import { KEYSPACE, range, type Request } from './data.ts';
import { Fixture } from './fixture.ts';
import type { Nodes } from './nodes.ts';
import type { Search } from './search.ts';

const MARGIN_MS = 250;
/** CPU time of a pipeline besides its first command. */
const PIPELINE_MS: number = 2 * MARGIN_MS;
/** The time of a call that is faster than this is measured in a short pipeline. */
const MEASURABLE_MS = 5;
const SHORT_PIPELINE_CALLS = 50;
/** A command that is faster than this costs no more than receiving and parsing it does. */
const FAST_CALL_MS = 0.03;
const CALLS_MAX = 20_000;
/** For commands that may wait, which takes no CPU time. */
const WAITING_CALLS_MAX = 50;
const COPIES_MAX = 4;
const REQUESTS_BYTES_MAX: number = 8 * 2 ** 20;

const LIMIT_SETTING = 'request-step-limit';
const LIMIT_STEPS = 100_000_000;
/** A step takes at most 2 ns. */
const LIMIT_MS: number = (2 * LIMIT_STEPS) / 1e6;
/** CPU time of a transaction if nothing stops it. */
const TRANSACTION_MS: number = 2 * (LIMIT_MS + MARGIN_MS);
/** The limit does not cover the time to receive, log and decode a transaction, or to send its reply. */
const MS_PER_ARGUMENT = 0.002;
const MS_PER_REPLY_BYTE = 0.000_003;

/** `names`: commands or groups, separated by commas; empty for all. `sample`: how many of them to pick. */
export function selectCommands(names: string, sample: number, seed: number): readonly CommandSpec[] {
  const selected = names.split(',').flatMap((wanted) => {
    const found = COMMANDS.filter(({ name, group }) => ['', name, group].includes(wanted.toLowerCase()));
    if (found.length === 0)
      throw new Error(`--commands: '${wanted}' is no command or group; write zunion,'xinfo|stream',json`);
    return found;
  });
  return Random.of(seed, 'sample')
    .shuffled([...new Set(selected)])
    .slice(0, sample);
}

/** A candidate, as it behaves on the large sources. */
interface Profile extends Candidate {
  /** CPU time of the first call, and of each further one. */
  readonly firstMs: number;
  readonly callMs: number;
  /** Whether a call uses up its source, so that the next one is fast unless it has a copy. */
  readonly consumes: boolean;
}

interface TimeOptions extends Options {
  readonly verbose: boolean;
  /** The type to start with. */
  readonly from: string;
}

export class TimeSearch implements Search {
  readonly recent: string[] = [];
  readonly #nodes: Nodes;
  readonly #options: TimeOptions;
  readonly #failures: string[] = [];
  #stage = 'the search for arguments';
  #terms = 0;
  /** Whether a write was rolled back since the digests were compared. */
  #hasRolledBack = false;
  readonly #counts = { pipelines: 0, transactions: 0, stopped: 0 };

  constructor(nodes: Nodes, options: TimeOptions) {
    this.#nodes = nodes;
    this.#options = options;
  }

  get position(): string {
    return `seed ${this.#options.seed}, ${this.#stage}`;
  }

  async run(): Promise<void> {
    const { seed, commands, from } = this.#options;
    if (!ALL_TYPES.includes(from)) throw new Error(`--from '${from}': choose from ${ALL_TYPES.join(', ')}`);
    const candidates = await findCostliest(this.#nodes, this.#options, (line) => this.recent.push(line));
    this.#report(`chose ${candidates.length} requests for ${commands.length} commands`);
    for (const type of ALL_TYPES.slice(ALL_TYPES.indexOf(from))) {
      const ofType = candidates.filter((candidate) => candidate.type === type);
      if (ofType.length > 0) await this.#checkType(type, ofType);
    }
    const { pipelines, transactions, stopped } = this.#counts;
    this.#report(
      `seed ${seed}: ${pipelines} pipelines, ${transactions} transactions, ${stopped} of them stopped`,
    );
    this.#stage = 'the end';
    if (this.#failures.length > 0)
      throw new Error(`${this.#failures.length} checks failed\n${this.#failures.join('\n')}`);
  }

  #report(text: string): void {
    console.log(`${Math.round(performance.now() / 1000)} s: ${text}`);
  }

  async #checkType(type: string, candidates: readonly Candidate[]): Promise<void> {
    const nodes = this.#nodes;
    const sources = sourcesFor(this.#options, type);
    this.#stage = `${type} of ${sources[0]!.elements} ${sources[0]!.shape}`;
    const fixture = await Fixture.build(nodes, sources);
    this.#terms = await nodes.terms();
    const profiles: Profile[] = [];
    for (const candidate of candidates) {
      const profile = await this.#profile(fixture, candidate);
      await this.#checkPipeline(fixture, profile);
      profiles.push(profile);
    }
    for (const profile of profiles) await this.#checkTransaction(fixture, profile);
    await this.#compare();
    this.#report(`${this.#stage}: checked ${candidates.length} requests`);
  }

  async #profile(fixture: Fixture, candidate: Candidate): Promise<Profile> {
    const { command, args } = candidate;
    const { ms: firstMs } = await this.#measure(candidate, 'alone', [numbered(args, 0)]);
    const isSlow = firstMs >= MEASURABLE_MS;
    const consumes = isSlow && command.flags.includes('write') && (await fixture.changed()).length > 0;
    await fixture.restoreAfter(command);
    const profile = { ...candidate, firstMs, callMs: firstMs, consumes };
    // A slow first call may only have copied a value that it shared with its original.
    if (consumes || firstMs >= MARGIN_MS / 2) return profile;
    const calls = Math.min(SHORT_PIPELINE_CALLS, callsFor(profile, MARGIN_MS / 2));
    const { ms } = await this.#measure(candidate, 'short pipeline', callsOf(args, calls));
    await fixture.restoreAfter(command);
    return { ...profile, callMs: ms / calls };
  }

  async #checkPipeline(fixture: Fixture, profile: Profile): Promise<void> {
    const { command, firstMs, callMs } = profile;
    const calls = callsFor(profile, firstMs + PIPELINE_MS);
    this.#counts.pipelines++;
    if (callMs < FAST_CALL_MS || (calls - 1) * callMs < MARGIN_MS / 2) return;
    const run = (): Promise<Measurement> =>
      this.#withCalls(fixture, profile, calls, (requests) => this.#measure(profile, 'pipeline', requests));
    const first = await run();
    await fixture.restoreAfter(command);
    let slowestMs = Math.max(firstMs, first.ms / calls);
    if (first.delayMs <= slowestMs + MARGIN_MS) return;
    await this.#withCalls(fixture, profile, calls, async (requests) => {
      for (const request of requests.slice(0, COPIES_MAX))
        slowestMs = Math.max(slowestMs, (await this.#measure(profile, 'alone', [request])).ms);
    });
    await fixture.restoreAfter(command);
    await Promise.all(this.#nodes.leaders.map((leader) => callAt(leader, 'SLOWLOG', 'RESET')));
    const second = await run();
    slowestMs = Math.max(slowestMs, second.ms * (await this.#slowestShare(profile, calls)));
    await fixture.restoreAfter(command);
    const delayMs = Math.min(first.delayMs, second.delayMs);
    if (delayMs > slowestMs + MARGIN_MS)
      this.#fail(
        profile,
        `a pipeline of ${calls} delayed a bystander by ${Math.round(delayMs)} ms; the slowest call took ${Math.round(slowestMs)} ms`,
      );
  }

  /**
   * Returns the share of the last pipeline that its slowest call took. Long calls vary by more than the
   * margin.
   */
  async #slowestShare({ args }: Profile, calls: number): Promise<number> {
    type Entry = [id: number, at: number, microseconds: number, args: string[]];
    const logs = await Promise.all(
      this.#nodes.leaders.map((leader) => callAt<Entry[]>(leader, 'SLOWLOG', 'GET', '-1')),
    );
    const times = logs.flat().flatMap(([, , time, [name]]) => (name === args[0] ? [time] : []));
    return times.length === calls ? Math.max(...times) / times.reduce((sum, time) => sum + time) : 1 / calls;
  }

  async #checkTransaction(fixture: Fixture, profile: Profile): Promise<void> {
    const { command, args, callMs } = profile;
    if (command.flags.includes('no_multi') || command.group === 'transactions') return;
    const calls = callMs < FAST_CALL_MS ? 2 : callsFor(profile, TRANSACTION_MS);
    const run = async (): Promise<Measurement & { readonly isStopped: boolean }> => {
      const found = await this.#withCalls(fixture, profile, calls, (requests) =>
        this.#withLowLimit(() => this.#measure(profile, 'transaction', [['MULTI'], ...requests, ['EXEC']])),
      );
      const isStopped = found.error?.includes(LIMIT_SETTING) === true;
      this.#hasRolledBack ||= isStopped && !command.flags.includes('readonly');
      // Restoring a source would hide a difference between the nodes.
      if (this.#hasRolledBack && (await fixture.changed()).length > 0) await this.#compare();
      await fixture.restoreAfter(command);
      return { ...found, isStopped };
    };
    const first = await run();
    this.#counts.transactions++;
    this.#counts.stopped += Number(first.isStopped);
    const requestMs = calls * (FAST_CALL_MS + args.length * MS_PER_ARGUMENT);
    const allowedMs = LIMIT_MS + MARGIN_MS + requestMs + first.bytes * MS_PER_REPLY_BYTE;
    if (first.ms <= allowedMs) return;
    const ms = Math.min(first.ms, (await run()).ms);
    if (ms > allowedMs)
      this.#fail(
        profile,
        `a transaction of ${calls} ${first.isStopped ? 'was stopped' : 'ended'} after ${Math.round(ms)} ms; ${LIMIT_STEPS} steps allow ${Math.round(allowedMs)} ms`,
      );
  }

  async #withCalls<T>(
    fixture: Fixture,
    { args, consumes, type }: Profile,
    calls: number,
    use: (requests: Request[]) => Promise<T>,
  ): Promise<T> {
    if (!consumes || type === KEYSPACE) return use(callsOf(args, calls));
    const result = await use(await fixture.onCopies(args, calls));
    await fixture.deleteCopies(calls);
    return result;
  }

  async #withLowLimit<T>(use: () => Promise<T>): Promise<T> {
    const [setting] = await this.#nodes.call([['CONFIG', 'GET', LIMIT_SETTING]]);
    await this.#nodes.configure(LIMIT_SETTING, String(LIMIT_STEPS));
    const result = await use();
    await this.#nodes.configure(LIMIT_SETTING, (setting as string[])[1]!);
    return result;
  }

  /** Also fails the candidate if there was an election. */
  async #measure(candidate: Candidate, form: string, requests: readonly Request[]): Promise<Measurement> {
    const description = `${form} × ${requests.length}: ${abbreviated(candidate.args)}`;
    this.recent.push(description);
    const found = await measure(this.#nodes, requests);
    const { ms, delayMs, error = '' } = found;
    const outcome = `${Math.round(ms)} ms, bystander ${Math.round(delayMs)} ms ${error.slice(0, 60)}`;
    this.recent.splice(-1, 1, `${description} → ${outcome}`);
    if (this.#options.verbose) this.#report(`  ${this.recent.at(-1)}`);
    const terms = await this.#nodes.terms();
    if (terms !== this.#terms)
      this.#fail(candidate, `${form} × ${requests.length} (${outcome.trim()}) caused an election`);
    this.#terms = terms;
    return found;
  }

  async #compare(): Promise<void> {
    await this.#nodes.compare();
    this.#hasRolledBack = false;
  }

  #fail({ command, type, args }: Candidate, what: string): void {
    const { seed, elements } = this.#options;
    const options = `--time --seed ${seed} --elements ${elements} --commands '${command.name}'`;
    const failure = `${what}\n  on a ${type}: ${abbreviated(args)}\n  repeat with ${options}`;
    this.#failures.push(failure);
    this.#report(`FAILED: ${failure}`);
  }
}

function callsOf(args: Request, calls: number): Request[] {
  return range(calls, (call) => numbered(args, call));
}

/** Returns how many calls take `ms` together, within the limits of a test; at least two. */
function callsFor({ command, args, callMs, consumes }: Profile, ms: number): number {
  const mayWait = command.flags.includes('blocking') || command.flags.includes('admin');
  const most = consumes ? COPIES_MAX : mayWait ? WAITING_CALLS_MAX : CALLS_MAX;
  const bytes = args.reduce((sum, arg) => sum + arg.length + 8, 0);
  return Math.max(2, Math.ceil(Math.min(ms / callMs, most, REQUESTS_BYTES_MAX / bytes)));
}
