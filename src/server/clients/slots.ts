/**
 * Checks the hash slots of a request's keys. A cross-slot request is counted and may be rejected; other
 * requests may be redirected to another shard, or held until their slot has migrated here. This is only an
 * optimisation:
 * `engine/gate.ts` makes the final decision.
 */
import type { CommandSpec, DataCommand } from '../../store/command.ts';
import { SEVERAL_SLOTS, Footprint, footprintOf } from '../../store/slots/footprint.ts';
import { keySlot } from '../../store/slots/slot.ts';
import type { Command } from '../commands/context.ts';
import type { Request } from '../engine/request.ts';
import { moved } from '../errors.ts';
import { crossSlotError } from '../shards/cross-slot.ts';
import { unsupportedAtProxy } from '../shards/unsupported.ts';
import { portFor } from '../reports/status.ts';
import { crossSlotRejection, splitRejection } from '../transactions/planner.ts';
import type { ConnectionCore } from './connection-core.ts';

/** How long a request waits for a migration's cutover to finish. */
const HOLD_MS_MAX = 1000;
/**
 * How long a follower waits before it redirects a read to another shard. ioredis keeps trying the source
 * shard's followers until it has a new slot map, and gives up after 16 redirects.
 */
const READER_DELAY_MS = 50;
/**
 * Delay that lets all nodes learn of a migration before subscribers do. ioredis then fetches the slot map
 * from any one node, and never resubscribes if that map is stale.
 */
const UNSUBSCRIBE_DELAY_MS = 250;

const footprint = new Footprint();

/** Whether the client is redirected to another shard. */
export function isInOtherShard(
  connection: ConnectionCore,
  command: DataCommand,
  args: readonly string[],
): boolean {
  const { router } = connection.port;
  return (
    router.redirectsToShards(connection) &&
    router.isForeign(footprint.reset().addCall(command, args).slot, connection)
  );
}

/** Returns the error if the command is rejected because its keys are in several slots, otherwise `null`. */
export function commandRejection(
  connection: ConnectionCore,
  command: DataCommand,
  args: readonly string[],
): string | null {
  const { proxy } = connection;
  const { shards, engine } = connection.port;
  const { open } = connection.transaction;
  // A transaction is counted once, at EXEC, unless one of its commands is rejected.
  if (shards === null || (open && !shards.isStrict)) return null;
  if (command.scope === 'databases' && !open)
    shards.crossSlot.countUnsupported(command.name, 'swap', connection, engine.now());
  const slots = footprint.reset().addCall(command, args);
  if (slots.slot !== SEVERAL_SLOTS) return null;
  const rejection = splitRejection({ command, args }, open);
  if (open && proxy && rejection === null) return null;
  return crossSlotError(shards, {
    command: command.name,
    sender: connection,
    slots,
    isProxied: proxy,
    rejection,
  });
}

/** Counts a local command if it is one that `kvorum shard check` reports. */
export function countUnsupported(connection: ConnectionCore, name: string, args: readonly string[]): void {
  const { shards, engine } = connection.port;
  const reason = connection.proxy ? unsupportedAtProxy(name, args) : null;
  if (reason !== null) shards?.crossSlot.countUnsupported(name, reason, connection, engine.now());
}

/**
 * Returns the cross-slot error or redirect for a WATCH or EXEC that this shard can't run, otherwise `null`.
 */
export function slotRejection(
  connection: ConnectionCore,
  name: CommandSpec['name'],
  request: Request,
): string | null {
  const { port } = connection;
  port.shards?.crossSlot.inspect(request, connection, connection.proxy, port.engine);
  const slots = footprintOf(request, footprint);
  if (slots.slot === SEVERAL_SLOTS && port.shards !== null) {
    const rejection = crossSlotRejection(request);
    return crossSlotError(port.shards, {
      command: name,
      sender: connection,
      slots,
      isProxied: connection.proxy,
      rejection,
    });
  }
  return port.router.isForeign(slots.slot, connection) ? port.redirection(slots.slot, connection) : null;
}

/**
 * Returns the cross-slot error or redirect for an SSUBSCRIBE that this shard can't serve, otherwise `null`. A
 * node in proxy mode receives the messages of all shards.
 */
export function channelRejection(connection: ConnectionCore, channels: readonly string[]): string | null {
  if (connection.proxy) return null;
  return slotRejection(connection, 'ssubscribe', { kind: 'watch', client: connection, keys: channels });
}

