/**
 * What a proxy of several shards does not support, and the comparison therefore leaves out. The lists are
 * written out here, so that a command which the server stops splitting shows up as a difference.
 */
import { mayWait } from '../../src/store/commands/one-key.ts';
import { SEVERAL_SLOTS, SlotFinder } from '../../src/store/slots/keys.ts';
import { dataCommandOf } from '../../src/store/table.ts';
import { SECOND } from './group.ts';

type Command = readonly string[];

/** Commands that may have keys in several slots anywhere, and those that may only outside a transaction. */
const ANYWHERE = /^(?:mget|json\.mget|exists|touch|mset|del|unlink|xread)$/;
const ALONE = /^(?:msetnx|msetex|json\.mset|lmpop|zmpop|lmove|rpoplpush|smove)$/;
/** Commands that concern all shards, which a transaction can't contain. */
const ALL_SHARDS =
  /^(?:dbsize|keys|scan|randomkey|flushdb|flushall|script flush|config set|function (?:load|delete|flush|restore))\b/;
/** The errors of a script that leaves its slot, which only running it can show. */
const SCRIPT_LEAVES_SLOT = /Script attempted to access|and a script runs in one/;

function isSupported(args: Command, inTransaction: boolean): boolean {
  const text = args.slice(0, 2).join(' ').toLowerCase();
  if (/^(?:swapdb|client tracking)\b/.test(text) || (inTransaction && ALL_SHARDS.test(text))) return false;
  const command = dataCommandOf(args);
  if (command === undefined || new SlotFinder().addCall(command, args).slot !== SEVERAL_SLOTS) return true;
  if (mayWait(command, args)) return false;
  return ANYWHERE.test(command.name) || (!inTransaction && ALONE.test(command.name));
}

export function supportedByShards(commands: readonly Command[]): Command[] {
  const inTransaction = new Set<boolean>();
  return commands.filter((command) => {
    const isSecond = command[0] === SECOND;
    const args = command.slice(isSecond ? 1 : 0);
    if (/^multi$/i.test(args[0] ?? '')) inTransaction.add(isSecond);
    if (/^(?:exec|discard)$/i.test(args[0] ?? '') && args.length === 1) inTransaction.delete(isSecond);
    return isSupported(args, inTransaction.has(isSecond));
  });
}

/** Whether the reply shows that a script has left its slot. Later replies can't be compared. */
export function hasLeftSlot(reply: string): boolean {
  return SCRIPT_LEAVES_SLOT.test(reply);
}
