/**
 * KVORUM.TRANSFER, with which `kvorum import --follow` and `kvorum export --follow` control the state in
 * `shard/transfer.ts`. Each subcommand can be repeated after an unknown outcome.
 */
import { type Call, type DataCommand, mayWrite, type Run } from '../command.ts';
import { clockTimeOf, type Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith, SYNTAX_ERROR } from '../errors.ts';
import { coversAllKeys, hasKeys } from '../key-specs.ts';
import { type Change, Changes } from '../shard/changes.ts';
import type { TransferState } from '../shard/transfer.ts';
import { removeLibraries } from './functions.ts';
import { clampedArgument } from './option-reader.ts';
import { NO_KEYS } from './positions.ts';
import { commandsOf } from './rows.ts';

/** A copier reports several times per second. After this much silence, another may take its place. */
const COPIER_TIMEOUT_MS = 1000;
/** Limits of the texts in the state, and of the sources of an import. */
const TEXT_BYTES_MAX: number = 64 * 1024;
const SOURCES_MAX = 1024;
/** A reply to CHANGES ends at the first of these limits. */
const CHANGES_MAX = 1000;
const CHANGES_REPLY_BYTES: number = 1024 * 1024;

/** Whether a read-only cluster rejects the call. */
export function changesData(call: Call): boolean {
  const { command } = call;
  if (!mayWrite(call) || command.controlsTransaction === true) return false;
  const changesLibraries = command.group === 'scripting' && command.flags.includes('write');
  return hasKeys(command) || coversAllKeys(command) || changesLibraries;
}

export function readOnlyError(state: TransferState | null): string {
  if (state?.direction === 'import')
    return 'READONLY the cluster is importing from Redis, and accepts writes after kvorum import --cutover';
  return state?.isFinished === true
    ? 'READONLY the data has moved to Redis; write there, or run kvorum export --abandon'
    : 'READONLY the cutover to Redis is in progress';
}

function described({ direction, peer }: TransferState): string {
  return direction === 'import' ? `the import from ${peer}` : `the export to ${peer}`;
}

function textArgument(text = ''): string {
  if (text.length > TEXT_BYTES_MAX || /[^ -~]/.test(text))
    rejectWith(`ERR an argument must have at most ${TEXT_BYTES_MAX} printable ASCII characters`);
  return text;
}

function directionArgument(text = ''): TransferState['direction'] {
  const direction = text.toLowerCase();
  return direction === 'import' || direction === 'export' ? direction : rejectWith(SYNTAX_ERROR);
}

function deleteData(context: Context): void {
  context.databases.clear();
  removeLibraries(context);
}

const runStart: Run = (context, args, reply) => {
  const { shard, databases, now } = context;
  const { transfer } = shard;
  const direction = directionArgument(args[2]);
  const [peer = '', identity = '', copier = '', option] = args.slice(3).map(textArgument);
  const replaces = option?.toLowerCase() === 'replace';
  if (args.length > (replaces ? 7 : 6)) rejectWith(SYNTAX_ERROR);
  if (shard.hasOthers)
    rejectWith(`ERR a live ${direction} needs a cluster of one shard; see kvorum shard remove`);
  const old = transfer.state;
  const continues = old?.direction === direction;
  if (old?.copier === copier) return reply.ok();
  if (continues && old.isFinished)
    rejectWith(
      `ERR ${described(old)} has finished with a cutover, and another would overwrite live data; if that is intended, run kvorum ${direction} --abandon first`,
    );
  if (old !== null && !continues && !old.isFinished)
    rejectWith(`ERR ${described(old)} is in progress; end it with --cutover or --abandon`);
  if (continues && Math.abs(now - old.reportedAt) < COPIER_TIMEOUT_MS)
    rejectWith(`INUSE another process is running ${described(old)}`);
  if (direction === 'import' && !continues && !replaces && databases.size > 0)
    rejectWith(`ERR the cluster holds ${databases.size} keys; pass --replace to delete them`);
  const isKept = !replaces && (direction === 'import' ? continues : old?.identity === identity);
  const kept = continues && isKept ? old : { behindMs: null, positions: [], cutover: '', cutoverAt: 0 };
  transfer.update({
    ...kept,
    direction,
    peer,
    identity,
    copier,
    batch: 0,
    reportedAt: now,
    isFinished: false,
  });
  if (direction === 'import' && replaces) deleteData(context);
  if (direction === 'export' && (!isKept || transfer.changes === null)) transfer.requireFullCopy();
  reply.ok();
};

