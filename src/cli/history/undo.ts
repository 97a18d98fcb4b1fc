/** `kvorum undo`: makes a plan from the archived log, prints it, asks, and writes it. */
import { CliError } from '../../common/cli-error.ts';
import { counted } from '../../files/plurals.ts';
import { type KeyUndo, type LeftOut, type UndoPlan, UndoPlanner } from '../../history/undo-plan.ts';
import { UndoWriter } from '../../history/undo-writer.ts';
import { jsonText } from '../../server/json/json-reply.ts';
import { askOnTerminal } from '../ask.ts';
import type { PrepareProcess } from '../options.ts';
import { toCliError } from '../system-error.ts';
import { Progress } from '../transfer/progress.ts';
import { note, print, say } from '../visible.ts';
import type { UndoFlags } from './flags.ts';
import { locationsOf, readArchive } from './read-archive.ts';
import { nothingSelectedText, selectionOf, selectorWords, unknownAuthorsProblem } from './selectors.ts';
import { keyText, originJson, originText, shownName } from './text.ts';
import { localTimeText } from './times.ts';
import { UndoCluster } from './undo-cluster.ts';

const EXIT_INCOMPLETE = 2;
const EXAMPLE_KEYS = 3;
const SELECTORS = ['since', 'until', 'user', 'client', 'command', 'key', 'prefix', 'db'] as const;
const ACTIONS = {
  restore: 'to bring back',
  revert: 'to change back',
  delete: 'to delete, which did not exist before',
  expire: 'to delete, which would have expired by now',
} as const;

type Groups = UndoPlan['groups'];

export async function undo(
  given: readonly string[],
  flags: UndoFlags,
  prepare: PrepareProcess,
): Promise<void> {
  if (SELECTORS.every((name) => flags[name] === undefined))
    throw new CliError(
      'select the changes to undo, for example with --since and --user; kvorum history --summary shows them',
    );
  selectionOf(flags, Date.now());
  const locations = await locationsOf(given, flags.memory, prepare);
  const { user: _selector, login, ...connection } = flags;
  const cluster = await UndoCluster.of({ ...connection, ...(login !== undefined && { user: login }) });
  try {
    const writer = new UndoWriter(cluster);
    const { plan, words } = await planOf(locations, flags, cluster, writer);
    const show = flags.json === true ? note : say;
    const isAsked = flags.dryRun === undefined && flags.yes === undefined && plan.groups.length > 0;
    if (flags.json !== true || isAsked) show(planLines(plan, words).join('\n'));
    if (isAsked) await confirm(plan);
    const isWritten = flags.dryRun === undefined && plan.groups.length > 0;
    if (isWritten)
      await cluster.beginWrites(
        [counted(keysOf(plan.groups).length, 'key'), ...words],
        flags.allowEviction === true,
      );
    const { undone, late } = isWritten
      ? await write(writer, plan.groups, cluster)
      : { undone: plan.groups, late: [] };
    const leftOut = [...plan.leftOut, ...late];
    const result = `${counted(keysOf(undone).length, 'key')} ${flags.dryRun ? 'would be undone' : 'undone'}, ${leftOut.length} left out`;
    const byAction = Object.groupBy(keysOf(undone), ({ action }) => action);
    const json = {
      dryRun: flags.dryRun === true,
      restored: byAction.restore?.length ?? 0,
      reverted: byAction.revert?.length ?? 0,
      deleted: byAction.delete?.length ?? 0,
      expired: byAction.expire?.length ?? 0,
      unchanged: plan.unchanged,
      administrative: plan.administrative,
      leftOut: leftOut.map(leftOutJson),
    };
    print(flags, json, [...leftOutLines(late), result]);
    if (leftOut.length + plan.administrative > 0) process.exitCode = EXIT_INCOMPLETE;
  } finally {
    await cluster.close();
  }
}

