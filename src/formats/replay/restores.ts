/**
 * Adapts a RESTORE of another server to the target. Redis logs and replicates some writes as RESTORE, such as
 * those of HIMPORT, and a live import copies keys with it.
 */
import { KIND } from '../../store/rdb/kinds.ts';
import { isIntact } from '../../store/rdb/restore.ts';
import { type Command, restoringCommands } from '../commands.ts';
import { mayBeDisputed } from '../rdb/disputed.ts';
import { decode, portableDump } from '../rdb/values.ts';

/** `isForeign`: whether the target is a Redis, which keeps whatever it accepts of a dump. */
export function adaptedRestore(
  args: Command,
  isForeign: boolean,
  leaveOut: (what: string) => void,
): Iterable<Command> {
  const [, key = '', , text = ''] = args;
  const kind = text.charCodeAt(0);
  // Valkey uses the number of this hash for its path hashes.
  const mayLoseData = kind >= KIND.stream4 || kind === KIND.hashAbsoluteListpack;
  const isDisputed = mayBeDisputed(text);
  if (!isDisputed && (isForeign || !mayLoseData)) return [args];
  const dump = Buffer.from(text, 'latin1');
  const decoded = isIntact(dump) ? decode(key, dump) : null;
  if (decoded?.kind === 'foreign') {
    leaveOut(decoded.what);
    return [];
  }
  if (decoded?.kind !== 'value') return [args];
  for (const what of decoded.dropped) leaveOut(what);
  const isKept = !isDisputed && kind <= KIND.stream5 && decoded.dropped.length === 0;
  return restoringCommands(isKept ? args : args.with(3, portableDump(dump, decoded)), decoded.value);
}
