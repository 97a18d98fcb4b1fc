/** Runs a command without root, and without a network if this process may create a network namespace. */
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, cpSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Exit, Program } from '../../support/processes.ts';
import { folder, stopAfterTest } from '../../support/resources.ts';
import { environmentOf, PROJECT } from './hosts.ts';

const USER = 65_534;
const IS_ROOT = process.getuid?.() === 0;
const AS_USER = ['setpriv', `--reuid=${USER}`, `--regid=${USER}`, '--clear-groups'];
const OFFLINE = ['--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh'];
const CAN_GO_OFFLINE = spawnSync('unshare', [...OFFLINE, 'true']).status === 0;
if (!CAN_GO_OFFLINE) console.warn("A network namespace can't be created, so the tests run with a network.");

/** `command` may name a program of the project. `scratch` in the result is its temporary directory. */
export async function runUnprivileged(
  command: readonly string[],
  cwd: string,
  variables: NodeJS.ProcessEnv,
): Promise<Exit & { scratch: string }> {
  const scratch = folder();
  const programs = join(PROJECT, 'node_modules/.bin');
  // The user may be unable to read the checkout, which has this Node.
  cpSync(process.execPath, join(programs, 'node'), { force: false });
  if (IS_ROOT) {
    chownSync(scratch, USER, USER);
    for (const path of [PROJECT, cwd]) chmodSync(path, 0o755);
  }
  const env = { ...environmentOf(scratch), PATH: programs + delimiter + process.env['PATH'], ...variables };
  const [program, ...args] = [
    ...(CAN_GO_OFFLINE ? ['unshare', ...OFFLINE] : []),
    ...(IS_ROOT ? AS_USER : []),
    ...command,
  ];
  return { ...(await stopAfterTest(new Program(program!, args, { cwd, env }), 'SIGTERM').ended), scratch };
}
