/**
 * Reads the archive that a running node serves (`server/backup/served-archive.ts`) like a backup location.
 */
import { json } from 'node:stream/consumers';
import { Archive } from '../../backup/archive.ts';
import { BackupError } from '../../backup/errors.ts';
import { type BackupTarget, isFolder } from '../../backup/target.ts';
import { CliError } from '../../common/cli-error.ts';
import { ADDRESS_REMEDY } from '../../resp-client/address.ts';
import { headersOf, IDLE_TIMEOUT_MS, REMEDIES, withDownloadErrors } from '../backup/download.ts';
import { shardsOf } from '../shard/follow.ts';
import { downloadAt, NodeFailure } from '../target/http.ts';
import type { TargetFlags } from '../target/options.ts';
import { operatorTargetOf, READ_ONLY } from '../target/target.ts';

const OLDER_NODE = 'this node is too old to serve its log; upgrade it, or specify its --backup-to location';

/** The login for all nodes that this process reads. */
let credentials: Readonly<Record<string, string>> = {};

/** Resolves to the URL of one node of each shard, and logs in to them. */
export async function nodeLocationsOf(flags: TargetFlags): Promise<string[]> {
  const { urls, login } = await operatorTargetOf(flags, { ...READ_ONLY, search: 'any' });
  credentials = headersOf(login);
  const byShard = new Map<string, string>();
  const problems: string[] = [];
  let all: readonly string[] = [''];
  const isComplete = (): boolean => all.every((name) => byShard.has(name));
  const ask = async (candidates: readonly string[]): Promise<void> => {
    for (const url of candidates) {
      if (isComplete()) return;
      try {
        const [archive] = await Archive.allIn(nodeArchive(url));
        const shard = (await archive?.readWriterStatus())?.shard;
        all = shard?.all ?? all;
        if (!byShard.has(shard?.name ?? '')) byShard.set(shard?.name ?? '', url);
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
        problems.push(error.message);
      }
    }
  };
  await ask(urls);
  if (byShard.size === 0) throw new CliError(problems.join('\n'));
  if (!isComplete())
    for (const shard of (await shardsOf({ urls: [...byShard.values()], secret: login.secret })).shards)
      for (const url of shard.urls) if (!byShard.has(shard.name)) await ask([url]);
  if (isComplete()) return [...byShard.values()];
  const missing = all.filter((name) => !byShard.has(name)).join(', ');
  throw new CliError(
    [`add a running node of each of these shards to --url: ${missing}`, ...problems].join('\n'),
  );
}

export function nodeArchive(
  url: string,
  headers: Readonly<Record<string, string>> = credentials,
): BackupTarget {
  const read = async (name: string): Promise<AsyncIterable<Buffer> | null> => {
    const path = `/v1/snapshot/archive?name=${encodeURIComponent(name)}`;
    const result = await downloadAt(url, path, headers, IDLE_TIMEOUT_MS);
    if (!(result instanceof NodeFailure)) return withDownloadErrors(url, result);
    const { code, reason, response } = result;
    if (response === null)
      throw new CliError(`${url}: ${reason}; ${ADDRESS_REMEDY}, or specify a --backup-to location`);
    if (code === 'removed') return null;
    throw new CliError(
      `${url}: ${response.status === 404 ? OLDER_NODE : (REMEDIES.get(code)?.replace('--user', '--login') ?? reason)}`,
    );
  };
  const readOnly = (): Promise<never> => Promise.reject(new BackupError(`${url}: can only be read`));
  return {
    overwriteIntervalMs: 0,
    // Each takes up to a log file of the node's memory.
    parallelReads: 8,
    pathOf: (name) => (isFolder(name) ? url : `${url}/${name}`),
    list: async (folder) => (await json((await read(folder)) as AsyncIterable<Buffer>)) as string[],
    read,
    write: readOnly,
    remove: readOnly,
    tidy: readOnly,
    keepsRemovedFiles: readOnly,
    close() {},
  };
}
