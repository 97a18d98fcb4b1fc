/** The plan and the result of `kvorum undo`, as text and as JSON. */
import { counted } from '../../files/plurals.ts';
import { type Selection, selectsByAuthor } from '../../history/selection.ts';
import type { KeyUndo, LeftOut, UndoPlan } from '../../history/undo-plan.ts';
import { jsonText } from '../../server/json/json-reply.ts';
import { say } from '../visible.ts';
import { keyText, originJson, originText } from './text.ts';
import { localTimeText } from './times.ts';

const EXAMPLE_KEYS = 3;
const LISTED_KEYS_MAX = 1000;
const ACTIONS = {
  restore: 'to restore',
  revert: 'to revert',
  delete: 'to delete, which did not exist before',
  expire: 'to delete, which would have expired by now',
} as const;

/** Returns the keys that are written. */
export function keysOf(groups: UndoPlan['groups']): KeyUndo[] {
  return groups.flat().filter(({ action }) => action !== 'none');
}

/** `selectors`: the selection as a command line. */
export function planLines(
  { groups, leftOut, unchanged, administrative }: UndoPlan,
  selection: Selection,
  selectors: string,
): string[] {
  const byAction = Object.groupBy(keysOf(groups), ({ action }) => action);
  const lines = [`Plan for ${selectors}`];
  if (!selectsByAuthor(selection))
    lines.push('  This includes the writes of all users and clients; kvorum history lists them.');
  for (const [action, text] of Object.entries(ACTIONS)) {
    const keys = byAction[action as keyof typeof ACTIONS] ?? [];
    const examples = [
      ...keys.slice(0, EXAMPLE_KEYS).map(keyText),
      ...(keys.length > EXAMPLE_KEYS ? ['…'] : []),
    ];
    if (keys.length > 0) lines.push(`  ${counted(keys.length, 'key')} ${text}: ${examples.join(', ')}`);
  }
  if (unchanged > 0)
    lines.push(`  ${counted(unchanged, 'key has its', 'keys have their')} earlier state already`);
  if (administrative > 0)
    lines.push(
      `  ${counted(administrative, 'change')} of users, settings or functions left out; kvorum history shows which`,
    );
  return [...lines, ...leftOutLines(leftOut)];
}

export function leftOutLines(leftOut: readonly LeftOut[]): string[] {
  if (leftOut.length === 0) return [];
  const { own = [], blocked = [] } = Object.groupBy(leftOut, ({ reason }) =>
    reason === 'transaction' || reason === 'tooLarge' ? 'blocked' : 'own',
  );
  const listed = [...own.slice(0, LISTED_KEYS_MAX), ...blocked.slice(0, EXAMPLE_KEYS)];
  const lines = [
    `Left out, ${counted(leftOut.length, 'key')}:`,
    ...listed.map((each) => `  ${keyText(each)}: ${obstacleText(each)}`),
  ];
  if (listed.length < leftOut.length)
    lines.push(`  and ${leftOut.length - listed.length} more, which --json lists`);
  if (blocked.length > 0)
    lines.push(
      `The keys of a transaction or script are undone together. --separately undoes ${counted(blocked.length, 'more key')}, one by one.`,
    );
  return lines;
}

/** Prints the keys that are left out in parts, because millions of them do not fit into a string. */
export function printJson(fields: object, { groups, leftOut, unchanged, administrative }: UndoPlan): void {
  const {
    restore = [],
    revert = [],
    delete: deleted = [],
    expire = [],
  } = Object.groupBy(keysOf(groups), ({ action }) => action);
  const counts = {
    restored: restore.length,
    reverted: revert.length,
    deleted: deleted.length,
    expired: expire.length,
  };
  say(
    `${JSON.stringify({ ...fields, ...counts, unchanged, administrative }, null, 2).slice(0, -2)},\n  "leftOut": [`,
  );
  for (let at = 0; at < leftOut.length; at += LISTED_KEYS_MAX) {
    const items = leftOut
      .slice(at, at + LISTED_KEYS_MAX)
      .map((each) => `    ${JSON.stringify(leftOutJson(each))}`);
    say(items.join(',\n') + (at + items.length < leftOut.length ? ',' : ''));
  }
  say('  ]\n}');
}

function obstacleText(obstacle: LeftOut): string {
  switch (obstacle.reason) {
    case 'conflict': {
      const { write: other } = obstacle;
      if (other === null)
        return 'conflict: it, or a key of its transaction, has changed after the end of the archived log';
      return `conflict: changed by ${originText(other.author)} with ${other.command} at ${localTimeText(other.time)}`;
    }
    case 'lock':
      return 'is or was a lock';
    case 'leased':
      return 'has or had a lease';
    case 'transaction':
      return `changed together with ${keyText(obstacle.other)}, which is ${obstacle.isOtherSelected ? 'left out' : 'not selected'}`;
    case 'tooLarge':
      return 'changed together with more keys than one transaction can undo';
  }
}

function leftOutJson(each: LeftOut): object {
  const other = each.reason === 'conflict' ? each.write : null;
  return {
    database: each.database,
    key: jsonText(each.key),
    reason: each.reason,
    ...(other !== null && {
      changedBy: { time: other.time, ...originJson(other.author), command: other.command },
    }),
    ...(each.reason === 'transaction' && {
      otherKey: { database: each.other.database, key: jsonText(each.other.key) },
    }),
  };
}
