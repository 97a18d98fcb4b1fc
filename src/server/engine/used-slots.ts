/** The slots that must not be locked by a cross-shard transaction when a request runs. */
import { runsScript } from '../../store/commands/on-behalf.ts';
import { releasesSlots } from '../../store/commands/shards.ts';
import { keyOfPattern } from '../../store/scope.ts';
import { SEVERAL_SLOTS, KeyList } from '../../store/slots/footprint.ts';
import { ALL_SLOTS, joined, type Ranges } from '../../store/slots/ranges.ts';
import type { Shard } from '../../store/shard/shard.ts';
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

/** Returns null if the request uses no key. Not for the requests of two-phase commit. */
export function slotsUsedBy(request: Request, shard: Shard): UsedSlots | null {
  if (isRelease(request)) return { slots: shard.state?.departure?.move.slots ?? [], access: 'exclusive' };
  // A commit that came after SCRIPT FLUSH would cache the scripts of its transaction again.
  if (request.kind === 'command' && request.command.needsEveryShard === true)
    return { slots: ALL_SLOTS, access: 'scan' };
  const list = new KeyList();
  let [isOverAll, hasScript] = [false, false];
  if (request.kind === 'watch') for (const key of request.keys) list.add(key);
  if (request.kind === 'transaction') for (const { key } of request.watches) list.add(key);
  for (const call of callsOf(request)) {
    const { command, args } = call;
    const before = list.keys.length;
    const matched = keyOfPattern(call);
    if (matched !== null) list.add(matched);
    else if (command.lockedKeys !== undefined) for (const key of command.lockedKeys(args)) list.add(key);
    else list.addCall(command, args);
    const isScript = runsScript(call);
    hasScript ||= isScript;
    isOverAll ||= matched === null && command.scope !== undefined && command.scope !== 'everyShard';
    // A script that declares no key may access any slot.
    isOverAll ||= isScript && list.keys.length === before;
  }
  const { slots } = list;
  const [first] = slots;
  const isRead = !hasScript && !isWrite(request);
  if (isOverAll || slots.includes(SEVERAL_SLOTS))
    return { slots: ALL_SLOTS, access: isRead && first === undefined ? 'scan' : 'exclusive' };
  if (first === undefined) return null;
  if (slots.length === 1) return { slots: [[first, first]], access: isRead ? 'read' : 'exclusive' };
  return { slots: joined(slots.map((slot) => [slot, slot])), access: 'exclusive' };
}

/** Whether the request gives up the slots of a migration. */
export function isRelease(request: Request): boolean {
  return request.kind === 'command' && releasesSlots(request);
}