/**
 * Returns how long to hold a request. The source shard starts redirecting clients shortly before the target
 * owns the slot.
 */
function holdMs({ port, readsHere }: ConnectionCore, slot: number): number {
  if (!port.router.isForeign(slot, port)) return 0;
  if (port.engine.leading) return port.shards?.isArriving(slot) === true ? HOLD_MS_MAX : 0;
  return readsHere ? READER_DELAY_MS : 0;
}

/** Whether the request waits before it is run or redirected. */
export function awaitsSlot(connection: ConnectionCore, command: Command, args: readonly string[]): boolean {
  const { port } = connection;
  if (!port.router.redirectsToShards(connection)) return false;
  footprint.reset();
  if (command.kind === 'data') footprint.addCall(command, args);
  else if (command.name === 'watch' || command.name === 'ssubscribe') footprint.add(args[1] ?? '');
  const ms = holdMs(connection, footprint.slot);
  if (connection.heldUntil === 0) {
    if (ms === 0) return false;
    connection.heldUntil = port.monotonic() + ms;
    setTimeout(wake, ms + 10, connection).unref();
  }
  const isInTime = port.monotonic() < connection.heldUntil;
  if (ms > 0 && isInTime) return true;
  // After a timeout, the rest of the pipeline is not held again: it has waited just as long.
  if (isInTime || (connection.inputBytes === 0 && connection.backPressure.postponed === null))
    connection.heldUntil = 0;
  return false;
}

function wake(connection: ConnectionCore): void {
  connection.port.touch(connection);
}

/**
 * Whether the client may be partway through a pipeline: some requests may be submitted while the rest are
 * not.
 */
export function isInPipeline({ port, activeAt, hasMoreRequests }: ConnectionCore): boolean {
  return hasMoreRequests && port.monotonic() - activeAt < HOLD_MS_MAX;
}

/**
 * Returns the redirect to the shard that owns the slot; null if the client should go to this shard's leader.
 */
export function shardRedirection(connection: ConnectionCore, slot: number): string | null {
  const { shards, engine } = connection.port;
  if (shards?.isSharded !== true || shards.own.owns(slot)) return null;
  if (!engine.leading && shards.isArriving(slot)) return null;
  const leader = shards.remoteShards.leaderOf(shards.remoteShards.ownerOf(slot));
  if (leader === undefined || leader.client === null) return shards.unavailableError(slot);
  return moved(slot, {
    host: leader.client.host,
    port: portFor(connection, leader.client),
  });
}

/** Decides how a client that is blocked on a key of another shard continues: see `Waiting.elsewhere`. */
export function remoteWaitRoute(
  connection: ConnectionCore,
  key: string,
): string | ((request: Request) => void) {
  const { port, database } = connection;
  if (!port.router.followsKeys(connection)) return port.redirection(keySlot(key), connection);
  port.shards?.remoteKeys.follow(key, database);
  return (request) => port.router.submit('shard', request, connection);
}

/**
 * Ends a connection's tracking and shard channel subscriptions if this node no longer receives the changes
 * for their slots.
 */
export function leaveMovedSlots(connection: ConnectionCore): void {
  const { port, subscribed, tracker } = connection;
  // A proxy would not learn of changes in other shards.
  if (tracker !== null && connection.proxy && port.shards?.isSharded === true) connection.destroy();
  if (subscribed.shards.size === 0) return;
  const gone = [...subscribed.shards.keys()].filter((channel) =>
    port.router.isForeign(keySlot(channel), connection),
  );
  if (gone.length > 0) setTimeout(() => leaveChannels(connection, gone), UNSUBSCRIBE_DELAY_MS).unref();
}

function leaveChannels(connection: ConnectionCore, channels: readonly string[]): void {
  const { port, subscribed } = connection;
  for (const channel of channels) {
    if (!subscribed.shards.has(channel) || !port.router.isForeign(keySlot(channel), connection)) continue;
    port.subscriptions.unsubscribe(connection, 'shards', channel);
    const body = `3\r\n$12\r\nsunsubscribe\r\n$${channel.length}\r\n${channel}\r\n:${subscribed.shards.size}\r\n`;
    connection.push({ resp2: `*${body}`, resp3: `>${body}` });
  }
}
