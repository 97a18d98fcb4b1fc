/**
 * `kvorum recover --force-new-cluster`: creates a new cluster from one data directory of a cluster that has
 * lost its majority.
 */
import { advanceEntry } from '../backup/advance-entry.ts';
import { inspectDirectory, type Inspection } from '../wal/inspect.ts';
import { forceNewCluster, type NewCluster } from '../wal/new-cluster.ts';
import { WalError } from '../wal/wal.ts';
import { hostOf } from '../server/addresses.ts';
import { SETTINGS } from '../server/config/config.ts';
import { readOne } from '../server/config/read.ts';
import { CliError } from '../common/cli-error.ts';
import { type JsonFlag, note, print } from './visible.ts';
import { readUrl } from './read-url.ts';
import { shellWord } from './shell-word.ts';
import {
  APPLY_NEXT,
  generatedNameOf,
  type InstalledNode,
  isFromInit,
  missingWithoutNode,
} from './target/installed-node.ts';
import { memberUrlOf } from './target/own-cluster.ts';

export interface RecoverOptions extends JsonFlag {
  readonly forceNewCluster: boolean;
  readonly id?: string | undefined;
  readonly url?: string | undefined;
  /** The node of this machine, if the directory is its own. */
  readonly installed?: InstalledNode | null;
  /** Whether the operator has accepted the possible data loss. */
  readonly accepted: boolean;
}

export const ACCEPT_FLAG = '--yes-i-accept-data-loss';

/**
 * Prints what may be lost and, if the operator accepts that, creates the new cluster. Rejects with a
 * `CliError`.
 */
export async function recover(directory: string, options: RecoverOptions): Promise<void> {
  if (!options.forceNewCluster) {
    throw new CliError(
      'recover needs --force-new-cluster: it is only for a lost majority, and a node runs all other recovery automatically at startup (see kvorum check)',
    );
  }
  const { installed = null } = options;
  const givenId = options.id === undefined ? null : readOne('id', options.id, {});
  const urlText =
    options.url ?? readOne('httpUrl', undefined, process.env) ?? (installed && memberUrlOf(installed));
  if (urlText === null) throw missingWithoutNode('--url');
  const url = readUrl('--url', urlText);
  try {
    const inspection = await inspectDirectory(directory);
    if (inspection.content === null) throw new CliError(`${directory}: ${why(inspection)}`);
    const { identity, entries } = inspection.content;
    const keepsId = givenId === null || givenId === generatedNameOf(installed);
    const nodeId = keepsId ? SETTINGS.id.read(identity.nodeId) : givenId;
    note(warning(inspection, nodeId));
    const before = { clusterId: identity.clusterId, lastIndex: entries?.last, lastTerm: entries?.lastTerm };
    if (!options.accepted) {
      print(options, { recovered: false, directory, before }, []);
      throw new CliError(
        `nothing was changed; if you accept this, run the command again with ${ACCEPT_FLAG}`,
      );
    }
    const created = await forceNewCluster({ directory, nodeId, url, firstBatch: advanceEntry });
    const { keptTo, left, notes } = created;
    const after = { id: nodeId, url, clusterId: created.identity.clusterId, keptTo, left, notes };
    const next = isFromInit(installed) ? [APPLY_NEXT] : manualSteps(directory, nodeId, url);
    print(options, { recovered: true, directory, before, ...after }, [done(created, next)]);
  } catch (error) {
    if (error instanceof WalError) throw new CliError(error.message, { cause: error });
    throw error;
  }
}

function why({ state, findings }: Inspection): string {
  if (state === 'founded') return findings[0]?.text ?? "the identity of its node can't be read";
  return 'no cluster was ever set up here; specify the data directory of a member';
}

/** Returns the warning that is shown before anything is done. */
export function warning({ content, findings }: Inspection, nodeId: string): string {
  const entries = content?.entries ?? null;
  const configuration = content?.configuration ?? null;
  const { voters = [], outgoing = [], learners = [] } = configuration ?? {};
  const ids = new Set([...voters, ...outgoing, ...learners].map(({ id }) => id));
  const others = [...ids].filter((id) => id !== content?.identity.nodeId);
  const lines = [
    `WARNING: this permanently ends the cluster ${content?.identity.clusterId} and makes ${nodeId} the only voter of a new one.`,
    `  - Every acknowledged write that this directory never received is LOST. Its log ends with entry ${entries?.last ?? '?'} of term ${entries?.lastTerm ?? '?'};`,
    '    run kvorum check on what is left of the other members, and use the one with the highest last term, then the highest entry.',
    '  - Writes that were never acknowledged, and that clients may have retried, become part of the data.',
    `  - The other members must never be started again${others.length === 0 ? '' : ` (${others.join(', ')})`}: new nodes join the new cluster, with new ids and`,
    '    new directories. Keep the old directories until you are sure that no data is missing.',
    '  - While a majority of the members can still be started, do not do this: start them.',
  ];
  for (const { action, label, text } of findings) {
    if (label === 'new cluster') lines.push(`  - An earlier attempt will be completed: ${text}`);
    else if (action !== 'repair') lines.push(`  - Corruption: ${text}`);
  }
  return lines.join('\n');
}

function manualSteps(directory: string, id: string, url: string): string[] {
  const address = `--host ${hostOf(url)} --http-port ${new URL(url).port || '80'}`;
  return [
    `Next: kvorum serve --id ${id} --data-dir ${shellWord(directory)} ${address} (and its other settings as before, without --peers and --join),`,
    `then add nodes, each with a new id, an empty directory and its own address: kvorum serve --id <new> --data-dir <new> --host <address> --join ${url}`,
  ];
}

function done(
  { identity, keptTo, configurationIndex, left, notes }: NewCluster,
  next: readonly string[],
): string {
  return [
    ...notes,
    `${identity.nodeId} is the only voter of the new cluster ${identity.clusterId}: entries up to ${keptTo} were kept,`,
    `entry ${configurationIndex} starts the new cluster. Ids that can't be reused: ${left.join(', ') || 'none'}.`,
    ...next,
    'If this is one of several shards, it serves no keys until you run: kvorum shard recover <url of a node of each shard>',
  ].join('\n');
}
