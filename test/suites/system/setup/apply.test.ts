/**
 * Upgrades a cluster of 0.7.0 with `kvorum apply`, and makes that fail. Each test builds on the one before.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { VERSION } from '../../../../src/server/version.ts';
import { RELEASES } from '../../../support/release.ts';
import { canOperate, commandsUnder, HOSTS, Operator, PATIENTLY, STEP } from './operator.ts';

/** Stands before ssh. It logs the arguments, and kills its caller the first time that it sees a step. */
const KILLING_SSH = `#!/bin/sh
echo "$@" >>ssh-arguments
cat >ssh-input.$$
if mkdir "step-$(echo "$@" | cat - ssh-input.$$ | cksum)" 2>/dev/null; then kill -9 $PPID; fi
exec /usr/bin/ssh "$@" <ssh-input.$$
`;

/** Stands before mv on a machine. Every change of install.sh ends with a rename. */
const KILLING_MV = `#!/bin/sh
/usr/bin/mv "$@" || exit
if mkdir "/run/step-$(echo "$@" | cksum)" 2>/dev/null; then kill -9 $PPID; fi
`;

describe.runIf(canOperate())('kvorum apply', STEP, () => {
  const operator = new Operator();
  const [unpack = '', upgrade = '', finalize = '', ...further] = commandsUnder('upgrading', 'systemd');

  async function expectRelease(version: string): Promise<void> {
    const versions = (await operator.type('kvorum status --json')).match(/(?<="version": ")[^"]+/g);
    expect(versions).toEqual([version, version, version]);
    await operator.expectServing();
  }

  async function expectRejected(command: string, error: string | RegExp): Promise<void> {
    const before = await operator.invocations();
    await expect(operator.type(command)).rejects.toThrow(error);
    expect(await operator.invocations()).toBe(before);
    await operator.expectServing();
  }

  /** Repeats the command while it fails with `error`. Returns the number of failures. */
  async function repeat(command: string, error: RegExp): Promise<number> {
    for (let failures = 0; ; failures++) {
      const output = await operator.type(command).catch(String);
      if (!output.startsWith('Error')) return failures;
      expect(output).toMatch(error);
    }
  }

  test('reports the edits on a machine of 0.7.0', async () => {
    await operator.download(RELEASES.find(({ version }) => version === '0.7.0')!.commit);
    await operator.follow('setup', 'Install kvorum', 2);
    const steps = await operator.type(`kvorum init ${HOSTS.join(' ')}`);
    await operator.type('echo leader-priority 0 >>cluster/n3/kvorum.conf');
    await operator.type(steps.match(/(?<=^ +)(?:scp|ssh) .*/gm)!.join('\n'));
    await operator.startApplication();
    await operator.at(HOSTS[1]).run('echo max-clients 777 >>/etc/kvorum/kvorum.conf');

    await operator.download();
    await operator.type(`${unpack}; export PATH=$(echo $PWD/kvorum-${VERSION}-*/bin):$PATH`);
    await expectRejected(upgrade, /edited on the machine\s+- max-clients 777/);
    expect(operator.read('n3.conf')).toBe('leader-priority 0\n');
    await operator.type('echo max-clients 777 >cluster/operator/n2.conf');
  });

  test('rejects a truncated archive', async () => {
    await operator.type(`head -c 3000000 kvorum-${VERSION}-*.tar.gz >half.tar.gz`);
    await expectRejected('kvorum apply --release half.tar.gz', 'the archive is incomplete');
  });

  test('upgrades, although install.sh is killed after each of its changes', async () => {
    expect(further).toEqual([]);
    const machine = operator.at(HOSTS[0]);
    await machine.run(`cat >/usr/local/bin/mv <<'END'\n${KILLING_MV}END\nchmod +x /usr/local/bin/mv`);
    expect(await repeat(`kvorum apply --release ${VERSION}`, /Killed/)).toBeGreaterThan(5);
    await machine.run('rm /usr/local/bin/mv');
    await expectRelease(VERSION);
    for (const host of HOSTS)
      expect(await operator.at(host).run('/opt/kvorum/bin/kvorum --version')).toBe(`${VERSION}\n`);
  });

  test('goes back until the upgrade is finalized', async () => {
    await operator.follow('upgrading', 'Go back', 3);
    await expectRelease('0.7.0');
    expect(await operator.type(upgrade)).toContain('run kvorum apply --finalize');
    await operator.type(finalize);
    await operator.updateClients();
    await expectRelease(VERSION);
    await expectRejected('kvorum apply --release 0.7.0', 'is finalized');
  });

  test("rejects an invalid setting, and another cluster's folder", async () => {
    await expectRejected(
      'echo heartbeat fast >cluster/operator/n1.conf; kvorum apply',
      'n1.conf:1: heartbeat',
    );
    await expectRejected('echo data-dir /srv/new >cluster/operator/n1.conf; kvorum apply', 'has its data in');
    await operator.type(`rm cluster/operator/n1.conf; kvorum init --dir other ${HOSTS.join(' ')}`);
    await expectRejected('kvorum apply --dir other --new-cluster --overwrite', 'belongs to another cluster');
  });

  test('stops at a node that does not start, and goes back', async () => {
    operator.edit('kvorum.conf', (text) => `${text}host 10.0.0.99\n`);
    const failure = await operator.type('kvorum apply').catch(String);
    expect(failure).toMatch(/no such address.*To go back/s);
    expect(failure.match(/: installing/g)).toHaveLength(1);
    operator.edit('kvorum.conf', (text) => text.replace('host 10.0.0.99\n', ''));
    await operator.type('kvorum apply');
    await operator.expectVoters('n1', 'n2', 'n3');
    await operator.expectServing();
  });

  test('restarts no node while another is unreachable', async () => {
    await operator.type('kvorum cluster transfer n1');
    await operator.at('10.0.0.3').moveTo('10.0.0.33');
    await expectRejected('kvorum apply --restart', 'pass --skip n3');
    await expectRejected('kvorum apply --restart --skip n3 --timeout 3s', 'no majority (not ready: n3)');
    await operator.at('10.0.0.33').moveTo('10.0.0.3');
    await operator.expectVoters('n1', 'n2', 'n3');
  });

  test('finishes after it was killed at each step, and shows no secret', async () => {
    const secrets = [
      operator.read('password'),
      operator.read('cluster-secret'),
      'another-secret-$(id)',
      'sesame',
    ];
    await operator.type('cp -r cluster outdated');
    operator.edit('cluster-secret', () => secrets[2]!);
    operator.edit('kvorum.conf', (text) => `${text}user "o'$(id)" on >sesame\n`);
    await operator.type('mkdir shims; ln -s cluster "Ann\'s \\$(id) cluster"');
    writeFileSync(operator.pathOf('shims/ssh'), KILLING_SSH, { mode: 0o755 });
    expect(await repeat('PATH=shims:$PATH kvorum apply --dir Ann*', /code 137/)).toBeGreaterThan(12);
    await operator.expectVoters('n1', 'n2', 'n3');
    await operator.expectServing();
    expect(await operator.redis('ACL USERS')).toBe("default\no'$(id)");
    const shown = operator.transcript + readFileSync(operator.pathOf('ssh-arguments'), 'utf8');
    for (const secret of secrets) expect(shown).not.toContain(secret.trim());
  });

  test('rejects an outdated copy of the folder', async () => {
    await expectRejected('kvorum apply --dir outdated --prune', 'got its kvorum.conf from another copy');
    await operator.type('cp cluster/operator/kvorum.conf outdated/operator');
    await expectRejected('kvorum apply --dir outdated', 'got its cluster-secret from another copy');
  });

  test('has a script that also works alone, and keeps edits', async () => {
    const machine = operator.at(HOSTS[0]);
    await operator.type('rm kvorum-0.7.*.tar.gz; ssh 10.0.0.1 rm "kvorum-*.tar.gz"');
    await operator.type('echo max-clients 888 >cluster/operator/n1.conf');
    await operator.follow('systemd', 'Install one machine', 3);
    expect(await operator.redis('-h 10.0.0.1 -p 6380 CONFIG GET maxclients')).toBe('maxclients\n888');

    await machine.run(
      'echo max-clients 999 >>/etc/kvorum/kvorum.conf; rm /var/backups/kvorum/kvorum-backups',
    );
    expect(await machine.run('sh ~admin/n1/install.sh')).toContain('/etc/kvorum/kvorum.conf is kept');
    await expect
      .poll(() => operator.type('kvorum status'), PATIENTLY)
      .toMatch(/backups is missing.*max-clients/s);
    await expect(machine.run(': >~admin/n1/node.key; sh ~admin/n1/install.sh')).rejects.toThrow(
      'no private key',
    );
    await expectRejected('scp -r cluster/n1 10.0.0.2:; ssh 10.0.0.2 sudo sh n1/install.sh', 'another node');
    await operator.type('kvorum apply --overwrite');
    expect(await machine.run('cat /etc/kvorum/kvorum.conf')).not.toContain('999');
  });
});