async function planOf(
  locations: readonly string[],
  flags: UndoFlags,
  cluster: UndoCluster,
  writer: UndoWriter,
): Promise<{ plan: UndoPlan; words: string[] }> {
  const { clusterId, now } = await cluster.inspect();
  const selected = selectionOf(flags, now);
  const selection = { ...selected, database: selected.database ?? cluster.databaseInUrl };
  const planner = new UndoPlanner(now, flags.separately !== true);
  const coverage = await readArchive(locations, { selection, end: now, undoesIn: clusterId }, planner);
  const problem = unknownAuthorsProblem(coverage);
  if (problem !== null) throw new CliError(problem);
  if (coverage.until < selection.until)
    throw new CliError(
      `the archived log ends at ${localTimeText(coverage.until)}; check the alarms in kvorum status, or pass that time as --until`,
    );
  const plan = planner.plan((group) => writer.fits(group));
  if (plan.groups.length + plan.leftOut.length + plan.unchanged + plan.administrative === 0)
    throw new CliError(nothingSelectedText(selection, coverage));
  return { plan, words: selectorWords(selection, coverage) };
}

async function confirm({ groups }: UndoPlan): Promise<void> {
  const answer = await askOnTerminal(`Undo the changes of ${counted(keysOf(groups).length, 'key')}?`);
  if (answer === null) throw new CliError('nothing was written; without a terminal, pass --yes');
  if (!answer) throw new CliError('nothing was written');
}

/** `late`: the keys whose groups have changed since the end of the archived log. */
async function write(
  writer: UndoWriter,
  groups: Groups,
  cluster: UndoCluster,
): Promise<{ undone: Groups; late: LeftOut[] }> {
  const [undone, late]: [Groups[number][], LeftOut[]] = [[], []];
  const progress = new Progress('undoing', groups.length);
  try {
    await writer.write(groups, (group, isUndone) => {
      if (isUndone) undone.push(group);
      else
        for (const { database, key } of group) late.push({ database, key, reason: 'conflict', write: null });
      progress.advance(1, group.length);
    });
    await cluster.verify(true);
    return { undone, late };
  } catch (thrown) {
    const error = toCliError(thrown);
    if (!(error instanceof CliError)) throw error;
    const done = counted(keysOf(undone).length, 'key was', 'keys were');
    throw new CliError(`${error.message}; ${done} undone before that, and you can repeat the command`, {
      cause: error,
    });
  } finally {
    progress.end();
  }
}

/** Returns the keys that are written. */
function keysOf(groups: Groups): KeyUndo[] {
  return groups.flat().filter(({ action }) => action !== 'none');
}

function planLines(
  { groups, leftOut, unchanged, administrative }: UndoPlan,
  words: readonly string[],
): string[] {
  const byAction = Object.groupBy(keysOf(groups), ({ action }) => action);
  const lines = [`Plan for ${words.map(shownName).join(' ')}`];
  for (const [action, text] of Object.entries(ACTIONS)) {
    const keys = byAction[action as keyof typeof ACTIONS] ?? [];
    const examples = [
      ...keys.slice(0, EXAMPLE_KEYS).map(keyText),
      ...(keys.length > EXAMPLE_KEYS ? ['…'] : []),
    ];
    if (keys.length > 0) lines.push(`  ${counted(keys.length, 'key')} ${text}: ${examples.join(', ')}`);
  }
  if (unchanged > 0) lines.push(`  ${counted(unchanged, 'key is', 'keys are')} already as before`);
  if (administrative > 0)
    lines.push(
      `  ${counted(administrative, 'change')} of users, settings or functions left out; kvorum history shows which`,
    );
  return [...lines, ...leftOutLines(leftOut)];
}

function leftOutLines(leftOut: readonly LeftOut[]): string[] {
  if (leftOut.length === 0) return [];
  // The keys that block others come first.
  const { own = [], blocked = [] } = Object.groupBy(leftOut, ({ reason }) =>
    reason === 'transaction' || reason === 'tooLarge' ? 'blocked' : 'own',
  );
  const hint = `The keys of a transaction or script are undone together. --separately undoes ${counted(blocked.length, 'more key')}, one by one.`;
  return [
    `Left out, ${counted(leftOut.length, 'key')}:`,
    ...[...own, ...blocked].map((each) => `  ${keyText(each)}: ${obstacleText(each)}`),
    ...(blocked.length === 0 ? [] : [hint]),
  ];
}

function obstacleText(obstacle: LeftOut): string {
  switch (obstacle.reason) {
    case 'conflict': {
      const { write: other } = obstacle;
      if (other === null)
        return 'conflict: it or its transaction has changed just now; repeat the command for details';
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
