/** Runs inside a node of `kvorum/testing`, and lets its time move forward and back. */
import { LogTime } from '../../../store/keyspace/log-time.ts';
import { MemberHealth } from '../../../server/health/member-health.ts';
import type { Call } from '../../../store/command.ts';
import { tickCommand } from '../../../store/commands/leases.ts';
import { StateMachine } from '../../../store/state-machine.ts';

/** Marks a tick that starts a test. The time to return to follows. */
const RESTART = 'restart ';

let offsetMs = 0;
/** Set while the entry with such a tick is applied. */
let restartTime: number | null = null;

// oxlint-disable typescript/unbound-method -- each is called with its object
const { time } = MemberHealth.prototype;
const { endEntry } = StateMachine.prototype;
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
    this.rewindTime(restartTime);
    this.once.forgetKeys();
    restartTime = null;
  }
  endEntry.call(this);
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
