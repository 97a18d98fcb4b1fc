/**
 * Command statistics of this node: calls, times and errors of each command, SLOWLOG, LATENCY and MONITOR. A
 * node counts the commands that it runs for clients, not those that it applies as a follower. It counts
 * those that it forwards separately, so that the sum of a metric over all nodes has each command once.
 *
 * Reading the clock costs about a tenth of a GET. So commands that are certainly short (`quick`) are timed
 * in batches: they share the time of their batch evenly. All other commands are timed one by one. So are all
 * commands when a setting asks for times below a millisecond, or HOTKEYS is tracking.
 *
 * ```
 *   begin ─ GET GET INCR ─┬─ SUNION ─┬─ GET SET ─ end       each ┬ and the ends: one clock reading
 * ```
 */
import type { Logger } from 'pino';
import { copyOf } from '../../store/base/latin1.ts';
import type { Call, CommandSpec } from '../../store/command.ts';
import type { Clock } from '../clock.ts';
import type { LimitLog } from './limit-log.ts';
import { errorCodeOf } from '../errors.ts';
import { AuditTrail } from './audit.ts';
import type { CpuClock } from './cpu-monitor.ts';
import { type Distribution, Durations } from './durations.ts';
import { Histogram } from './histogram.ts';
import { type HotKeyOptions, HotKeys } from './hot-keys.ts';
import { LatencyMonitor } from './latency.ts';
import { Monitors } from './monitors.ts';
import { RejectionCounts } from './rejection-counts.ts';
import { SlowLog } from './slow-log.ts';
import { type Caller, STALL_MS, Stalls } from './stalls.ts';
import type { TrafficSample } from './traffic-sample.ts';
import { dataCommandOf } from '../../store/table.ts';

/** Maximum number of quick commands that are timed with one clock reading. */
const RUN_MAX = 64;
/** In µs. A threshold below this needs the time of each command. */
const EXACT_BELOW = 1000;
/** Maximum number of distinct error codes that are counted by name. */
const ERROR_NAMES_MAX = 128;
/** Scripts can return errors with any code. A longer one is counted by its start. */
const ERROR_NAME_BYTES_MAX = 128;

/** Number of distinct commands that are named for a slow transaction. */
const SUMMARY_COMMANDS_MAX = 5;

const NO_FLAGS = { flags: [] };
/** The command under which the statistics count a transaction. */
const EXEC: Pick<CommandSpec, 'name' | 'flags'> = { name: 'exec', flags: [] };

interface NamedCall {
  readonly command: Pick<CommandSpec, 'name'>;
}

/** What another node reports about a request that it has run. */
interface RemoteRun {
  readonly reply: Uint8Array;
  readonly microseconds?: number;
}

export class CommandStatistics {
  calls = 0;
  /** Calls that were rejected before they ran. `failed`: calls that ran and replied with an error. */
  rejected = 0;
  failed = 0;
  microseconds = 0;
  /** Calls that other nodes ran for clients of this one. Quick commands add no time. */
  readonly forwarded = { calls: 0, failed: 0, microseconds: 0 };
  readonly name: string;
  readonly quick: boolean;
  readonly fast: boolean;
  readonly logged: boolean;
  histogram: Histogram | null = null;

  constructor({ name, flags, quick }: Pick<CommandSpec, 'name' | 'flags' | 'quick'>) {
    this.name = name;
    this.fast = flags.includes('fast');
    this.quick = this.fast || quick === true;
    this.logged = !flags.includes('skip_slowlog');
  }

  took(microseconds: number, bucket: number): void {
    this.microseconds += microseconds;
    this.histogram ??= new Histogram();
    this.histogram.add(bucket);
  }

  /** `undefined` for a command that was never timed. */
  get durations(): Distribution | undefined {
    const { histogram, microseconds } = this;
    if (histogram === null) return undefined;
    return { buckets: histogram.quadruplings(), count: histogram.total, sumSeconds: microseconds / 1e6 };
  }
}

