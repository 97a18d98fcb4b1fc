/**
 * Times `kvorum history` and `kvorum undo --dry-run` beside `kvorum backup verify`, on the archive of one
 * node. 50 named clients write random keys, and halfway the user `deploy` overwrites a tenth of them.
 *
 * `npm run build && node bench/history.ts [writes] [keys] [rounds]`
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { stopProcess } from '../test/support/processes.ts';
import { CLI, freshFolder, HOST, startKvorum, until } from './processes.ts';
import { table } from './report/text.ts';
import { askResp, encode, RespSocket } from './resp-load.ts';
import { residentMb } from './usage.ts';
import { type Command, valueOf } from './workloads.ts';

const [WRITES = 10_000_000, KEYS = 1_000_000, ROUNDS = 3] = process.argv.slice(2).map(Number);
const CLIENTS = 50;
const PIPELINE = 16;
const ARCHIVE_MS = 1000;

const folder = freshFolder('history');
const archive = join(folder, 'backups');
const flags = ['--backup-to', archive, '--backup-every', '1d', '--backup-log-every', '1s'];
const [node] = await startKvorum(1, folder, { flags });
if (node === undefined) throw new Error('no node was started');
const { port } = node;

async function write(greeting: Command, count: number, nextKey: () => number): Promise<void> {
  const line = await RespSocket.open(HOST, port, greeting);
  for (let sent = 0; sent < count; sent += PIPELINE) {
    const commands = Array.from({ length: PIPELINE }, (_, at) => [
      'SET',
      `key:${nextKey()}`,
      valueOf(sent + at),
    ]);
    await new Promise<void>((resolve, reject) => {
      line.exchange(Buffer.from(commands.map(encode).join('')), PIPELINE, (error) =>
        error ? reject(error) : resolve(),
      );
    });
  }
  line.socket.destroy();
}

function writeRandomKeys(count: number): Promise<unknown> {
  const random = (): number => Math.floor(Math.random() * KEYS);
  return Promise.all(
    Array.from({ length: CLIENTS }, (_, at) =>
      write(['CLIENT', 'SETNAME', `web-${at}`], count / CLIENTS, random),
    ),
  );
}

/** Returns the wall time in seconds, and the peak of the resident memory in MB. */
async function measure(args: readonly string[]): Promise<[number, number]> {
  const start = performance.now();
  const child = spawn(process.execPath, [CLI, ...args], { stdio: ['ignore', 'ignore', 'inherit'] });
  let peak = 0;
  const timer = setInterval(() => (peak = Math.max(peak, residentMb(child.pid, 'VmHWM') || 0)), 200);
  const [code] = (await once(child, 'exit').finally(() => clearInterval(timer))) as [number];
  if (code === 1) throw new Error(`kvorum ${args.join(' ')} has failed`);
  return [(performance.now() - start) / 1000, peak];
}

await until('a leader', async () =>
  (await askResp(HOST, port, ['ACL', 'SETUSER', 'deploy', 'on', '>deploy', '~*', '+@all'])) === '+OK'
    ? true
    : null,
);
await sleep(3 * ARCHIVE_MS);
await writeRandomKeys(WRITES / 2);
let overwritten = 0;
await write(['AUTH', 'deploy', 'deploy'], KEYS / 10, () => overwritten++);
await writeRandomKeys(WRITES / 2);
await sleep(3 * ARCHIVE_MS);

const undo = ['undo', archive, '--url', `${HOST}:${port}`, '--dry-run'];
const cases: Record<string, readonly string[]> = {
  'backup verify': ['backup', 'verify', archive],
  'history --key': ['history', archive, '--key', 'key:17'],
  'history --summary': ['history', archive, '--summary'],
  'undo of the user deploy': [...undo, '--user', 'deploy'],
  'undo of every write': [...undo, '--db', '0'],
};
const results = new Map(Object.keys(cases).map((name): [string, [number, number][]] => [name, []]));
for (let round = 0; round < ROUNDS; round++)
  for (const [name, args] of Object.entries(cases)) results.get(name)?.push(await measure(args));
const medians = Array.from(results, ([name, runs]) => {
  const [seconds = 0, mb = 0] = runs.sort(([one], [other]) => one - other)[runs.length >> 1] ?? [];
  return { name, seconds, mb };
});
const rows = medians.map(({ name, seconds, mb }) => [
  name,
  seconds.toFixed(1),
  (seconds / (medians[0]?.seconds ?? NaN)).toFixed(2),
  mb.toFixed(0),
]);
console.log(table(['command', 'seconds', '÷ verify', 'peak MB'], rows));
await stopProcess(node.process);
