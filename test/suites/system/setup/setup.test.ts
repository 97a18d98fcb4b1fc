/** Follows docs/operations/setup.md with the real archive. Only ssh, scp, sudo and systemd are simulated. */
import { expect, test } from 'vitest';
import { hasTool } from '../../../support/tools.ts';
import { commandsOf, ROOT, sourcesOf, startShell } from '../../../support/examples.ts';
import { run } from '../../../support/processes.ts';
import { canSimulateMachines, ENVIRONMENT, Machine } from './machine.ts';

const HOSTS = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const;
const ADDED = '10.0.0.4';
const UNPRIVILEGED = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'];
const PATIENTLY = { timeout: 90_000, interval: 250 };

function commandsUnder(section: string): string[] {
  return sourcesOf('docs/operations/setup.md', section, 'sh').flatMap(commandsOf);
}

/** Returns an unprivileged operator with the archive, and four empty machines. */
async function startSite() {
  const own = await Machine.start('10.0.0.100');
  const machines = new Map<string, Machine>();
  for (const host of [...HOSTS, ADDED]) machines.set(host, await Machine.start(host, own));
  const at = (host: string): Machine => machines.get(host)!;
  await run('npm', ['run', 'archive', '--', '--out', own.home], { cwd: ROOT });
  await run('chown', ['-R', '65534', own.home]);
  const shell = startShell('/', ENVIRONMENT, [...own.login, ...UNPRIVILEGED]);

  const type = async (command: string): Promise<string> => {
    const [, host, remote] = /^ssh -t (\S+) sudo (.+)/s.exec(command) ?? [];
    if (host !== undefined) return at(host).run(remote!);
    const [, files, to] = /^scp -r (.+) (\S+):$/.exec(command) ?? [];
    if (to !== undefined) return run('sh', ['-c', `cp -r ${files} "$0"`, at(to).home], { cwd: own.home });
    const { code, out, err } = await shell(command);
    if (code !== 0) throw new Error(`${command} exited with code ${code}:\n${out}${err}`);
    return out.trim();
  };
  const eventually = (command: string) => expect.poll(() => type(command).catch(String), PATIENTLY);
  const follow = async (section: string): Promise<void> => {
    let printed = '';
    for (const command of commandsUnder(section)) {
      if (command.startsWith('kvorum init')) printed = await type(command);
      else if (command === 'kvorum doctor') await eventually(command).toContain('Summary: no problems');
      else expect(await type(command)).toContain(/# → (.+)/.exec(command)?.[1] ?? '');
      if (/^scp|install\.sh/.test(command)) expect(printed).toContain(`  ${command}\n`);
    }
  };
  return { at, type, eventually, follow };
}

function redisCli(host: string, command: string, port = 6380): string {
  return `redis-cli --tls --cacert cluster/operator/ca.crt -h ${host} -p ${port} ${command}`;
}

test('the page needs at most ten commands besides copying files', () => {
  const commands = commandsUnder('Start three nodes').filter((command) => !command.startsWith('scp '));
  expect(commands.flatMap((command) => command.split(/[;&|\n]+/)).length).toBeLessThanOrEqual(10);
});

test.runIf(['openssl', 'redis-cli', 'haproxy'].every(hasTool) && canSimulateMachines())(
  'the page sets up a secure cluster, which survives a leader kill and lost disks, and can be extended',
  { timeout: 400_000 },
  async () => {
    const { at, type, eventually, follow } = await startSite();
    const [first, second, third] = HOSTS;
    const serves = (host: string) => eventually(redisCli(host, 'GET greeting')).toBe('hello');
    const hasVoters = (count: number) =>
      eventually(`kvorum status | grep -cE ' (leader|follower) .* ok$'`).toBe(`${count}`);

    await follow('Start three nodes');
    await expect(type('node --version')).rejects.toThrow(/code 12[67]/);
    for (const host of HOSTS) {
      await serves(host);
      await expect(at(host).run('node --version')).rejects.toThrow(/code 12[67]/);
      expect(await at(host).run('stat -c %U /proc/$(cat /run/kvorum.pid)')).toBe('kvorum\n');
      expect(await at(host).run('find /etc/kvorum /var/lib/kvorum -perm /o=rw ! -type l')).toBe('');
    }
    expect(await type(`env -u REDISCLI_AUTH ${redisCli(first, 'GET greeting')}`)).toMatch(/^NOAUTH/);
    expect(await type(`redis-cli -h ${first} -p 6380 GET greeting`).catch(String)).not.toContain('hello');
    await type('haproxy -D -f cluster/operator/haproxy.cfg >/dev/null');

    // The leader is killed, and returns with an empty disk.
    const leader = await type(`kvorum status | grep ' leader ' | grep -oE '10(\\.[0-9]+){3}' | head -n 1`);
    await at(leader).run('systemctl kill kvorum');
    for (const host of HOSTS.filter((each) => each !== leader)) {
      await eventually(redisCli(host, 'SET after kill')).toBe('OK');
      await serves(host);
    }
    await eventually(redisCli('127.0.0.1', 'GET after', 6379)).toBe('kill');
    await at(leader).run('rm -r /var/lib/kvorum/*; systemctl start kvorum');
    await serves(leader);
    await hasVoters(3);

    // The backup location is emptied, which running the script again must not hide.
    await at(third).run('rm /var/backups/kvorum/kvorum-backups; sh n3/install.sh');
    await type(`scp -r cluster/n1 ${second}:`);
    await expect(at(second).run('sh n1/install.sh')).rejects.toThrow('belongs to another node');

    // Invalid files are reported, both in the folder and among those that the script keeps.
    await expect(at(third).run(': >n3/node.key; sh n3/install.sh')).rejects.toThrow('has no private key');
    await at(third).run('test -s /etc/kvorum/node.key');
    await expect(at(second).run('chmod g-r /etc/kvorum/password; sh n2/install.sh')).rejects.toThrow(
      'EACCES',
    );
    await at(second).run('chmod g+r /etc/kvorum/password');

    const pid = await at(first).run('cat /run/kvorum.pid');
    await follow('Renew certificates');
    await eventually(`openssl s_client -connect ${first}:6380`).toContain(
      await type('cat cluster/n1/node.crt'),
    );
    expect(await at(first).run('cat /run/kvorum.pid')).toBe(pid);

    await follow('Add a node');
    await serves(ADDED);
    await eventually('kvorum cluster alarms').toContain('kvorum-backups is missing');
    await at(third).run('touch /var/backups/kvorum/kvorum-backups');
    await hasVoters(4);

    // All disks are lost.
    await expect.poll(() => at(first).log, PATIENTLY).toContain('backup written');
    await at(first).run('systemctl stop kvorum');
    for (const host of [...HOSTS, ADDED])
      await at(host).run('systemctl kill kvorum; rm -r /var/lib/kvorum/*');
    for (const host of HOSTS) await at(host).run('systemctl start kvorum');
    for (const host of [second, third])
      await expect.poll(() => at(host).log, PATIENTLY).toContain('restore a backup');
    await expect.poll(() => at(first).run('ls /var/lib/kvorum'), PATIENTLY).toBe('claim\n');
    await follow('After a lost disk');
    for (const host of HOSTS) await serves(host);
  },
);
