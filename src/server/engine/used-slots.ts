/** The slots that must not be locked by a cross-shard transaction when a request runs. */
import type { Call } from '../../store/command.ts';
import { FOR_USER } from '../../store/commands/on-behalf.ts';
import { deleteListedCommand, listedKeysOf } from '../../store/commands/prefix-deletion.ts';
import { releasesSlots } from '../../store/commands/shards.ts';
import { SEVERAL_SLOTS, SlotFinder } from '../../store/slots/footprint.ts';
import { ALL_SLOTS, joined, type Ranges } from '../../store/slots/ranges.ts';
import type { Shard } from '../../store/shard/shard.ts';
import { keySlot } from '../../store/slots/slot.ts';
import { callsOf, isWrite, type Request } from './request.ts';

export interface UsedSlots {
  readonly slots: Ranges;
  /**
   * `scan`: a read over all keys. `read`: a read of one slot, without a script. Both need to wait only for
   * the locks that exist when it is their turn, because later transactions are concurrent with them.
   * `exclusive`: no slot may be locked when the request runs. That includes reads of several slots, which
   * could otherwise miss a transaction in one slot and see a later write in another.
   */
  readonly access: 'scan' | 'read' | 'exclusive';
}

/** Lists the slot of every key. A SORT pattern that may match any slot is listed as `SEVERAL_SLOTS`. */
export class SlotList extends SlotFinder {
  readonly slots: number[] = [];

  override add(key: string, slot: number = keySlot(key)): void {
    this.slots.push(slot);
  }
}

/** Returns null if the request uses no key. Not for the requests of two-phase commit. */
export function slotsUsedBy(request: Request, shard: Shard): UsedSlots | null {
  if (isRelease(request)) return { slots: shard.state?.departure?.move.slots ?? [], access: 'exclusive' };
  const list = new SlotList();
  const { slots } = list;
  let [isOverAll, hasScript] = [false, false];
  if (request.kind === 'watch') for (const key of request.keys) list.add(key);
  if (request.kind === 'transaction') for (const { key } of request.watches) list.add(key);
  for (const { command, args } of callsOf(request)) {
    const before = slots.length;
    if (command === deleteListedCommand) for (const key of listedKeysOf(args)) list.add(key);
    else if (command.name !== 'spublish') list.addCall(command, args);
    const isScript = runsScript(command, args);
    hasScript ||= isScript;
    isOverAll ||= command.scope !== undefined && command.scope !== 'everyShard';
    // A script that declares no key may access any slot.
    isOverAll ||= isScript && slots.length === before;
  }
  const [first] = slots;
  const isRead = !hasScript && !isWrite(request);
  if (isOverAll || slots.includes(SEVERAL_SLOTS))
    return { slots: ALL_SLOTS, access: isRead && first === undefined ? 'scan' : 'exclusive' };
  if (first === undefined) return null;
  if (slots.every((slot) => slot === first))
    return { slots: [[first, first]], access: isRead ? 'read' : 'exclusive' };
  return { slots: joined(slots.map((slot) => [slot, slot])), access: 'exclusive' };
}

/** Whether the request gives up the slots of a migration. */
export function isRelease(request: Request): boolean {
  return request.kind === 'command' && releasesSlots(request);
}

function runsScript({ name, runsScripts }: Call['command'], args: Call['args']): boolean {
  const hasUser = name === FOR_USER.writing || name === FOR_USER.reading;
  return hasUser ? /^(?:eval|fcall)/i.test(args[2] ?? '') : runsScripts === true;
}
