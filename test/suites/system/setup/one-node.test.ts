/** `kvorum apply` from behind a jump host, with a cluster of one node. The second test creates it. */
import { describe, expect, test } from 'vitest';
import { sourcesOf } from '../../../support/examples.ts';
import { canOperate, HOSTS, Operator, PATIENTLY, STEP } from './operator.ts';

const [HOST, APPLICATION_HOST] = HOSTS;
/** The node, sshd and systemd write to the paths that it leaves out. */
const TREE = `find /etc /opt /usr/local /srv /root /tmp /var/backups /var/lib /run/kvorum* \\
  \\( -path '/var/lib/kvorum/*' -o -path '/var/backups/kvorum/*' -o -path /var/lib/systemd -o -path /var/lib/sudo \\) -prune \\
  -o -type d -printf '%p %m %u\\n' -o -printf '%p %m %u %s %l\\n' 2>/dev/null | sort`;
const FOLDER_TREE = "find cluster -printf '%p %m %s %T@\\n' | sort";

/** An empty bucket that rejects writes, and logs the methods. */
const BUCKET = `require('node:http').createServer((request, response) => {
  require('node:fs').appendFileSync('/run/methods', request.method + '\\n');
  response.writeHead(request.method === 'GET' ? 200 : 403).end('<ListBucketResult></ListBucketResult>');
}).listen(9000, '127.0.0.1', () => require('node:fs').writeFileSync('/run/methods', ''));`;

/** A plain client. Its arguments are a port or a Unix socket, and the password. */
const CLIENT = `const [, address, password] = process.argv;
const socket = require('node:net').connect(address);
socket.write(['AUTH ' + password, 'INCR visits', 'QUIT', ''].join('\\r\\n'));
socket.pipe(process.stdout);`;

