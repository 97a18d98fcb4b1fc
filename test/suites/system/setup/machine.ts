/**
 * Simulates a Linux machine without Node, in network, mount and process namespaces of its own. The machines
 * reach only each other, and everything that they run or install disappears with the test.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { canMount } from '../../../support/faults/small-disk.ts';
import { hasTool, present } from '../../../support/tools.ts';
import { Program, run } from '../../../support/processes.ts';
import { folder } from '../../../support/resources.ts';

export const ENVIRONMENT: NodeJS.ProcessEnv = {
  PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  HOME: '/home',
};

/** Process 1 of a machine. It runs in the machine's directory, until its input is closed. */
const BOOT = `
mkdir -p etc overlay usr/local/sbin
install "$0" usr/local/sbin/systemctl
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=overlay overlay /etc
mkdir -p /etc/systemd/system var/lib var/log
for node in /usr/bin/node /bin/node; do [ ! -f $node ] || mount --bind /dev/null $node; done
# kvorum doctor distinguishes machines by this file.
cat /proc/sys/kernel/random/uuid >boot_id
mount --bind boot_id /proc/sys/kernel/random/boot_id
for path in opt usr/local run var home tmp; do mkdir -p $path; mount --no-canonicalize --bind $path /$path; done
chmod 1777 tmp
ip link set lo up
echo booted
read`;

export function canSimulateMachines(): boolean {
  if (!['ip', 'nsenter', 'setpriv', 'runuser', 'useradd'].every(hasTool) || !canMount()) return false;
  const tried = spawnSync('unshare', ['--net', 'ip', 'link', 'add', 'type', 'veth']);
  return present('permission to create networks', tried.status === 0);
}

export class Machine {
  readonly #root = folder();
  readonly #init: Program;

  private constructor() {
    const namespaces = ['--net', '--mount', '--pid', '--mount-proc', '--kill-child'];
    const script = ['bash', '-ec', BOOT, join(import.meta.dirname, 'systemctl.sh')];
    this.#init = new Program('unshare', [...namespaces, ...script], { cwd: this.#root, env: ENVIRONMENT });
    onTestFinished(async ({ task }) => {
      this.#init.child.stdin.end();
      await this.#init.ended;
      if (task.result?.state === 'fail') console.error(this.log);
    });
  }

  /** The first machine has the network's bridge, and is the `hub` of the others. */
  static async start(address: string, hub?: Machine): Promise<Machine> {
    const machine = new Machine();
    const init = machine.#init;
    const exit = await Promise.race([init.prints('booted'), init.ended]);
    if (exit !== undefined) throw new Error(`the machine did not start: ${exit.err}`);
    if (hub === undefined) await machine.run('ip link add eth0 address 02:00:00:00:00:01 type bridge');
    else {
      const link = `ip link add up master eth0 type veth peer name eth0 netns ${init.child.pid}`;
      await run('nsenter', [`--target=${hub.#init.child.pid}`, '--net', ...link.split(' ')]);
    }
    await machine.run(`ip address add ${address}/24 dev eth0 && ip link set eth0 up`);
    return machine;
  }

  /** The command that runs its arguments on this machine, as root in `/home`. */
  get login(): [string, ...string[]] {
    const { pid } = this.#init.child;
    const namespaces = [`--target=${pid}`, '--net', '--mount', `--pid=/proc/${pid}/ns/pid_for_children`];
    return ['nsenter', ...namespaces, 'env', '--chdir=/home'];
  }

  /** The path of the machine's `/home` outside of it. */
  get home(): string {
    return join(this.#root, 'home');
  }

  /** The output of its node. */
  get log(): string {
    const file = join(this.#root, 'var/log/kvorum.log');
    return existsSync(file) ? readFileSync(file, 'utf8') : '';
  }

  run(commands: string): Promise<string> {
    const [program, ...args] = this.login;
    return run(program, [...args, 'sh', '-ec', commands], { env: ENVIRONMENT });
  }
}