function activeState({ shard: { transfer } }: Context): TransferState {
  return transfer.isActive
    ? (transfer.state as TransferState)
    : rejectWith('ENDED no transfer is in progress');
}

/** Returns the state after a BATCH. */
function afterBatch(context: Context, args: readonly string[]): TransferState {
  const state = activeState(context);
  const batch = clampedArgument(args[3]);
  const behindMs = clampedArgument(args[4]);
  if (args.length !== 5 && args.length !== 7) rejectWith(SYNTAX_ERROR);
  if (args[2] !== state.copier) rejectWith(`ENDED another process has taken over ${described(state)}`);
  if (batch <= state.batch) rejectWith(`APPLIED the batch ${batch} has already been applied`);
  const [source, position = ''] = args.slice(5).map(textArgument);
  const positions = new Map(state.positions);
  if (source !== undefined && positions.set(source, position).size > SOURCES_MAX)
    rejectWith(`ERR a transfer can have ${SOURCES_MAX} sources`);
  const reportedAt = clockTimeOf(context);
  return { ...state, batch, reportedAt, behindMs: behindMs < 0 ? null : behindMs, positions: [...positions] };
}

const runBatch: Run = (context, args, reply) => {
  const { transfer } = context.shard;
  const state = afterBatch(context, args);
  context.databases.undo.whenApplied(() => {
    transfer.update(state);
    if (args.length === 7) transfer.changes?.forgetUpTo(Number(args[6]) || 0);
  });
  reply.bulk(state.cutover);
};

/** Reopens a finished transfer, which then has no copier. */
function undoCutover({ shard }: Context, cutover: string): void {
  const { transfer } = shard;
  if (transfer.isActive) return;
  if (transfer.state?.cutover !== cutover) rejectWith('ERR the transfer has not finished with this cutover');
  const { expiries, ...state } = transfer.state;
  const isImport = state.direction === 'import';
  if (shard.hasOthers) rejectWith('ERR the cluster has got another shard since the cutover');
  if (isImport && (transfer.changes === null || expiries === undefined))
    rejectWith('ERR the cluster no longer knows whether its data has changed since the cutover');
  if (isImport && expiries !== transfer.lastChange)
    rejectWith('ERR the data of the cluster has changed since the cutover');
  transfer.update({ ...state, copier: '', cutover: '', isFinished: false }, isImport ? null : new Changes());
}

const runCutover: Run = (context, [, , step = '', name, identity, ...rest], reply) => {
  const { transfer } = context.shard;
  const cutover = textArgument(name);
  const word = step.toLowerCase();
  const canUndo = context.format >= FORMAT_OF.cutoverUndo;
  if (word === 'undo' && canUndo && identity === undefined) {
    undoCutover(context, cutover);
    return reply.ok();
  }
  if (cutover === '' || rest.length > 0 || !['begin', 'cancel', 'finish'].includes(word))
    rejectWith(SYNTAX_ERROR);
  if (word === 'finish' && transfer.state?.isFinished === true && transfer.state.cutover === cutover)
    return reply.ok();
  const state = activeState(context);
  if (word !== 'begin' && state.cutover !== cutover)
    rejectWith('ERR this cutover has expired, or another has replaced it');
  if (word !== 'finish')
    transfer.update({ ...state, cutover: word === 'begin' ? cutover : '', cutoverAt: context.now });
  else if (state.behindMs === null || (transfer.changes?.bytes ?? 0) > 0)
    rejectWith(`INCOMPLETE ${described(state)} has not copied everything`);
  else {
    const changes = state.direction === 'import' ? new Changes() : null;
    const finished = {
      ...state,
      identity: textArgument(identity),
      isFinished: true,
      reportedAt: context.now,
    };
    transfer.update(canUndo ? { ...finished, expiries: 0 } : finished, changes);
  }
  reply.ok();
};

