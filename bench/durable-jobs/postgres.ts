/** PostgreSQL with two standbys, of which one must have synced each commit. */
import type { ChildProcess } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { run, stopProcess } from '../../test/support/processes.ts';
import { library, type Pool } from '../applications/libraries.ts';
import { freePorts, freshFolder, HOST, start, until } from '../processes.ts';

/** None of them weakens durability. A queue leaves many dead rows, so it needs frequent vacuuming. */
const SETTINGS = [
  `listen_addresses=${HOST}`,
  'unix_socket_directories=',
  'max_connections=300',
  'shared_buffers=512MB',
  'max_wal_size=4GB',
  'checkpoint_timeout=30min',
  'jit=off',
  'autovacuum_naptime=1s',
  'autovacuum_vacuum_cost_delay=0',
];
const NOBODY = '65534';

export interface Postgres {
  /** The primary comes first. */
  readonly processes: readonly ChildProcess[];
  pool(size: number): Pool;
  stop(): Promise<unknown>;
}

/** `programs`: the folder of `initdb`. */
export async function startPostgres(programs: string): Promise<Postgres> {
  const folder = freshFolder('postgres');
  const ports = await freePorts(3);
  // PostgreSQL does not run as root.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) chmodSync(folder, 0o777);
  const commandOf = (name: string, ...args: string[]): [string, string[]] =>
    isRoot
      ? ['setpriv', ['--reuid', NOBODY, '--regid', NOBODY, '--clear-groups', join(programs, name), ...args]]
      : [join(programs, name), args];
  const serve = (at: number): ChildProcess => {
    const settings = [...SETTINGS, `port=${ports[at]}`].flatMap((each) => ['-c', each]);
    return start(
      ...commandOf('postgres', '-D', join(folder, `${at}`), ...settings),
      join(folder, `log-${at}`),
    );
  };
  const { Pool } = library('pg');
  const options = { host: HOST, port: ports[0], user: 'postgres', options: '-c search_path=bullmq' };
  const pool = (max: number): Pool => new Pool({ ...options, max, idleTimeoutMillis: 0 }).setMaxListeners(0);

  await run(...commandOf('initdb', '-D', join(folder, '0'), '-U', 'postgres', '-A', 'trust', '-N'));
  const processes = [serve(0)];
  const admins = pool(1);
  const admin = await until('PostgreSQL responds', () => admins.connect());
  for (const at of [1, 2]) {
    const source = `host=${HOST} port=${ports[0]} user=postgres application_name=s${at}`;
    await run(
      ...commandOf('pg_basebackup', '-D', join(folder, `${at}`), '-R', '-c', 'fast', '-N', '-d', source),
    );
    processes.push(serve(at));
  }
  await admin.query("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (s1, s2)'");
  await admin.query('SELECT pg_reload_conf()');
  await until('both standbys are synchronous', async () => {
    const { rowCount } = await admin.query("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'quorum'");
    return rowCount === 2 ? true : null;
  });
  await library('bullmq').runMigrations(admin);
  admin.release();
  await admins.end();
  return { processes, pool, stop: () => Promise.all(processes.map((each) => stopProcess(each, 'SIGQUIT'))) };
}
