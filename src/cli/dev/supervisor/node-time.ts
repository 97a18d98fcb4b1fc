/** Runs inside a node of `kvorum/testing`, and lets its time move forward and back. */
import { LogTime } from '../../../store/keyspace/log-time.ts';
import { MemberHealth } from '../../../server/health/member-health.ts';
import { type Call, keysOf } from '../../../store/command.ts';
import { tickCommand } from '../../../store/commands/leases.ts';
import { StateMachine } from '../../../store/state-machine.ts';
import { Stream } from '../../../store/types/stream.ts';
import { formatId } from '../../../store/types/stream-id.ts';

/** Marks a tick that starts a test. The time to return to follows. */
const RESTART = 'restart ';

let offsetMs = 0;
/** Set while the entry with such a tick is applied. */
let restartTime: number | null = null;
/** The latest time that an earlier test has reached. */
let latestTime = 0;

// oxlint-disable typescript/unbound-method -- each is called with its object
const { time } = MemberHealth.prototype;
const { endEntry, read } = StateMachine.prototype;
const { run } = tickCommand;
// oxlint-enable typescript/unbound-method

// Only the cluster time moves. A jump of the nodes' own clocks would look like skew, and move leadership.
MemberHealth.prototype.time = function () {
  return time.call(this) + offsetMs;
};
// All nodes share one clock, so a leader can follow it directly, even if the log is ahead.
LogTime.prototype.now = (clock) => clock;

// The time goes back in a log entry, so that it does on all nodes alike, and in a replay.
Object.assign(tickCommand, {
  run(...[context, args, reply]: Parameters<typeof run>): void {
    if (args[1]?.startsWith(RESTART) !== true) return run(context, args, reply);
    restartTime = Number(args[1].slice(RESTART.length));
    reply.ok();
  },
});
StateMachine.prototype.endEntry = function () {
  if (restartTime !== null) {
    latestTime = Math.max(latestTime, this.time);
    this.rewindTime(restartTime);
    this.once.forgetKeys();
    restartTime = null;
  }
  endEntry.call(this);
};

// A reader of a stream continues after its last id. If an earlier test has advanced the time, new ids are
// lower than that, so the reader gets the new stream from its start.
StateMachine.prototype.read = function (command, args, reply, now, database) {
  if (command.name !== 'xread' || latestTime <= now)
    return read.call(this, command, args, reply, now, database);
  const keys = keysOf(command, args);
  const isOfEarlierTest = (id: string, at: number): boolean => {
    const key = keys[at - args.length + keys.length];
    const ms = Number.parseInt(id, 10);
    if (key === undefined || !(ms > now && ms <= latestTime)) return false;
    const stream = this.peek(key, database);
    return stream instanceof Stream && Number.parseInt(formatId(stream.lastId), 10) < ms;
  };
  const current = args.map((arg, at) => (isOfEarlierTest(arg, at) ? '0' : arg));
  read.call(this, command, current, reply, now, database);
};

export function setTimeOffset(ms: number): void {
  offsetMs = ms;
}

export function leaseTickOf(ms: number): Call {
  return { command: tickCommand, args: [tickCommand.name, String(ms * 1000)] };
}

/** Returns the write that sets the log's time back to the real one, and forgets all idempotency keys. */
export function restartTick(): Call {
  return { command: tickCommand, args: [tickCommand.name, `${RESTART}${Date.now()}`] };
}
