/**
 * An isolated network, 10.0.0.0/24, with an operator at 10.0.0.100 and machines that run real systemd and
 * sshd. The operator has the programs of this computer, except Node. All processes, mounts and files of a
 * site end with the process that started it, even if that is killed.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program, run } from '../../../support/processes.ts';
import { hasTool, present } from '../../../support/tools.ts';
import { baseImage } from './base-image.ts';
import { Machine } from './machine.ts';

export type { Machine };

const TOOLS = ['mmdebstrap', 'systemd-nspawn', 'ssh', 'ip', 'pgrep', 'nsenter', 'setpriv', 'useradd'];
const SYSTEM_PATH = '/usr/sbin:/usr/bin:/sbin:/bin';
const ROOT_ENVIRONMENT = { PATH: `/usr/local/sbin:/usr/local/bin:${SYSTEM_PATH}` };
/** The user that `site.sh` creates. */
const OPERATOR = 'site-operator';

/** The only address that the office reaches. */
export const JUMP_HOST = '10.0.0.50';
export type Place = 'site' | 'office';

export function canRunContainers(): boolean {
  if (!TOOLS.every(hasTool)) return false;
  const probe = 'ip link add type veth && test -w "$(findmnt -fn -t cgroup2 -o TARGET)"';
  const { status } = spawnSync('unshare', ['--net', '--mount', 'sh', '-c', probe]);
  return present('permission to create networks and cgroups', status === 0);
}

export class Site {
  readonly #directory = mkdtempSync(join(tmpdir(), 'kvorum-site-'));
  readonly #holder: Program;
  #machinesAdded = 0;

  private constructor(image: string) {
    const args = [join(import.meta.dirname, 'site.sh'), this.#directory, image];
    // Detached, so that it still cleans up after a signal to the whole process group.
    this.#holder = new Program('bash', args, { env: ROOT_ENVIRONMENT, detached: true });
  }

  static async start(): Promise<Site> {
    const site = new Site(await baseImage());
    const exit = await Promise.race([site.#holder.prints('started'), site.#holder.ended]);
    if (exit !== undefined) throw new Error(`the site did not start: ${exit.err}`);
    return site;
  }

  /** The operator's home directory. It has the same path inside and outside of the site. */
  get home(): string {
    return join(this.#directory, 'home');
  }

  /**
   * The command that runs its arguments as the operator, in `home`. It clears the environment; leading
   * arguments of the form `NAME=value` set variables.
   */
  login(place: Place): [string, ...string[]] {
    const user = ['setpriv', `--reuid=${OPERATOR}`, `--regid=${OPERATOR}`, '--clear-groups'];
    const variables = [`HOME=${this.home}`, `USER=${OPERATOR}`, `PATH=${SYSTEM_PATH}`];
    const network = place === 'office' ? ['nsenter', '--net=/run/netns/office'] : [];
    return [
      'nsenter',
      ...this.#namespaces,
      ...network,
      ...user,
      'env',
      '-i',
      `--chdir=${this.home}`,
      ...variables,
    ];
  }

  /** Boots a new machine, and resolves when the operator can log in with ssh. */
  addMachine(address: string): Promise<Machine> {
    const script = ['bash', join(import.meta.dirname, 'machine.sh'), `machine${++this.#machinesAdded}`];
    const command = [...this.#namespaces, '--wd', ...script];
    return Machine.start(
      (...args) => run('nsenter', [...command, ...args], { env: ROOT_ENVIRONMENT, input: '' }),
      address,
    );
  }

  async stop(): Promise<void> {
    this.#holder.child.stdin.end();
    await this.#holder.ended;
  }

  /** The options of `nsenter`. The first line from `site.sh` is the id of a process in the namespaces. */
  get #namespaces(): string[] {
    const pid = Number.parseInt(this.#holder.out, 10);
    return [`--target=${pid}`, '--net', '--mount', `--pid=/proc/${pid}/ns/pid_for_children`];
  }
}