describe.runIf(canOperate())('kvorum apply with one node', STEP, () => {
  const operator = new Operator('office', [HOST]);
  const onMachine = (commands: string): Promise<string> => operator.at(HOST).run(commands);

  async function expectNoChange(command: string, output: string | RegExp): Promise<void> {
    const trees = async () =>
      [await onMachine(TREE), await operator.type(FOLDER_TREE)].join('\n').split('\n');
    const before = await trees();
    expect(await operator.type(command).catch(String)).toMatch(output);
    expect(await trees()).toEqual(before);
  }

  test('leaves nothing on a new machine after a dry run', async () => {
    await operator.download();
    await operator.follow('setup', 'Install kvorum', 2);
    await operator.type(`kvorum init ${HOST}`);
    operator.edit('kvorum.conf', (text) => `${text}sentinel-port 26379\nbackup-log-every 1s\n`);
    await expectNoChange('kvorum apply --new-cluster --dry-run', 'a new installation');
  });

  test('verifies the client ports through ssh', async () => {
    expect(await operator.type('kvorum apply --new-cluster')).toMatch(
      /^Ready: n1\..*Only the machine of n1 has reached 10.0.0.1:6380.*10.0.0.1:26379/ms,
    );
  });

  test("writes the files with which the gateway runs on an application's machine", async () => {
    await operator.addMachine(APPLICATION_HOST);
    const machine = operator.at(APPLICATION_HOST);
    const files = 'kvorum-*.tar.gz* cluster/operator/{gateway.env,ca.crt,kvorum-gateway.service}';
    await operator.type(`scp ${files} ${APPLICATION_HOST}:`);
    await machine.run(`cd ~admin\n${sourcesOf('docs/guides/install.md', 'On a server', 'sh')[1]}`);
    const [install] = sourcesOf('docs/guides/gateway.md', 'Install it', 'sh');
    await operator.type(`ssh ${APPLICATION_HOST} sh -e <<'END'\n${install}\nEND`);

    const state = async (): Promise<string[]> =>
      (await machine.run('systemctl show kvorum-gateway -p ActiveState,Result,NRestarts,ExecMainStatus'))
        .trim()
        .split('\n')
        .sort();
    const cleanly = ['ExecMainStatus=0', 'NRestarts=0', 'Result=success'];
    const count = (address: string): Promise<string> =>
      machine.run(
        `runuser -u nobody -- /opt/kvorum/libexec/node -e "${CLIENT}" ${address} ${operator.read('password').trim()}`,
      );
    expect(await state()).toEqual(['ActiveState=active', ...cleanly]);
    expect(await count('6379')).toBe('+OK\r\n:1\r\n+OK\r\n');

    await machine.run('systemctl stop kvorum-gateway');
    expect(await state()).toEqual(['ActiveState=inactive', ...cleanly]);
    const log = await machine.run('journalctl --sync; journalctl -u kvorum-gateway -o cat');
    expect(log).toContain('"msg":"stopped"');
    // systemd also ends the relay of notifications, if that is still sending one.
    expect(log).not.toMatch(/"level":[4-6]0|Killing process \d+ \((?!sh\)|systemd-notify\))|left-over/);

    const socket = '/run/kvorum-gateway/redis.sock';
    await machine.run(`sed -i 's|^GATEWAY_OPTIONS=|&--socket ${socket}|' /etc/kvorum-gateway/gateway.env`);
    await machine.reboot();
    await expect.poll(state, PATIENTLY).toEqual(['ActiveState=active', ...cleanly]);
    expect(await count(socket)).toBe('+OK\r\n:2\r\n+OK\r\n');
    await operator.destroyMachine(APPLICATION_HOST);
  });

  test('leaves no release after a dry run, also after one that fails', async () => {
    await operator.type(`mkdir next; cp -r kvorum-*/ next/kvorum; touch next/kvorum/new-file
      tar -I 'gzip -1' -cf next.tgz -C next kvorum`);
    await expectNoChange('kvorum apply --dry-run --release next.tgz', 'restart');
    await operator.type('echo data-dir /srv/new >cluster/operator/n1.conf');
    await expectNoChange('kvorum apply --dry-run --release next.tgz', 'has its data in');
  });

  test('tells the npm package from a release archive', async () => {
    await operator.type(`rm -f cluster/operator/n1.conf
      mkdir package; echo {} >package/package.json; tar -czf package.tgz package`);
    await expect(operator.type('kvorum apply --release package.tgz')).rejects.toThrow('npm pack');
  });

  test('rejects an address at which the node would not be reached', async () => {
    await onMachine('ip address add 10.0.1.1/24 dev eth0');
    const apply = (host: string) =>
      operator.type(`echo bind ${host} >cluster/operator/n1.conf; kvorum apply --dry-run`);
    await expect(apply('10.0.0.99')).rejects.toThrow(/n1.conf:1: bind: .* has no address 10.0.0.99/);
    await expect(apply('10.0.1.1')).rejects.toThrow('would not listen at 10.0.0.1');
    await expect(apply('machine1')).rejects.toThrow('would not listen at 10.0.0.1');
  });

  test('changes nothing for an edit that would delete backups or lock out the clients', async () => {
    const apply = (lines: string, file = 'n1.conf') =>
      operator.type(`rm -rf risky; cp -r cluster risky; : >risky/operator/n1.conf
        echo '${lines}' >risky/operator/${file}; kvorum apply --dir risky --allow-downtime --prune`);
    await expect(apply('backup-keep 1')).rejects.toThrow(/--allow-backup-loss.*No node was changed/s);
    await expect(apply('user default >new', 'users.acl')).rejects.toThrow('would turn the user off');
    await expect(apply('user default off', 'users.acl')).rejects.toThrow(
      /can log in afterwards: nobody.*--allow-lockout.*No node was changed/s,
    );
  });

  test('does not print Ready if nothing responds at the announced address', async () => {
    const output = await operator
      .type('echo announce 10.0.0.1:6381 >cluster/operator/n1.conf; kvorum apply --allow-downtime')
      .catch(String);
    expect(output).toMatch(/code 2.*could not verify.*n1 at 10.0.0.1:6381/s);
    expect(output).not.toContain('Ready');
  });

  test('tries a bucket as the user of the node, and only reads it in a dry run', async () => {
    await onMachine(`cat >/run/bucket.js <<'END'\n${BUCKET}\nEND
      systemd-run /opt/kvorum/libexec/node /run/bucket.js
      printf '%s\\n' '[default]' aws_access_key_id=a aws_secret_access_key=b | tee /srv/keys >/home/keys
      chmod 600 /srv/keys; chmod 644 /home/keys`);
    await expect.poll(() => onMachine('cat /run/methods'), PATIENTLY).toBe('');
    await operator.type('cp -r cluster bucket; echo backup-to s3://bucket >bucket/operator/n1.conf');
    const apply = (keys: string, flags = '') =>
      operator.type(`printf '%s\\n' AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_EC2_METADATA_DISABLED=true AWS_SHARED_CREDENTIALS_FILE=${keys} >bucket/operator/kvorum.env
        kvorum apply --dir bucket ${flags}`);
    await expect(apply('/srv/keys')).rejects.toThrow(/EACCES.*No node was changed/s);
    await expect(apply('/srv/keys', '--dry-run')).rejects.toThrow('EACCES');
    await expect(apply('/home/keys')).rejects.toThrow("the service can't read /home/keys");
    await onMachine('chown kvorum /srv/keys; : >/run/methods');
    await apply('/srv/keys', '--dry-run');
    expect(await onMachine('sort -u /run/methods')).toBe('GET\n');
    await expect(apply('/srv/keys')).rejects.toThrow('s3://bucket does not work');
    expect(await onMachine('sort -u /run/methods')).toContain('PUT');
  });

  test('restores the node on a machine that has only its encrypted backups', async () => {
    const redis = (command: string) =>
      operator.typeOnSite(
        `. cluster/operator/env; redis-cli --tls --cacert cluster/operator/ca.crt -h ${HOST} -p 6380 ${command}`,
      );
    // The node still announces the address at which nothing responds.
    await expect(
      operator.type('kvorum init --new-backup-key; kvorum apply --allow-downtime'),
    ).rejects.toThrow('Applied to n1');
    await redis('SET order paid');
    const now = Date.now();
    const end = async () =>
      JSON.parse(await onMachine('kvorum backup list --json')).archives[0].completeUntil;
    await expect.poll(end, PATIENTLY).toBeGreaterThan(now);
    await onMachine('systemctl stop kvorum; rm -r /etc/kvorum /var/lib/kvorum');
    await operator.type('rm cluster/operator/n1.conf; mv cluster/operator/backup.key .');
    await expect(operator.type('kvorum apply --restore')).rejects.toThrow('backup.key is missing');
    expect(await operator.type('mv backup.key cluster/operator; kvorum apply --restore')).toContain('Ready');
    expect(await redis('GET order')).toBe('paid');
    expect(await operator.type('kvorum apply')).not.toContain('installing');
  });
});