export class Activity {
  readonly slowLog: SlowLog = new SlowLog();
  readonly latency: LatencyMonitor = new LatencyMonitor();
  readonly monitors: Monitors = new Monitors();
  readonly stalls: Stalls;
  readonly audit: AuditTrail;
  /** Only `/metrics` shows `rejections` and `durations`, and neither is ever reset. */
  readonly rejections: RejectionCounts = new RejectionCounts();
  readonly durations: Readonly<Record<'fsync' | 'commit' | 'apply' | 'readRound', Durations>> = {
    fsync: new Durations(),
    commit: new Durations(),
    apply: new Durations(),
    readRound: new Durations(),
  };
  /** Requests that this node ran for a client, and stopped at a step limit. Never reset. */
  stoppedRequests = 0;
  /** Called before CONFIG RESETSTAT resets any statistics of this node. */
  beforeReset: (() => void) | null = null;
  /** Receives the limits that no error reply shows. */
  limits: Pick<LimitLog, 'add'> | null = null;
  /** Set while a sample is being taken. */
  traffic: TrafficSample | null = null;
  /** The latest session of HOTKEYS, and the same while it is active. */
  hotKeys: HotKeys | null = null;
  #tracking: HotKeys | null = null;
  /** The running command, and the size of its caller's earlier replies. Set only while tracking. */
  #tracked: CommandSpec | null = null;
  #replyBytesBefore = 0;
  readonly #clock: Pick<Clock, 'monotonic' | 'wall'>;
  #commands = new Map<string, CommandStatistics>();
  #errors = new Map<string, number>();
  #errorCount = 0;
  #errorsSeen = 0;
  /** Threshold of SLOWLOG in µs; below 0: nothing is slow. */
  #slowerThan = -1;
  #exact = false;
  #clockReadAt = 0;
  /** Whether commands of clients are running, between `begin` and `end`. */
  #isRunning = false;
  /** Quick commands since the last clock reading. */
  readonly #run: CommandStatistics[] = [];
  #running: CommandStatistics | null = null;
  /** The command that ran last, and is likely to be the next one. */
  #last: object | null = null;
  #ofLast: CommandStatistics | null = null;

  /** When the running transaction began; null outside of one. */
  #transactionAt: number | null = null;
  /** Whether the running request was stopped at a step limit, which puts it into SLOWLOG. */
  #isStopped = false;
  #hasHitWatchLimit = false;

  constructor(clock: CpuClock & Pick<Clock, 'wall'>, logger: Pick<Logger, 'info' | 'warn'> | null = null) {
    this.#clock = clock;
    this.stalls = new Stalls(clock, logger);
    this.audit = new AuditTrail(logger);
  }

  /** Applies the settings. */
  configure(setting: (name: string) => number): void {
    this.#slowerThan = setting('slowlog-log-slower-than');
    this.slowLog.lengthMax = setting('slowlog-max-len');
    this.latency.threshold = setting('latency-monitor-threshold');
    this.#track(this.#tracking);
  }

  startHotKeys(options: HotKeyOptions): void {
    this.hotKeys = new HotKeys(options, this.#clock, () => this.#track(null));
    this.#track(this.hotKeys);
  }

  #track(session: HotKeys | null): void {
    this.#tracking = session;
    this.#tracked = null;
    this.#exact = session !== null || (this.#slowerThan >= 0 && this.#slowerThan < EXACT_BELOW);
  }

  /** Statistics of each command that ran or was rejected, by name. */
  get commands(): ReadonlyMap<string, CommandStatistics> {
    return this.#commands;
  }

  /** Number of error replies of each kind. */
  get errors(): ReadonlyMap<string, number> {
    return this.#errors;
  }

  get errorCount(): number {
    return this.#errorCount;
  }

  reset(): void {
    this.beforeReset?.();
    this.#commands = new Map();
    this.#errors = new Map();
    this.#errorCount = 0;
    this.#errorsSeen = 0;
    this.#running = null;
    this.#last = null;
  }

  // --- Commands --------------------------------------------------------------------------------------------

  /** Call before commands run. */
  begin(): void {
    this.#isRunning = true;
    this.#clockReadAt = this.#clock.monotonic();
    this.#errorsSeen = this.#errorCount;
  }

