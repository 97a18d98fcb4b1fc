/**
 * `kvorum backup <file>`: downloads a backup from a node, and verifies it while writing it to the file. For a
 * cluster with several shards, it creates a directory with one file per shard. All slots are locked while
 * those downloads start, so that they have one point in time.
 *
 * A shard opens its snapshot only if it still holds that slot lock.
 */
import { lstat, mkdir, rename, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { timeText } from '../../backup/catalogue.ts';
import { messageOf } from '../../common/errors.ts';
import { FileCheck, type Header } from '../../backup/file.ts';
import { isUrl } from '../../backup/location.ts';
import { DirectoryTarget } from '../../backup/directory-target.ts';
import { coverOf, SHARDS_FILE } from '../../backup/shard-part.ts';
import { orDiscard } from '../../files/export.ts';
import { partialPathFor, removeAbandonedBeside } from '../../files/partial-file.ts';
import { probeNode, secretHeaders } from '../../transport/node-request.ts';
import type { ShardsStatus, ShardStatus } from '../../server/shards/admin/status-types.ts';
import type { NodeStatus } from '../../server/reports/status.ts';
import { nodeStorage } from '../../wal/node-storage.ts';
import { ADDRESS_REMEDY } from '../../resp-client/address.ts';
import { type ClusterTarget, downloadAt, inTurn, NodeFailure } from '../target/http.ts';
import { CliError } from '../../common/cli-error.ts';
import { shardsOf } from '../shard/follow.ts';
import { userHeaders } from '../target/login.ts';
import { removeOnSignal } from '../partial-output.ts';
import { checkOutput, JSON_NEEDS_FILE, openOutput } from '../transfer/export.ts';
import { type JsonFlag, note, print } from '../visible.ts';

/** The download fails if the node sends nothing for this long. */
export const IDLE_TIMEOUT_MS = 30_000;
/** Longer than a node tries to lock all slots. */
const LOCK_WAIT_MS = 45_000;
/**
 * Maximum attempts to back up all shards. An attempt is repeated if the slots could not be locked or did not
 * stay locked, or if slots changed owner between two unlocked shards' backups and ended up in neither.
 */
const ATTEMPTS_MAX = 5;
const PAUSE_MS = 200;
const START_SHARD = 'start it, or back up the other shards one by one with --shard';

export interface DownloadOptions extends ClusterTarget, JsonFlag {
  readonly user: string;
  readonly password: string | null;
  /** Whether to contact only the addresses in `urls`. */
  readonly direct: boolean;
  /** Whether to replace a file that is not a backup. */
  readonly replace?: boolean | undefined;
  /** The only shard to back up. Default: all. */
  readonly shard?: string | undefined;
}

/** The node holds only one shard, but the whole cluster was requested. */
class OtherShard extends CliError {}

/** An attempt to back up all shards has failed, but the next one may succeed. */
class TryAgain extends CliError {}

/** A backup whose point in time is fixed, and whose bytes have not been read yet. */
interface OpenBackup {
  readonly url: string;
  readonly pieces: AsyncIterable<Buffer>;
}

/** A backup that was written to a file. */
interface Written {
  readonly file: string;
  readonly header: Header;
  readonly bytes: number;
  readonly url: string;
}

export async function download(file: string, options: DownloadOptions): Promise<void> {
  if (file === '-' && options.json === true) throw new CliError(JSON_NEEDS_FILE);
  if (file === '-' && process.stdout.isTTY)
    throw new CliError('a backup is binary data; specify a file name, or pipe the output');
  if (isUrl(file))
    throw new CliError(
      `${file}: is not a file path; to back up to s3://, start the nodes with --backup-to, or use - and pipe the output`,
    );
  if (file !== '-' && (await lstat(file).catch(() => null))?.isDirectory() === true)
    throw new CliError(
      `${file}: this directory exists; specify a new name, such as ${join(file, 'today')}. The backup of one shard is a file, and that of several a new directory`,
    );
  if (options.replace !== true) await checkOutput(file, 'backup');
  const given = options.urls;
  if (options.shard !== undefined) {
    const shards = await shardsAt(given, options);
    const shard = shards.find(({ name }) => name === options.shard);
    if (shards.length === 1) throw new CliError('this cluster has one shard; omit --shard');
    if (shard === undefined)
      throw new CliError(
        `--shard: there is no shard ${options.shard}; the shards are ${shards.map(({ name }) => name).join(', ')}`,
      );
    const sources = await sourcesOf(shard.urls, given, options);
    const written = await fetchInto(file, () => firstBackup(sources, options));
    return report(options, [written], [`${file}: only the shard ${options.shard}, ${summaryOf(written)}`]);
  }
  try {
    const sources = await sourcesOf(given, given, options);
    const written = await fetchInto(file, () => firstBackup(sources, options));
    report(options, [written], [`${file}: ${summaryOf(written)}`]);
  } catch (error) {
    if (!(error instanceof OtherShard)) throw error;
    await downloadShards(file, given, options);
  }
}

/** The text goes to stderr, because stdout may carry the backup. */
function report(
  flags: JsonFlag,
  written: readonly Written[],
  lines: readonly string[],
  { skipped = [], isPointInTime = true }: { skipped?: readonly string[]; isPointInTime?: boolean } = {},
): void {
  const files = written.map(({ file, header, bytes, url }) => ({
    file,
    shard: header.shard?.name ?? null,
    time: header.clock ?? header.time,
    entry: header.last,
    bytes,
    url,
  }));
  if (flags.json === true) print(flags, { files, skipped, isPointInTime }, []);
  else note(lines.join('\n'));
}

function summaryOf({ header, bytes, url }: Written): string {
  return `as of ${timeText(header.clock ?? header.time)}, entry ${header.last}, ${bytes} bytes${header.isEnvelope ? ', encrypted' : ''}, from ${url}`;
}

/** Writes to a temporary directory, and renames it once its files cover every slot. */
async function downloadShards(
  path: string,
  given: readonly string[],
  options: DownloadOptions,
): Promise<void> {
  if (path === '-' || (await lstat(path).catch(() => null)) !== null)
    throw new CliError(
      `${path}: this cluster has several shards, and its backup is a directory with a file for each; specify a path that does not exist yet, or back up one shard with --shard`,
    );
  await removeAbandonedBeside(resolve(path));
  for (let attempt = 1; ; attempt++) {
    const unfinished = partialPathFor(resolve(path));
    await mkdir(unfinished, { mode: 0o700 });
    const keep = removeOnSignal(unfinished);
    const downloads = new AbortController();
    try {
      const shards = await shardsAt(given, options);
      const { backups, isLocked } = await openAll(shards, given, options, attempt, downloads.signal);
      const { files, skipped } = await fetchAll(unfinished, shards, backups);
      const list = files.map(({ file, header }) => ({ file, slots: header.shard?.slots, time: header.time }));
      await new DirectoryTarget(unfinished).write(SHARDS_FILE, [Buffer.from(`${JSON.stringify(list)}\n`)]);
      await rename(unfinished, path);
      await nodeStorage.syncDirectory(dirname(unfinished));
      const written = files.map((each) => ({ ...each, file: join(path, each.file) }));
      const names = skipped.map(({ name }) => name);
      const when = isLocked
        ? 'at one point in time'
        : 'each at its own point in time, because a shard awaits a recovery';
      const lines = [
        ...written.map((each) => `${each.file}: ${summaryOf(each)}`),
        ...names.map((name) => `${path}: skipped the shard ${name}, which is down and owns no slots`),
        `${path}: all ${files.length} shards, ${when}`,
      ];
      return report(options, written, lines, { skipped: names, isPointInTime: isLocked });
    } catch (error) {
      if (!(error instanceof TryAgain)) throw error;
      if (attempt === ATTEMPTS_MAX)
        throw new CliError(
          `${error.message}; see kvorum shard status; no backup was written in ${attempt} attempts`,
        );
    } finally {
      downloads.abort();
      await rm(unfinished, { recursive: true, force: true }).finally(keep);
    }
    await sleep(PAUSE_MS * attempt);
  }
}

/** Locks all slots, opens the backup of each shard, and unlocks them. `signal` aborts the downloads. */
async function openAll(
  shards: readonly ShardStatus[],
  given: readonly string[],
  options: DownloadOptions,
  attempt: number,
  signal: AbortSignal,
): Promise<{ backups: Promise<OpenBackup>[]; isLocked: boolean }> {
  const sources = await Promise.all(shards.map(({ urls }) => sourcesOf(urls, given, options)));
  const locking = new AbortController();
  try {
    const isRecovering = shards.some(({ state }) => state === 'restored');
    const lock = isRecovering ? null : await lockAllSlots(shards, given, options, locking.signal);
    const backups = shards.map(({ name }, at) => {
      // Each attempt starts with another node, because a lagging one may have outlasted the lock.
      const urls = [...(sources[at] ?? [])];
      urls.push(...urls.splice(0, (attempt - 1) % urls.length));
      return firstBackup(urls, { ...options, shard: name }, { lock, signal });
    });
    void Promise.allSettled(backups);
    await Promise.all(backups.filter((_, at) => shards[at]?.slotCount !== 0));
    return { backups, isLocked: lock !== null };
  } finally {
    locking.abort();
  }
}

/** Resolves to the id of the lock, which lasts until `signal` fires. */
function lockAllSlots(
  shards: readonly ShardStatus[],
  urls: readonly string[],
  options: DownloadOptions,
  signal: AbortSignal,
): Promise<string> {
  const attempt = async (url: string): Promise<string | NodeFailure> => {
    const request = { method: 'POST', signal } as const;
    const response = await downloadAt(url, '/v1/snapshot/lock', headersOf(options), LOCK_WAIT_MS, request);
    if (!(response instanceof NodeFailure)) return firstLineOf(response);
    if (response.code === 'TRYAGAIN') throw new TryAgain(response.reason);
    return response;
  };
  const down = shards.find(({ state, slotCount }) => state === 'unreachable' && slotCount > 0);
  return inTurn(urls, attempt, (failures) => {
    const problems = failures.map(problemOf).join('\n');
    return down === undefined
      ? `the slots could not be locked:\n${problems}`
      : `no backup of the shard ${down.name}:\n${problems}; ${START_SHARD}`;
  });
}

/** Leaves the response open, which a `for await` loop would not. */
async function firstLineOf(body: AsyncIterable<Buffer>): Promise<string> {
  const chunks = body[Symbol.asyncIterator]();
  let text = '';
  while (!text.includes('\n')) {
    const chunk = await chunks.next().catch(() => null);
    if (chunk === null || chunk.done === true)
      throw new TryAgain('the connection that holds the lock was closed');
    text += chunk.value.toString();
  }
  return text.trim();
}

/** Downloads the backups into a directory. Rejects unless they cover every slot. */
async function fetchAll(
  directory: string,
  shards: readonly ShardStatus[],
  backups: readonly Promise<OpenBackup>[],
): Promise<{ files: Written[]; skipped: ShardStatus[] }> {
  const fetching = backups.map(async (backup, at) => {
    const file = `${encodeURIComponent(shards[at]?.name ?? '')}.backup`;
    return { ...(await fetchInto(join(directory, file), () => backup)), file };
  });
  const results = await Promise.allSettled(fetching);
  const files = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  // Overlaps are accepted: if two shards have the same slot, a restore chooses the later owner.
  const { missing } = coverOf(files.map(({ header }) => header.shard?.slots ?? ''));
  const skipped = shards.filter((_, at) => results[at]?.status === 'rejected');
  // A shard that is down is not needed if the others own all slots.
  if (missing !== '' || skipped.some(({ state }) => state !== 'unreachable')) await Promise.all(fetching);
  if (missing !== '') throw new TryAgain(`no shard owned the slots ${missing}`);
  return { files, skipped };
}

/**
 * Returns all shards. Throws if the node belongs to a removed shard, because its list of shards is out of
 * date.
 */
async function shardsAt(
  urls: readonly string[],
  { secret }: DownloadOptions,
): Promise<readonly ShardStatus[]> {
  const ask = (at: readonly string[]): Promise<ShardsStatus> =>
    shardsOf({ urls: at, secret, timeoutMs: IDLE_TIMEOUT_MS });
  const { shards } = await ask(urls);
  const removed = shards.find(({ state }) => state === 'removed');
  if (removed === undefined) return shards;
  // The removal may still be in progress. The first shard, which manages the list of shards, keeps listing
  // the removed one until it is complete.
  const first = shards[0]?.urls ?? [];
  if ((await ask(first)).shards.some(({ name }) => name === removed.name)) return shards;
  throw new CliError(
    `the shard ${removed.name} was removed, and has no keys; connect to the cluster with --url ${first.join()}`,
  );
}

/**
 * Returns the nodes from which to request the backup of the shard with these members, in order of preference.
 */
async function sourcesOf(
  members: readonly string[],
  given: readonly string[],
  { direct }: DownloadOptions,
): Promise<Set<string>> {
  return new Set(direct ? given : [...(await followersOf(members)), ...members, ...given]);
}

async function fetchInto(file: string, open: () => Promise<OpenBackup>): Promise<Written> {
  const sink = await openOutput(file, 'private');
  return orDiscard(sink, async () => {
    const { url, pieces } = await open();
    const check = new FileCheck(`the backup from ${url}`, 'backup');
    let bytes = 0;
    const unwritten: Buffer[] = [];
    for await (const piece of pieces) {
      const blocks = check.push(piece);
      unwritten.push(piece);
      if (check.header === null) continue;
      const received = unwritten.splice(0);
      for (const each of check.header.isEnvelope ? blocks.map((block) => check.expand(block)) : received) {
        await sink.write(each);
        bytes += each.length;
      }
    }
    const header = check.finish();
    await sink.finish(null);
    return { file, header, bytes, url };
  });
}

/**
 * Returns the followers that this machine can reach. From outside the cluster's network, their addresses may
 * belong to other nodes.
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
  return (await probeNode(url, '/v1/status'))?.body ?? {};
}

export function headersOf({
  secret,
  user,
  password,
}: Pick<DownloadOptions, 'secret' | 'user' | 'password'>): Record<string, string> {
  return secret === null && password !== null ? userHeaders({ user, password }) : secretHeaders(secret);
}

/** `lock`: the id of the lock that the shard must still hold. */
function firstBackup(
  urls: Iterable<string>,
  options: DownloadOptions,
  { lock = null, ...request }: { readonly lock?: string | null; readonly signal?: AbortSignal } = {},
): Promise<OpenBackup> {
  const { shard } = options;
  const query = new URLSearchParams({
    ...(shard !== undefined && { shard }),
    ...(lock !== null && { lock }),
    envelope: 'true',
  });
  const path = `/v1/snapshot?${query.toString()}`;
  const attempt = async (url: string): Promise<OpenBackup | NodeFailure> => {
    const response = await downloadAt(url, path, headersOf(options), IDLE_TIMEOUT_MS, request);
    if (!(response instanceof NodeFailure)) return { url, pieces: withDownloadErrors(url, response) };
    if (response.code === 'shards' && shard === undefined) throw new OtherShard(response.reason);
    if (response.code === 'unlocked') throw new TryAgain(problemOf(response));
    return response;
  };
  const remedy = shard === undefined ? ADDRESS_REMEDY : START_SHARD;
  const explain = (failures: readonly NodeFailure[]): string =>
    (shard === undefined ? '' : `no backup of the shard ${shard}:\n`) +
    failures
      // The addresses from `--url` may belong to another shard.
      .filter(({ code }, at) => code !== 'shards' || at === 0)
      .map((failure) => problemOf(failure) + (failure.response === null ? `; ${remedy}` : ''))
      .join('\n');
  // All nodes have the same secret and users.
  return inTurn(
    urls,
    attempt,
    explain,
    ({ response }) => response?.status === 401 || response?.status === 403,
  );
}

function problemOf({ url, code, reason }: NodeFailure): string {
  return `${url}: ${REMEDIES.get(code) ?? reason}`;
}

/** Messages that replace the node's own on the command line, by error code. */
export const REMEDIES: ReadonlyMap<string | null, string> = new Map([
  [
    'NOAUTH',
    'the password is missing or wrong; this node has no cluster secret, so pass --user and --password of a user with all permissions',
  ],
  [
    'secret',
    'a backup needs the cluster secret; set KVORUM_CLUSTER_SECRET or --cluster-secret to that of the nodes',
  ],
]);

export async function* withDownloadErrors(
  url: string,
  pieces: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer, void, void> {
  try {
    yield* pieces;
  } catch (error) {
    throw new CliError(
      `${url}: the download was interrupted (${messageOf(error)}); check the log of that node, and try again`,
    );
  }
}
