/** `kvorum backup <file>`: fetches a backup from a node, and checks it on its way into the file. */
import { timeText } from '../../backup/catalogue.ts';
import { messageOf } from '../../backup/errors.ts';
import { FileCheck } from '../../backup/file.ts';
import { isUrl } from '../../backup/location.ts';
import { FileSink } from '../../embedded/export.ts';
import { downloadFrom, errorOf, lookAt, NoAnswer, secretHeaders } from '../../server/cluster/node-request.ts';
import type { NodeStatus } from '../../server/status.ts';
import type { Target } from '../cluster.ts';
import { CommandError } from '../command-error.ts';
import { readUrl } from '../read-url.ts';
import { StandardOutput } from '../transfer/export.ts';
import { note } from '../visible.ts';

/** A node that sends nothing for so long is given up. */
const SILENT_MS_MAX = 30_000;

export interface DownloadOptions extends Target {
  readonly user: string;
  readonly password: string | null;
  /** Whether only the given addresses are asked. */
  readonly direct: boolean;
}

export async function download(file: string, options: DownloadOptions): Promise<void> {
  if (file === '-' && process.stdout.isTTY)
    throw new CommandError('a backup is not text; give the name of a file, or send the output into a pipe');
  if (isUrl(file))
    throw new CommandError(
      `${file}: is no file; a node writes to s3:// with --backup-to, and - writes into a pipe`,
    );
  const given = options.urls.map((url) => readUrl('--url', url));
  const urls = new Set([...(options.direct ? [] : await followersOf(given)), ...given]);
  const sink = file === '-' ? new StandardOutput() : await FileSink.open(file, 'private');
  try {
    const { url, pieces } = await firstBackup(urls, options);
    const check = new FileCheck(`the backup from ${url}`, 'backup');
    let bytes = 0;
    for await (const piece of pieces) {
      check.push(piece);
      await sink.write(piece);
      bytes += piece.length;
    }
    const { time, last } = check.finish();
    await sink.finish(null);
    note(`${file}: the moment ${timeText(time)}, entry ${last}, ${bytes} bytes, from ${url}`);
  } catch (error) {
    await sink.discard();
    throw error;
  }
}

/**
 * Returns the followers that answer here. From outside a network, their addresses may lead to other nodes.
 */
async function followersOf(urls: readonly string[]): Promise<string[]> {
  for (const url of urls) {
    const { members, clusterId } = await statusOf(url);
    if (members === undefined) continue;
    const followers = members
      .filter(({ role }) => role === 'follower')
      .map((member) => (member.self ? url : member.url));
    const found = await Promise.all(followers.map(statusOf));
    return followers.filter(
      (_url, at) => found[at]?.clusterId === clusterId && found[at]?.fetching === false,
    );
  }
  return [];
}

async function statusOf(url: string): Promise<Partial<NodeStatus>> {
  return (await lookAt(url, '/v1/status'))?.body ?? {};
}

async function firstBackup(
  urls: Iterable<string>,
  { secret, user, password }: DownloadOptions,
): Promise<{ url: string; pieces: AsyncIterable<Buffer> }> {
  const headers = secretHeaders(secret);
  if (password !== null)
    headers['authorization'] ??= `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
  const problems: string[] = [];
  for (const url of urls) {
    try {
      const answer = await downloadFrom(url, '/v1/snapshot', headers, SILENT_MS_MAX);
      if (!('status' in answer)) return { url, pieces: untilBroken(url, answer) };
      const { code, message } = errorOf(answer);
      problems.push(`${url}: ${REMEDIES.get(code) ?? message}`);
      // All nodes have the same secret and users.
      if (answer.status === 401 || answer.status === 403) break;
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      problems.push(`${url}: ${error.message}; give the HTTP address of a running node with --url`);
    }
  }
  throw new CommandError(problems.join('\n'));
}

/** Words for the command line, by the code of a refusal. */
const REMEDIES: ReadonlyMap<string, string> = new Map([
  ['NOAUTH', 'this node has no cluster secret; give --user and --password of a user with all rights instead'],
  ['notFound', 'the release of this node makes no backups; upgrade it, or copy its .snap after SAVE'],
]);

async function* untilBroken(url: string, pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, void> {
  try {
    yield* pieces;
  } catch (error) {
    throw new CommandError(
      `${url}: the backup broke off (${messageOf(error)}); look at the log of that node, and try again`,
    );
  }
}