  /** Call before each command. */
  starts(command: CommandSpec, caller?: Caller): void {
    const running = this.#ofRepeated(command);
    this.#running = running;
    this.#errorsSeen = this.#errorCount;
    if (running.quick && !this.#exact) return;
    if (this.#run.length > 0) this.#endRun();
    if (this.#tracking === null) return;
    this.#tracked = command;
    this.#replyBytesBefore = caller?.replyBytes ?? 0;
  }

  /** Call after each command. `failed`: its error reply is written later. */
  ran(args: readonly string[], caller: Caller, failed = false): void {
    const ran = this.#running;
    if (ran === null) return;
    ran.calls += 1;
    if (failed || this.#errorsSeen !== this.#errorCount) {
      this.#errorsSeen = this.#errorCount;
      ran.failed += 1;
    }
    if (ran.quick && !this.#exact && !this.#isStopped) {
      this.#run.push(ran);
      if (this.#run.length === RUN_MAX) this.#endRun();
      return;
    }
    const now = this.#clock.monotonic();
    const microseconds = (now - this.#clockReadAt) * 1000;
    this.#clockReadAt = now;
    ran.took(microseconds, Histogram.bucketOf(microseconds));
    caller.onTimed?.(microseconds);
    if (this.#tracked !== null) {
      const replyBytes = Math.max(0, (caller.replyBytes ?? 0) - this.#replyBytesBefore);
      this.#tracking?.add(this.#tracked, args, microseconds, replyBytes);
      // The time for tracking must not make the next key look hot.
      this.#clockReadAt = this.#clock.monotonic();
    }
    const ms = microseconds / 1000;
    const isReported = this.#transactionAt === null && (ms >= STALL_MS || this.#isStopped);
    if (isReported) {
      this.stalls.addRequest(ran.name.toUpperCase(), caller, ms);
      if (this.#isStopped) this.stoppedRequests += 1;
      this.#isStopped = false;
    }
    if (this.#slowerThan >= 0 && (isReported || microseconds >= this.#slowerThan) && ran.logged)
      this.slowLog.add(Math.round(microseconds), args, caller, this.#seconds());
    if (this.latency.threshold > 0)
      this.latency.add(ran.fast ? 'fast-command' : 'command', ms, this.#seconds());
  }

  /** Call before each transaction. Its commands are reported with `starts` and `ran`. */
  transactionStarts(): void {
    this.counts(EXEC);
    // The clock was last read before at most a few quick commands.
    this.#transactionAt = this.#clockReadAt;
  }

  /** Call after each transaction. Its commands may all be too fast for SLOWLOG, so a stall gets an entry. */
  transactionRan(calls: readonly NamedCall[], caller: Caller): void {
    const startedAt = this.#transactionAt ?? this.#clockReadAt;
    this.#transactionAt = null;
    // The command that was stopped has not been timed.
    if (this.#isStopped) this.#clockReadAt = this.#clock.monotonic();
    this.reportTransaction(calls, caller, this.#clockReadAt - startedAt, this.#isStopped);
    if (this.#hasHitWatchLimit)
      this.limits?.add({ cause: 'watch_history', detail: 'EXEC failed as a precaution' }, caller, 'EXEC');
    this.#isStopped = this.#hasHitWatchLimit = false;
  }

  /** Reports a transaction if it has stalled this node, or was stopped at a step limit. */
  reportTransaction(calls: readonly NamedCall[], caller: Caller, ms: number, isStopped: boolean): void {
    if (ms < STALL_MS && !isStopped) return;
    if (isStopped) this.stoppedRequests += 1;
    const summary = summaryOf(calls);
    this.stalls.addRequest(`EXEC ${summary}`, caller, ms);
    if (this.#slowerThan >= 0)
      this.slowLog.add(Math.round(ms * 1000), ['EXEC', summary], caller, this.#seconds());
  }

  /** Called when the store stops a request at a step limit. */
  readonly stopped = (): void => {
    if (this.#isRunning) this.#isStopped = true;
  };

  readonly hitWatchLimit = (): void => {
    this.#hasHitWatchLimit = this.#transactionAt !== null;
  };

  /** Called when the running command continues as another command. Only that other command is counted. */
  passedOn(): void {
    this.#running = null;
  }

  /** Call after the last command. */
  end(): void {
    this.#isRunning = false;
    this.#isStopped = false;
    if (this.#run.length > 0) this.#endRun();
  }

  /** Counts a command that another node has run. */
  forwarded({ command, args }: Call, caller: Caller, run: RemoteRun, failed: boolean): void {
    const { microseconds = 0 } = run;
    const { forwarded, logged } = this.#ofRepeated(command);
    forwarded.calls += 1;
    forwarded.microseconds += microseconds;
    if (failed) forwarded.failed += 1;
    this.#tracking?.add(command, args, microseconds, run.reply.length);
    if (this.#isSlow(microseconds) && logged)
      this.slowLog.add(microseconds, args, caller, this.#seconds(), true);
  }

  /** The same for a transaction, of which only the total time is known. */
  forwardedTransaction(all: readonly Call[], caller: Caller, run: RemoteRun): void {
    const { microseconds = 0 } = run;
    const calls = all.filter(({ command }) => command.controlsTransaction !== true);
    for (const { command, args } of calls) {
      this.#ofRepeated(command).forwarded.calls += 1;
      this.#tracking?.add(command, args, microseconds / calls.length, run.reply.length / calls.length);
    }
    const { forwarded } = this.#of(EXEC);
    forwarded.calls += 1;
    forwarded.microseconds += microseconds;
    if (this.#isSlow(microseconds))
      this.slowLog.add(microseconds, ['EXEC', summaryOf(calls)], caller, this.#seconds(), true);
  }

  #isSlow(microseconds: number): boolean {
    return microseconds >= this.#slowerThan && this.#slowerThan >= 0;
  }

  /** Counts a command that is too short to be timed. */
  counts(command: Pick<CommandSpec, 'name' | 'flags'>): void {
    this.#of(command).calls += 1;
  }

  /** The same for a read that the HTTP API serves without running its command. */
  countsRead(command: CommandSpec, args: readonly string[], replyBytes: number): void {
    this.counts(command);
    this.#tracking?.add(command, args, 0, replyBytes);
  }

  /** Counts and shows a command that a script has called. Its time is part of the script's. */
  calledByScript(name: string, args: readonly string[], database: number, failed: boolean): void {
    if (!this.#isRunning) return;
    const statistics = this.#commands.get(name) ?? this.#of(dataCommandOf(args) ?? { name, flags: [] });
    statistics.calls += 1;
    if (failed) statistics.failed += 1;
    if (!this.monitors.none) this.monitors.show(NO_FLAGS, args, 'lua', this.#clock.wall(), database);
  }

  /** Counts a command that was rejected before it ran. */
  rejected(command: Pick<CommandSpec, 'name' | 'flags'>): void {
    this.#of(command).rejected += 1;
  }

  /** Counts an error reply. */
  readonly errored = (text: string): void => {
    this.#errorCount += 1;
    const name = errorCodeOf(text).slice(0, ERROR_NAME_BYTES_MAX);
    this.rejections.add(name, text);
    const count = this.#errors.get(name);
    if (count !== undefined) this.#errors.set(name, count + 1);
    else if (this.#errors.size < ERROR_NAMES_MAX) this.#errors.set(copyOf(name), 1);
  };

  /** Records how long a write of the log took, with its sync. */
  synced(ms: number): void {
    this.durations.fsync.add(ms);
    if (this.latency.threshold > 0) this.latency.add('aof-fsync-always', ms, this.#seconds());
  }

  #endRun(): void {
    const now = this.#clock.monotonic();
    const each = ((now - this.#clockReadAt) * 1000) / this.#run.length;
    this.#clockReadAt = now;
    const bucket = Histogram.bucketOf(each);
    for (const ran of this.#run) ran.took(each, bucket);
    this.#run.length = 0;
  }

  #ofRepeated(command: Pick<CommandSpec, 'name' | 'flags'>): CommandStatistics {
    if (command !== this.#last) this.#ofLast = this.#of(command);
    this.#last = command;
    return this.#ofLast as CommandStatistics;
  }

  #of(command: Pick<CommandSpec, 'name' | 'flags' | 'quick'>): CommandStatistics {
    let found = this.#commands.get(command.name);
    if (found === undefined) {
      found = new CommandStatistics(command);
      this.#commands.set(command.name, found);
    }
    return found;
  }

  #seconds(): number {
    return Math.floor(this.#clock.wall() / 1000);
  }
}

/** Returns the most frequent commands of a transaction, such as `(400 LREM, 2 SET)`. */
function summaryOf(calls: readonly NamedCall[]): string {
  const counts = new Map<string, number>();
  for (const { command } of calls) counts.set(command.name, (counts.get(command.name) ?? 0) + 1);
  const parts = [...counts]
    .sort((a, b) => b[1] - a[1])
    .map(([name, count]) => `${count} ${name.toUpperCase()}`);
  return `(${parts.slice(0, SUMMARY_COMMANDS_MAX).join(', ')}${parts.length > SUMMARY_COMMANDS_MAX ? ', ...' : ''})`;
}