const runAbandon: Run = (context, args, reply) => {
  const { transfer } = context.shard;
  const { state, isActive } = transfer;
  const direction = directionArgument(args[2]);
  if (state === null) return reply.integer(0);
  if (state.direction !== direction && (isActive || direction === 'import'))
    rejectWith(`ERR the cluster has ${described(state)}; run kvorum ${state.direction} --abandon`);
  // Before its first export, the way back is only the tracking of changes.
  transfer.update(state.direction === direction ? null : state, null);
  if (isActive && direction === 'import') deleteData(context);
  reply.integer(1);
};

const runStatus: Run = ({ shard: { transfer }, now }, _args, reply) => {
  const { state, changes } = transfer;
  const counts = { now, lastChange: changes?.last ?? null, firstChange: firstChangeOf(changes) };
  reply.bulk(state === null ? null : JSON.stringify({ ...state, ...counts }));
};

function firstChangeOf(changes: Changes | null): number | null {
  for (const { number } of changes?.after(0) ?? []) return number;
  return null;
}

const runChanges: Run = ({ shard: { transfer } }, args, reply) => {
  const found: Change[] = [];
  let bytes = 0;
  const after = clampedArgument(args[2]);
  for (const change of transfer.changes?.after(after) ?? []) {
    bytes += change.name.length;
    if (found.push(change) === CHANGES_MAX || bytes > CHANGES_REPLY_BYTES) break;
  }
  reply.array(1 + found.length);
  reply.integer(transfer.lastChange);
  for (const { number, subject, name } of found) {
    reply.array(3);
    reply.integer(number);
    reply.bulk(String(subject));
    reply.bulk(name);
  }
};

const shared = {
  keys: NO_KEYS,
  categories: ['admin', 'slow', 'dangerous'],
  clusterVersion: FORMAT_OF.transfers,
  since: '7.0.0',
  complexity: 'O(1)',
  estimate: null,
} as const;
/** The undo log does not cover the state of a transfer. */
const control = {
  ...shared,
  flags: ['write', 'admin', 'noscript', 'no_multi'],
  databases: 'all',
  unmetered: true,
  audit: 'operations',
} as const;
const read = { ...shared, arity: 2, flags: ['readonly', 'admin', 'noscript'] } as const;

export const transferSubcommands: readonly DataCommand[] = commandsOf('kvorum', [
  {
    ...control,
    name: 'kvorum.transfer|start',
    arity: -6,
    usage: 'IMPORT|EXPORT <peer> <identity> <copier> [REPLACE]',
    summary:
      'Internal: starts or resumes a live import or export; with REPLACE, an import deletes all data first.',
    run: runStart,
  },
  {
    ...shared,
    name: 'kvorum.transfer|batch',
    arity: -5,
    databases: 'all',
    flags: ['write', 'admin', 'noscript'],
    usage: '<copier> <number> <lag> [<source> <position>]',
    summary:
      'Internal: records the position of a transfer. As the first command of a transaction, lets it write during an import.',
    precondition: (context, args) => void afterBatch(context, args),
    run: runBatch,
  },
  {
    ...control,
    name: 'kvorum.transfer|cutover',
    arity: -4,
    usage: 'BEGIN|CANCEL|FINISH|UNDO <name> [<identity>]',
    summary: 'Internal: performs a step of the cutover that ends a transfer.',
    run: runCutover,
  },
  {
    ...control,
    name: 'kvorum.transfer|abandon',
    arity: 3,
    usage: 'IMPORT|EXPORT',
    summary: 'Forgets a transfer, and deletes the data of an import that has not finished.',
    run: runAbandon,
  },
  {
    ...read,
    name: 'kvorum.transfer|status',
    needsRound: true,
    summary: 'Returns the state of the transfer as JSON, or null.',
    run: runStatus,
  },
  {
    ...read,
    name: 'kvorum.transfer|changes',
    needsRound: true,
    arity: 3,
    databases: 'all',
    usage: '<number>',
    summary:
      'Internal: returns the number of the latest change, and the first changes after a number, for an export.',
    run: runChanges,
  },
]);

/** Whether a transaction is a batch of an import, if its precondition holds. */
export function isImportBatch(calls: readonly Call[], state: TransferState | null): boolean {
  return state?.direction === 'import' && calls[0]?.command.run === runBatch;
}
