/**
 * Runs inside a node of `kvorum/testing`, and lets the supervisor control it whatever its users and passwords
 * are. It wraps methods of the server, so that requests pass no code for tests in other nodes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterPendingInput, answerCalls } from '../../../common/ipc.ts';
import type { NodeId } from '../../../raft/types.ts';
import { ClientPort } from '../../../server/clients/client-port.ts';
import { Driver } from '../../../server/engine/driver.ts';
import { upToDate } from '../../../server/engine/read-round.ts';
import { obstacleOf } from '../../../server/http/status-routes.ts';
import { routeInternal, Router } from '../../../server/routing/router.ts';
import type { Call } from '../../../store/command.ts';
import { callOf } from '../../../store/table.ts';
import { setLosesNextReply } from './node-lost-reply.ts';
import { leaseTickOf, restartTick, setTimeOffset } from './node-time.ts';

const POLL_MS = 2;
/** Scripts stay, because clients load them only once. */
const FLUSHES = [['FLUSHALL'], ['FUNCTION', 'FLUSH']];

const running: { driver?: Driver; router?: Router; port?: ClientPort } = {};

// oxlint-disable typescript/unbound-method -- each is called with its object
const { start } = Driver.prototype;
const { attach } = Router.prototype;
const { listen } = ClientPort.prototype;
// oxlint-enable typescript/unbound-method
Driver.prototype.start = function () {
  running.driver = this;
  start.call(this);
};
Router.prototype.attach = function (shards) {
  running.router = this;
  attach.call(this, shards);
};
ClientPort.prototype.listen = function () {
  running.port = this;
  return listen.call(this);
};

function parts(): Required<typeof running> {
  const { driver, router, port } = running;
  if (driver === undefined || router === undefined || port === undefined) throw new Error('starting');
  return { driver, router, port };
}

async function run(call: Call): Promise<void> {
  const { driver, router } = parts();
  const { error } = await router.call(routeInternal(driver, call.command.write), call);
  if (error !== null) throw new Error(error);
}

/** Each function rejects with the reason if the node can't do that now. */
export interface NodeControls {
  setTimeOffset(ms: number): void;
  setLosesNextReply(loses: boolean): void;
  /** Proves that the node's ports are open. */
  listen(): void;
  /** Proves that the node is ready, and reaches a leader that has a majority. */
  serve(): Promise<void>;
  /** Proves that the node is that leader. */
  lead(): Promise<void>;
  transfer(to: string | null): Promise<void>;
  leaseIds(): number[];
  /** Removes keys, functions, leases and idempotency keys. Sets the time back, if its offset is 0. */
  clear(): Promise<void>;
  /** Ends `CLIENT PAUSE`. */
  unpause(): void;
  advanceLeases(ms: number): Promise<void>;
  /** Waits until the keys and leases that have expired are removed. */
  awaitExpiry(): Promise<void>;
  /** Waits until the node has applied all writes so far, and has sent their events to its clients. */
  notifyClients(): Promise<void>;
}

const controls: NodeControls = {
  setTimeOffset,
  setLosesNextReply,
  listen: () => void parts(),
  async serve() {
    const obstacle = obstacleOf({ name: 'running', driver: parts().driver });
    if (obstacle !== null) throw new Error(obstacle);
    await run(callOf(['DBSIZE']));
  },
  async lead() {
    const { driver } = parts();
    if (driver.leading) await controls.serve();
    if (!driver.leading || driver.successor !== null) throw new Error('not the leader');
  },
  async transfer(to) {
    if (!(await parts().driver.transfer(to as NodeId | null)))
      throw new Error('no other node has taken over');
  },
  leaseIds: () =>
    parts()
      .driver.store.leases.list(0, Infinity)
      .map(({ id }) => id),
  async clear() {
    const kills = controls.leaseIds().map((id) => ['KVORUM.LEASE', 'KILL', String(id)]);
    await Promise.all([...[...FLUSHES, ...kills].map((args) => callOf(args)), restartTick()].map(run));
  },
  unpause: () => parts().port.unpause(),
  advanceLeases: (ms) => run(leaseTickOf(ms)),
  async awaitExpiry() {
    const { driver } = parts();
    const { store } = driver;
    const now = driver.now();
    while (driver.leading && (store.hasDue(now) || store.leases.firstOverdue !== undefined))
      await sleep(POLL_MS);
    await controls.serve();
  },
  async notifyClients() {
    await upToDate(parts().driver);
    await afterPendingInput();
  },
};

answerCalls(controls);
// A node that rejects its arguments exits when it has nothing left to do.
process.channel?.unref();
