/** The files that `kvorum init` writes, and the input that it rejects. */
import { X509Certificate } from 'node:crypto';
import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { readSource } from '../../../../src/cli/apply/source.ts';
import { hasTool } from '../../../support/tools.ts';
import { kvorum, run, startKvorum } from '../../../support/processes.ts';
import { emptyCluster, folder } from '../../../support/resources.ts';

function filesIn(dir: string): Record<string, string> {
  const names = readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort();
  const files = names.filter((name) => statSync(join(dir, name)).isFile());
  return Object.fromEntries(files.map((name) => [name, readFileSync(join(dir, name), 'utf8')]));
}

function newDirectory() {
  const dir = join(folder(), "Ann's cluster");
  const init = (line: string) => kvorum('init', '--dir', dir, ...line.split(' '));
  const changedBy = async (line: string): Promise<string[]> => {
    const before = filesIn(dir);
    await init(line);
    const after = filesIn(dir);
    return Object.keys(before).filter((name) => before[name] !== after[name]);
  };
  return { dir, init, changedBy };
}

describe.runIf(hasTool('openssl'))('kvorum init', () => {
  test('writes private and valid files for host names, IPv4 and IPv6', async () => {
    const { dir, init } = newDirectory();
    await init('LocalHost 127.0.0.2 [::1] --port 7000');
    for (const name of ['', ...Object.keys(filesIn(dir))])
      expect(statSync(join(dir, name)).mode & 0o077, name).toBe(
        /\.(?:crt|cfg)$|gateway\./.test(name) ? 0o044 : 0,
      );
    for (const node of ['n1', 'n2', 'n3']) {
      const file = join(dir, node, 'kvorum.conf');
      writeFileSync(file, readFileSync(file, 'utf8').replace('/etc/kvorum/', ''));
      const checked = await startKvorum(['serve', file, '--check'], { cwd: join(dir, node) }).ended;
      expect(checked).toMatchObject({ code: 0, err: '' });
      await run('openssl', ['verify', '-x509_strict', '-CAfile', 'ca.crt', 'node.crt'], {
        cwd: join(dir, node),
      });
    }
    expect(filesIn(dir)['operator/haproxy.cfg']).toMatch(/^ +default-server init-addr libc/m);
    if (hasTool('haproxy')) await run('haproxy', ['-c', '-f', join(dir, 'operator/haproxy.cfg')]);
    expect(await run('sh', ['-c', '. operator/env; echo "$KVORUM_URL $REDISCLI_AUTH"'], { cwd: dir })).toBe(
      `https://localhost:8000,https://127.0.0.2:8000,https://[::1]:8000 ${filesIn(dir)['operator/password']}`,
    );
  });

  test('does not renew certificates whose CA is about to expire', async () => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    const [cert, key] = [join(dir, 'operator/ca.crt'), join(dir, 'operator/ca.key')];
    await run('openssl', ['req', '-x509', '-key', key, '-subj', '/CN=old', '-days', '5', '-out', cert]);
    await expect(init('--renew')).rejects.toThrow(/ca.crt is valid only until/);
  });

  test.each([
    ['n1/node.key', '', 'is empty; delete it'],
    ['n1/node.key', '-----BEGIN', 'is corrupt; delete it'],
    ['operator/ca.crt', '-----BEGIN', 'is corrupt; restore it'],
  ])('names the file %s if it holds only %j', async (name, content, message) => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    writeFileSync(join(dir, name), content);
    await expect(init('--renew')).rejects.toThrow(`${name} ${message}`);
  });

  test('writes settings that can be checked before they are installed', async () => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    const file = join(dir, 'n1/kvorum.conf');
    appendFileSync(file, 'memory 256mb\nmaxmemory 4gb\nuser default on >another ~* +@all\n');
    expect(await kvorum('serve', file, '--check')).toMatch(
      /maxmemory is more than.*passwords of default.*is valid/s,
    );
  });

  test.each([
    ['/mnt/backups/', ['ProtectSystem=full'], 'yes'],
    ['s3://bucket/shop', ['ProtectSystem=strict'], 'no'],
  ])('adapts the unit and the settings to backups in %s', async (location, writable, marker) => {
    const { dir, init } = newDirectory();
    await init(`127.0.0.1 --backup-to ${location}`);
    expect(filesIn(dir)['n1/kvorum.service']!.match(/^(?:ReadWritePaths|ProtectSystem).*/gm)).toEqual(
      writable,
    );
    expect(filesIn(dir)['n1/kvorum.conf']).toContain(`require-backup-marker ${marker}`);
  });

  test('keeps secrets, keys and edited settings when it adds a node or renews certificates', async () => {
    const { dir, init, changedBy } = newDirectory();
    await init('127.0.0.1');
    await expect(init('127.0.0.2')).rejects.toThrow('is not empty; use --add or --renew');
    appendFileSync(join(dir, 'operator/kvorum.conf'), 'heartbeat 300\n');
    expect(await changedBy('--add 127.0.0.2')).toEqual([
      'checksums',
      'n1/kvorum.conf',
      'n1/node.conf',
      'operator/cluster.json',
      'operator/env',
      'operator/gateway.env',
      'operator/haproxy.cfg',
    ]);
    expect(filesIn(dir)['n2/kvorum.conf']).toContain('heartbeat 300');

    await init('--renew --tls-name kv.test');
    expect(await changedBy('--renew')).toEqual(['n1/node.crt', 'n2/node.crt']);
    expect(new X509Certificate(filesIn(dir)['n2/node.crt']!).checkHost('kv.test')).toBe('kv.test');

    rmSync(join(dir, 'operator/ca.key'));
    await expect(init('--renew')).rejects.toThrow('ca.key is missing');
  });

  test('copies a new secret to all nodes, but keeps and reports a file that was edited', async () => {
    const { dir, init, changedBy } = newDirectory();
    await init('127.0.0.1 127.0.0.2');
    writeFileSync(join(dir, 'operator/cluster-secret'), 'a-secret-from-a-rotation\n');
    appendFileSync(join(dir, 'n2/kvorum.conf'), 'heartbeat 300\n');
    appendFileSync(join(dir, 'operator/haproxy.cfg'), '# mine\n');
    expect(await changedBy('--json')).toEqual(['checksums', 'n1/cluster-secret', 'n2/cluster-secret']);
    expect(await init('--json')).toMatch(/n2.kvorum.conf was edited.*haproxy.cfg.new/s);
  });

  test.each([
    ['utf8', '\ufeff', '\n'],
    ['utf8', '', '\r\n'],
    ['utf8', '', ' \t\n'],
    ['utf16le', '\ufeff', ' \r\n'],
  ] as const)(
    'gives the same result for files in %s that begin with %j, and whose lines end with %j',
    async (encoding, start, end) => {
      const { dir, init } = newDirectory();
      await init('127.0.0.1');
      const optional = {
        'kvorum.env': 'A=b',
        'users.acl': 'user shop on >a',
        'n1.conf': 'heartbeat 300',
        revision: '7',
      };
      for (const [name, line] of Object.entries(optional))
        writeFileSync(join(dir, 'operator', name), `${line}\n`);
      const result = async () => {
        const { folder: files, ...source } = await readSource({ dir, timeout: '' });
        const password = await run('sh', ['-c', '. operator/env; printenv REDISCLI_AUTH'], { cwd: dir });
        return [source, password, files.edited];
      };
      const clean = await result();
      for (const [name, text] of Object.entries(filesIn(dir)))
        writeFileSync(join(dir, name), start + text.replaceAll('\n', end), encoding);
      expect(await result()).toEqual(clean);
    },
  );

  test('issues certificates from the CA that matches the key', async () => {
    const [{ dir, init }, other] = [newDirectory(), newDirectory()];
    await Promise.all([init('127.0.0.1'), other.init('127.0.0.1')]);
    const { 'operator/ca.crt': cert = '', 'operator/ca.key': key = '' } = filesIn(other.dir);
    appendFileSync(join(dir, 'operator/ca.crt'), cert);
    writeFileSync(join(dir, 'operator/ca.key'), key);
    await init('--renew');
    expect(new X509Certificate(filesIn(dir)['n1/node.crt']!).issuer).toBe(new X509Certificate(cert).subject);
  });

  test('writes an env that follows its folder', async () => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    const moved = `${dir} (née)`;
    renameSync(dir, moved);
    const script = '. "$1/operator/env"; printenv KVORUM_TLS_CA';
    expect(await run('bash', ['--norc', '-c', script, 'bash', moved])).toBe(`${moved}/operator/ca.crt\n`);
  });

  test.each([
    ['operator/n1.conf', 'heartbeat fast', 'n1.conf:1: heartbeat'],
    ['operator/n1.conf', 'maxmemory 1gb', 'applies to the whole cluster'],
    ['operator/n7.conf', 'heartbeat 300', 'n7.conf would be ignored'],
    ['operator/kvorum.conf', 'port 7000', 'are in cluster.json'],
    ['operator/kvorum.conf', 'requirepass sesame', 'use the line "password-file password"'],
    ['operator/kvorum.conf', 'user shop on sesame', 'rule 2 of the user'],
    ['operator/kvorum.conf', 'require-bootstrap-marker no', 'keep the lines'],
    ['operator/kvorum.conf', 'backup-to /tmp/backups', 'is in /tmp'],
    ['operator/kvorum.env', 'KVORUM_PASSWORD=sesame', 'sets KVORUM_PASSWORD'],
    ['operator/kvorum.env', 'export AWS_SECRET_ACCESS_KEY=sesame', "kvorum.env:1: systemd can't read"],
    [
      'operator/kvorum.env',
      'AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=sesame',
      "kvorum.env:1: systemd can't read",
    ],
    [
      'operator/kvorum.env',
      'AWS_SECRET_ACCESS_KEY=sesame # old',
      'kvorum.env:1: systemd would read the comment',
    ],
    [
      'operator/kvorum.env',
      'AWS_SECRET_ACCESS_KEY="sesame"#old',
      'kvorum.env:1: systemd would read the comment',
    ],
    ['operator/kvorum.env', '# A=b # c\nA="sesame #1"\nB=#a#b', "ssh can't be started"],
    ['operator/users.acl', 'heartbeat 300', 'must begin with "user"'],
    ['operator/kvorum.conf', 'user shop on >sesame', 'Git does not ignore that file'],
    ['operator/n1.env', 'A=b', 'n1.env is ignored'],
    ['operator/n1.conf.txt', 'heartbeat 300', 'n1.conf.txt is ignored'],
    ['kvorum.conf', 'heartbeat 300', 'kvorum.conf is ignored'],
    ['n1/kvorum.conf', 'heartbeat 300', '--overwrite discards them'],
    ['operator/kvorum.conf', 'heartbeat 300', "ssh can't be started"],
  ])('lets apply check %s with "%s" before it needs ssh', async (name, line, message) => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    appendFileSync(join(dir, name), `${line}\n`);
    const { code, err } = await startKvorum(['apply', '--dir', dir], { env: { PATH: dir } }).ended;
    expect([code, err]).toEqual([1, expect.stringContaining(message)]);
    expect(err).not.toContain('sesame');
  });

  test.each([
    [
      '10.0.0.1 10.0.0.2',
      'kvorum',
      'bind 127.0.0.1 -::1',
      /kvorum.conf:\d+: bind: .* n1 would not listen at 10.0.0.1/,
    ],
    ['10.0.0.1', 'n1', 'host LocalHost', /n1 would not listen/],
    ['127.0.0.2', 'n1', 'host 127.0.0.1', /n1 would not listen/],
    ['a.test', 'n1', 'host 0:0::1', /n1 would not listen/],
    ['10.0.0.1 10.0.0.2', 'kvorum', 'bind 10.0.0.1', /n2 would not listen/],
    ['10.0.0.1 10.0.0.2', 'kvorum', 'bind 192.168.0.1', /n1 would not listen/],
    ['a.test b.test', 'n2', 'host a.test', /n2 would not listen/],
    ['fd00::1', 'kvorum', 'bind * -::*', /use "host ::"/],
    [
      '10.0.0.1 10.0.0.2',
      'kvorum',
      'announce 10.0.0.1:6380\nsentinel-port 26379',
      /n2 would announce .* address of n1/,
    ],
    [
      '10.0.0.1 10.0.0.2',
      'kvorum',
      'announce kv.test:6380\nsentinel-port 26379',
      /n1 would announce .* address of n2/,
    ],
    ['10.0.0.1 10.0.0.2', 'kvorum', 'announce kv.test:6380', /^accepted$/],
    [
      '10.0.0.1 10.0.0.2',
      'kvorum',
      'announce kv.test:6380\ncluster-enabled yes\nproxy yes\ntls-allow-plain yes',
      /^accepted$/,
    ],
    ['fd00::1 fd00::2', 'n2', 'announce [FD00:0::1]:6380\ncluster-enabled yes', /address of n1/],
    ['10.0.0.1', 'n1', 'announce localhost:6380\ncluster-enabled yes', /each client's own machine/],
    ['10.0.0.1', 'n1', 'announce 0.0.0.0:6380\ncluster-enabled yes', /each client's own machine/],
    ['10.0.0.1', 'n1', 'announce kv.test:6380\nsentinel-port 26379', /--tls-name kv.test/],
    ['10.0.0.1 --tls-name kv.test', 'n1', 'announce kv.test:6380\nsentinel-port 26379', /^accepted$/],
    ['10.0.0.1 10.0.0.2', 'kvorum', 'host 0.0.0.0', /^accepted$/],
    ['10.0.0.1 fd00::2', 'kvorum', 'host ::', /^accepted$/],
    ['10.0.0.1 10.0.0.2', 'kvorum', 'host private-interface', /^accepted$/],
    ['10.0.0.1 10.0.0.2', 'n1', 'bind 127.0.0.1 192.168.0.1\nannounce 10.0.0.1:16380', /^accepted$/],
    ['fd00::1', 'n1', 'host FD00:0::1', /^accepted$/],
    ['localhost', 'kvorum', 'bind 127.0.0.1', /^accepted$/],
  ])(
    'lets apply compare the addresses %s with a %s.conf that has %j',
    async (addresses, file, lines, result) => {
      const { dir, init } = newDirectory();
      await init(addresses);
      appendFileSync(join(dir, `operator/${file}.conf`), `${lines}\n`);
      expect(await readSource({ dir, timeout: '' }).then(() => 'accepted', String)).toMatch(result);
    },
  );

  test.each([
    ['a new address and a new node', '"127.0.0.1"', '"127.0.0.11" }, { "name": "n2", "host": "127.0.0.2"'],
    ['a folder of release 0.7.0', '{', '{ "backupTo": "/srv/backups",'],
  ])('lets a dry run validate %s without a change of the folder', async (_, before, after) => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    const path = join(dir, 'operator/cluster.json');
    writeFileSync(path, readFileSync(path, 'utf8').replace(before, after));
    if (after.includes('backupTo')) rmSync(join(dir, 'operator/kvorum.conf'));
    appendFileSync(join(dir, 'n1/install.sh'), '# mine\n');
    const files = filesIn(dir);
    const { declared } = await readSource({ dir, timeout: '', dryRun: true, overwrite: true });
    expect(filesIn(dir)).toEqual(files);
    expect(declared).toEqual((await readSource({ dir, timeout: '', overwrite: true })).declared);
  });

  test.each([
    ['init', true],
    ['init --add 127.0.0.1', true],
    ['apply --timeout soon', true],
    ['apply --dry-run', false],
  ])('reports secrets that others can read after %s, and makes them private: %s', async (line, restricts) => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    writeFileSync(join(dir, 'operator/users.acl'), 'user shop on >sesame\n');
    const names = ['operator', 'operator/users.acl', 'n1', 'n1/kvorum.conf'];
    for (const name of names) chmodSync(join(dir, name), 0o755);
    const { err } = await startKvorum([...line.split(' '), '--dir', dir], { env: { PATH: dir } }).ended;
    expect(err).toMatch(
      restricts ? /other users could read secrets/ : /other users can read secrets; run chmod/,
    );
    for (const name of names)
      expect(statSync(join(dir, name)).mode & 0o777, name).toBe(restricts ? 0o700 : 0o755);
    expect(statSync(join(dir, 'operator/ca.crt')).mode & 0o777).toBe(0o644);
  });

  test.each([
    ['', '.'],
    ['operator', '..'],
  ])('tells apply where the folder is, when it runs in its part %j', async (part, path) => {
    const { dir, init } = newDirectory();
    await init('127.0.0.1');
    const { err } = await startKvorum(['apply'], { cwd: join(dir, part) }).ended;
    expect(err).toContain(`pass --dir ${path}\n`);
  });

  test.each([
    ['--json', 'specify the address of each machine'],
    ['127.0.0.1:6380', 'without a port'],
    ['127.0.1', 'not the address of one machine'],
    ['0.0.0.0', 'not the address of one machine'],
    ['a,b', 'not the address of one machine'],
    ['a A', 'already the address of n1'],
    ['a --port 80', '--port: "80"'],
    ['a --backup-to backups', 'not an absolute path'],
    ['a --backup-to /mnt/50%', 'special characters'],
    ['a --backup-to /home/ann', 'is in /home'],
    ['--add a', 'cluster.json is missing'],
    ['renew', 'did you mean kvorum init --renew'],
    ['--renew a', 'leave out the addresses'],
  ])('rejects %s, and writes nothing', async (line, message) => {
    const { dir, init } = newDirectory();
    await expect(init(line)).rejects.toThrow(message);
    expect(readdirSync(join(dir, '..'))).toEqual([]);
  });

  test('says that it needs openssl, and writes nothing without it', async () => {
    const cwd = folder();
    const { code, err } = await startKvorum(['init', '127.0.0.1'], { cwd, env: { PATH: cwd } }).ended;
    expect([code, err]).toEqual([1, expect.stringContaining('install the package openssl')]);
    expect(readdirSync(cwd)).toEqual([]);
  });
});

test('a single node uses its bootstrap marker once, and does not start after losing its disk', async () => {
  const cluster = emptyCluster(['--require-bootstrap-marker']);
  const node = await cluster.add('n1');
  mkdirSync(node.directory, { recursive: true });
  writeFileSync(join(node.directory, 'new-cluster'), '');
  await cluster.launch(node);
  await cluster.leader();
  expect(readdirSync(node.directory)).not.toContain('new-cluster');
  await cluster.kill(node);
  await cluster.launch(node);
  await cluster.kill(node);

  rmSync(node.directory, { recursive: true });
  cluster.spawn(node);
  expect(await cluster.ended(node)).toBe(1);
  await expect.poll(() => readFileSync(node.logFile, 'utf8')).toContain('may not bootstrap a cluster');
});
