/**
 * Files written by real servers, and each server's replies about its data. To record them: `node
 * test/support/formats/servers.ts <name> <path of redis-server or valkey-server>`.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RespClient } from '../resp-client.ts';
import { until } from '../wait.ts';

export const SERVERS: string = join(import.meta.dirname, '../../fixtures/formats/servers');

export interface Recorded {
  /** Each entry is a database number, a read command, and the strings in its reply. */
  readonly reads: readonly (readonly [number, string, readonly string[]])[];
  /** Dumps of keys of database 0, in base64. */
  readonly dumps: Readonly<Record<string, string>>;
}

const FAR_FUTURE = 4_102_444_800_000;
/**
 * Older servers reject some of these commands. The short TTLs have expired by the time the files are read.
 */
const BEFORE_REWRITE = `SET text hello; RPUSH list a 1 b; SADD set a b; SADD numbers 1 2; ZADD sorted 1.5 a 2 b
HSET hash a 1 b 2 c 3; HPEXPIREAT hash ${FAR_FUTURE} FIELDS 1 a; HPEXPIRE hash 5000 FIELDS 1 b; SET session 1 PX 5000
XADD stream 1-1 f v; XADD stream 2-1 g w; XGROUP CREATE stream g 0; XREADGROUP GROUP g c COUNT 1 STREAMS stream >
XADD trimmed 1-1 f v; XADD trimmed 2-1 f v; XDEL trimmed 2-1; XTRIM trimmed MINID 2; SELECT 1; SET cache 1; SELECT 0`;
const AFTER_REWRITE = `PEXPIREAT session ${FAR_FUTURE}; HPERSIST hash FIELDS 1 b; SET kept 1 PX 5000; INCR kept; PERSIST kept
SET counter 1 PX 5000; INCR counter; RENAME counter expired; HSETEX hash PX 5000 FIELDS 1 expired 1
XREADGROUP GROUP g d STREAMS stream >; SELECT 1; FLUSHDB; SET moved 1; MOVE moved 2; SET swapped 1
COPY swapped copied DB 0; SWAPDB 1 15; SELECT 0`;
/** Commands that create data that this release of kvorum does not support. */
const UNSUPPORTED = `XADD producer IDMP p i * f v; ARSET array 0 x 12 1.5 ${'y'.repeat(30)}; ARINSERT array z
XNACK stream g FAIL IDS 1 2-1`;
const READS = `GET text; LRANGE list 0 -1; SORT_RO set ALPHA; SMISMEMBER set a b; SMEMBERS numbers; ZRANGE sorted 0 -1 WITHSCORES
HMGET hash a b c; HPEXPIRETIME hash FIELDS 3 a b c; GET session; PEXPIRETIME session; GET kept; PTTL kept; GET copied
XRANGE stream - +; XPENDING stream g; XLEN trimmed; EXISTS trimmed`;

const linesOf = (text: string): string[] => text.split(/; |\n/);

async function record(name: string, program: string): Promise<void> {
  const [work, target] = [mkdtempSync(join(tmpdir(), 'kvorum-record-')), join(SERVERS, name)];
  const socket = join(work, 'socket');
  const server = spawn(
    program,
    ['--port', '0', '--unixsocket', socket, '--dir', work, '--appendonly', 'yes'],
    { stdio: 'ignore' },
  );
  try {
    await until('the server to listen', () => existsSync(socket));
    const link = await RespClient.connect({ path: socket });
    const send = async (text: string): Promise<string> =>
      (await link.sendRaw(linesOf(text).map((line) => line.split(' ')))).at(-1) ?? '';
    const rewrite = async (): Promise<void> => {
      await send('BGREWRITEAOF');
      await until('the rewrite', async () => (await send('INFO')).includes('aof_rewrite_in_progress:0'));
    };
    const keep = (from: string, to: string): void =>
      cpSync(join(work, from), join(target, to), { recursive: true });
    rmSync(target, { recursive: true, force: true });
    mkdirSync(target, { recursive: true });
    await send(BEFORE_REWRITE);
    await rewrite();
    await send(`${AFTER_REWRITE}; SAVE`);
    const log = existsSync(join(work, 'appendonlydir')) ? 'appendonlydir' : 'appendonly.aof';
    keep('dump.rdb', 'saved.rdb');
    keep(log, 'mixed');
    await send('CONFIG SET aof-use-rdb-preamble no');
    await rewrite();
    keep(log, 'plain');
    const reads: [number, string, string[]][] = [];
    for (const database of [15, 2, 1, 0])
      for (const read of database === 0 ? linesOf(READS) : ['KEYS *']) {
        const reply = await send(`SELECT ${database}; ${read}`);
        const words = reply.split('\r\n').filter((line) => /^[^$*]/.test(line));
        if (!reply.startsWith('-')) reads.push([database, read, words.map((word) => word.replace(/^:/, ''))]);
      }
    const dumps: Record<string, string> = {};
    for (const [, read] of reads.filter(([database]) => database === 0)) {
      const key = read.split(' ')[1] ?? '';
      dumps[key] = btoa((await send(`DUMP ${key}`)).replace(/^.*\r\n/, '').slice(0, -2));
    }
    writeFileSync(join(target, 'said.json'), JSON.stringify({ reads, dumps } satisfies Recorded));
    if ((await send(`${UNSUPPORTED}; SAVE; EXISTS array`)) === ':1\r\n') keep('dump.rdb', 'foreign.rdb');
    link.close();
  } finally {
    server.kill('SIGKILL');
    await once(server, 'exit');
    rmSync(work, { recursive: true });
  }
}

if (import.meta.main) await record(process.argv[2] ?? 'redis-7.0', process.argv[3] ?? 'redis-server');
