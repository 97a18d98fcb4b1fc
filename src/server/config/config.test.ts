import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';

import { availableMemory } from '../../memory/process-memory.ts';
import { type Config, SETTINGS, variableOf } from './config.ts';
import { httpUrlOf } from '../addresses.ts';
import { ConfigError } from './values.ts';
import { warningsOf, wrongUrlWarning } from './checks.ts';
import { readConfig, unknownVariables } from './read.ts';
import { temporaryDirectory } from '../../../test/support/temporary.ts';

type Flags = Partial<Record<keyof Config, string | true>>;

const rejection = (flags: Flags, environment: Record<string, string> = {}): string => {
  try {
    readConfig(flags, environment);
  } catch (error) {
    if (error instanceof ConfigError) return error.message;
    throw error;
  }
  throw new Error('expected a ConfigError');
};

const STRONG = { password: 'p'.repeat(16), clusterSecret: 's'.repeat(16) };

function secretFile(content: string | Buffer): string {
  const file = join(temporaryDirectory(), 'secret');
  writeFileSync(file, content);
  return file;
}

const THREE = 'n1=http://127.0.0.1:7001,n2=http://127.0.0.1:7002,n3=http://127.0.0.1:7003';

describe('precedence of flags, variables and defaults', () => {
  test('the defaults give a durable single-node cluster on loopback', () => {
    expect(readConfig({}, {})).toEqual({
      id: 'n1',
      port: 6380,
      temporary: false,
      httpPort: 7380,
      host: '127.0.0.1',
      dataDir: './data',
      peers: null,
      join: null,
      learner: false,
      replace: null,
      removeLearnersAfterMs: 86_400_000,
      removeVotersAfterMs: Infinity,
      httpUrl: null,
      announce: null,
      fsync: 'always',
      fsyncIntervalMs: 1000,
      snapshotEntries: 100_000,
      snapshotBytes: 64 * 2 ** 20,
      backupTo: null,
      backupEncryptTo: null,
      backupEveryMs: 3_600_000,
      backupKeep: 24,
      backupLogEveryMs: 10_000,
      requireBackupMarker: false,
      requireBootstrapMarker: false,
      compareEveryMs: 600_000,
      heartbeatMs: 100,
      leaderPriority: 0,
      memory: null,
      clusterSecret: null,
      password: null,
      resetDefault: false,
      insecure: false,
      development: false,
      tlsCert: null,
      tlsKey: null,
      tlsCa: null,
      tlsPort: null,
      tlsAllowPlain: false,
      tlsCertUsers: false,
      maxClients: 10_000,
      maxRequestBytes: 32 * 2 ** 20,
      databases: 16,
      followerReads: false,
      relaxedOrder: false,
      clusterEnabled: true,
      standalone: false,
      sentinelPort: null,
      sentinelName: 'mymaster',
      sentinelOpen: false,
      sentinelPassword: null,
      proxy: false,
      unknownOutcome: 'error',
      logLevel: 'info',
      logFormat: 'auto',
    });
  });

  test('a flag overrides its variable, and a variable overrides the default', () => {
    const environment = { KVORUM_PORT: '7000', KVORUM_DATA_DIR: '/var/lib/kvorum' };
    const config = readConfig({ port: '6999' }, environment);
    expect(config.port).toBe(6999);
    expect(config.dataDir).toBe('/var/lib/kvorum');
  });

  test('--cluster-enabled no implies --standalone, and needs a node that forwards requests', () => {
    const flags = { clusterEnabled: 'no' };
    expect(readConfig(flags, {})).toEqual({ ...readConfig({ standalone: true }, {}), clusterEnabled: false });
    expect(() => readConfig(flags, { KVORUM_PROXY: 'no' })).toThrow('do not follow redirects');
  });

  test('--standalone and --sentinel-port change defaults, and explicit settings override them', () => {
    const plain = { proxy: true, unknownOutcome: 'disconnect' };
    expect(readConfig({ standalone: true }, {})).toMatchObject(plain);
    expect(readConfig({}, { KVORUM_STANDALONE: 'true' })).toMatchObject(plain);
    expect(readConfig({ standalone: true }, { KVORUM_PROXY: 'false' })).toMatchObject({
      ...plain,
      proxy: false,
    });
    expect(readConfig({ standalone: true, unknownOutcome: 'error' }, {}).unknownOutcome).toBe('error');
    expect(readConfig({ sentinelPort: '0' }, {})).toMatchObject({ ...plain, proxy: false });
  });

  test('rejects a Sentinel port that the node uses otherwise, and a name that clients cannot parse', () => {
    expect(rejection({ sentinelPort: '7380' })).toContain('--sentinel-port: 7380 is also --http-port');
    expect(rejection({ sentinelName: 'my master' })).toContain('is not a master name');
  });

  test('every setting has a variable of its own, named after the flag', () => {
    const variables = Object.values(SETTINGS).map(variableOf);
    expect(new Set(variables).size).toBe(variables.length);
    expect(variableOf(SETTINGS.httpPort)).toBe('KVORUM_HTTP_PORT');
  });

  test('an empty value is an error for every setting, in a flag and in a variable', () => {
    for (const [name, setting] of Object.entries(SETTINGS)) {
      const variable = variableOf(setting);
      expect(rejection({ [name]: '' })).toContain(`--${setting.flag}: `);
      for (const empty of 'secret' in setting ? [variable, `${variable}_FILE`] : [variable])
        expect(rejection({}, { [empty]: '' })).toBe(`${empty} is empty; give it a value, or unset it`);
    }
  });

  test("an empty variable does no harm beside a flag, or beside the secret's other variable", () => {
    expect(readConfig({ port: '1' }, { KVORUM_PORT: '' }).port).toBe(1);
    expect(readConfig({}, { KVORUM_PASSWORD: 'sesame', KVORUM_PASSWORD_FILE: '' }).password).toBe('sesame');
    const environment = { KVORUM_PASSWORD: '', KVORUM_PASSWORD_FILE: secretFile('sesame') };
    expect(readConfig({}, environment).password).toBe('sesame');
  });

  test('a boolean setting is a bare flag, or a variable set to true, 1, false or 0', () => {
    expect(readConfig({ insecure: true }, {}).insecure).toBe(true);
    expect(readConfig({}, { KVORUM_INSECURE: '1' }).insecure).toBe(true);
    expect(readConfig({}, { KVORUM_INSECURE: 'false' }).insecure).toBe(false);
    expect(rejection({}, { KVORUM_INSECURE: 'maybe' })).toContain(
      'KVORUM_INSECURE: "maybe" is neither true nor false',
    );
  });

  test('ignores port variables that Kubernetes sets for a Service named kvorum', () => {
    const services = { KVORUM_PORT: 'tcp://10.96.0.10:6380', KVORUM_HTTP_PORT: 'tcp://[fd00::a]:7380' };
    expect(readConfig({}, services)).toMatchObject({ port: 6380, httpPort: 7380 });
    expect(rejection({}, { KVORUM_PORT: 'http://10.96.0.10:6380' })).toContain('KVORUM_PORT: ');
  });

  test('reads a secret from a file and strips the trailing newline', () => {
    const file = secretFile('open-sesame\n');
    expect(readConfig({}, { KVORUM_PASSWORD_FILE: file }).password).toBe('open-sesame');
    expect(rejection({}, { KVORUM_PASSWORD_FILE: file, KVORUM_PASSWORD: 'other' })).toContain('both set');
    expect(rejection({}, { KVORUM_PASSWORD_FILE: `${file}-missing` })).toContain("can't be read");
  });

  test('a cluster has one secret, or two while it is being changed', () => {
    const file = secretFile('old\r\nnew\n');
    expect(readConfig({}, { KVORUM_CLUSTER_SECRET_FILE: file }).clusterSecret).toBe('old new');
    const both = readConfig({ ...STRONG, clusterSecret: 'the-previous-secret the-following-secret' }, {});
    expect(both.clusterSecret).toBe('the-previous-secret the-following-secret');
    expect(warningsOf(both)).toEqual([expect.stringContaining('when every node has the new one')]);
    const refused = rejection({ clusterSecret: 'correct horse battery' });
    expect(refused).toBe(
      '--cluster-secret: the value has 3 words; a secret has no spaces, and there can be two at a time',
    );
    expect(rejection({ clusterSecret: 'old ' })).toContain('begins or ends with a space');
  });
});

describe('validation of single values', () => {
  test.each<[Flags, string]>([
    [{ port: '65536' }, '--port: "65536" is not a whole number from 0 to 65535'],
    [{ port: '6380x' }, '--port: "6380x" is not a whole number'],
    [{ port: '-1' }, '--port: "-1" is not a whole number'],
    [{ httpPort: '' }, '--http-port: "" is not a whole number'],
    [{ id: 'a/b' }, '--id: "a/b" is not a node id; use 1 to 64 of A-Z a-z 0-9 _ . -'],
    [{ id: 'x'.repeat(65) }, 'is not a node id'],
    [{ host: 'http://x' }, '--host: "http://x" is not an address'],
    [{ host: 'a b' }, '--host: "a b" is not an address'],
    [{ dataDir: '' }, '--data-dir: "" is empty'],
    [{ fsync: 'sometimes' }, '--fsync: "sometimes" is not known; use one of always, interval, never'],
    [{ fsyncIntervalMs: '0' }, '--fsync-interval: "0" is not a duration from 1 to 60000 ms'],
    [{ heartbeatMs: '2s' }, '--heartbeat: "2s" is not a duration from 10 to 1000 ms'],
    [{ heartbeatMs: '0,5s' }, '--heartbeat: "0,5s" is not a duration from 10 to 1000 ms'],
    [{ snapshotEntries: '0' }, '--snapshot-entries: "0" is not a whole number'],
    [{ snapshotBytes: '12' }, '--snapshot-bytes: "12" is not a usable size; use 1kb to 1024gb'],
    [{ maxRequestBytes: '1gb' }, '--max-request-bytes: "1gb" is not a usable size; use 1kb to 128mb'],
    [{ maxRequestBytes: '1tb' }, '--max-request-bytes: "1tb" is not a usable size'],
    [{ heartbeatMs: '10.000' }, '--heartbeat: "10.000" is not a duration from 10 to 1000 ms'],
    [{ heartbeatMs: '9' }, '--heartbeat: "9" is not a duration from 10 to 1000 ms'],
    [{ logLevel: 'loud' }, '--log-level: "loud" is not known; use one of trace, debug'],
    [{ announce: 'example.org' }, '--announce: "example.org" is not host:port'],
    [{ announce: 'example.org:0' }, '--announce: "example.org:0" is not host:port'],
    [{ announce: '::1:6380' }, '--announce: "::1:6380" is not host:port'],
  ])('%o is rejected, and the error gives the fix', (flags, message) => {
    expect(rejection(flags)).toContain(message);
  });

  test.each<[keyof Config, string, number]>([
    ['heartbeatMs', '250', 250],
    ['heartbeatMs', '250ms', 250],
    ['heartbeatMs', '1S', 1000],
    ['fsyncIntervalMs', '1m', 60_000],
    ['compareEveryMs', '1d', 86_400_000],
    ['compareEveryMs', '0', 0],
  ])('%s reads %s as %i ms', (name, text, ms) => {
    expect(SETTINGS[name].read(text)).toBe(ms);
  });

  test('the error for an invalid size gives the valid range', () => {
    for (const name of ['memory', 'snapshotBytes', 'maxRequestBytes'] as const) {
      const named = rejection({ [name]: '1' }).match(/\b\d+[kmg]b\b/g) ?? [];
      expect(named).toHaveLength(2);
      for (const size of named) expect(readConfig({ [name]: size }, {})[name]).toBeGreaterThan(1);
    }
  });

  test('sizes take the units of Redis', () => {
    expect(readConfig({ maxRequestBytes: '4096' }, {}).maxRequestBytes).toBe(4096);
    expect(readConfig({ maxRequestBytes: '4kb' }, {}).maxRequestBytes).toBe(4096);
    expect(readConfig({ maxRequestBytes: '2MB' }, {}).maxRequestBytes).toBe(2 ** 21);
  });

  test('an announced address may be a name, an IPv4 or a bracketed IPv6 address', () => {
    expect(readConfig({ announce: 'db.example.org:6380' }, {}).announce).toEqual({
      host: 'db.example.org',
      port: 6380,
    });
    expect(readConfig({ announce: '[::1]:6380' }, {}).announce).toEqual({ host: '::1', port: 6380 });
  });

  test('the error for an invalid secret does not contain the secret', () => {
    const message = rejection({ clusterSecret: 'ümlaut' });
    expect(message).toContain('--cluster-secret: the value is not usable as a secret');
    expect(message).not.toContain('ümlaut');
  });
});

describe('hand-typed values and values from files', () => {
  test.each([
    ['512Mi', 512 * 2 ** 20],
    ['2GiB', 2 ** 31],
    ['1.5gb', 1.5 * 2 ** 30],
    ['512 MB', 512 * 2 ** 20],
    ['1tb', 2 ** 40],
    ['1g', 1e9],
    ['1.1G', 1.1e9],
    ['200000000b', 2e8],
  ])('the size %s is %d bytes', (memory, bytes) => {
    expect(readConfig({ memory }, {}).memory).toBe(bytes);
  });

  test.each(['1,5gb', '200000000.5', '1.gb', 'gb', '1gbb', '-1gb'])('the size %s is rejected', (memory) => {
    expect(rejection({ memory })).toContain('is not a usable size');
  });

  test('switches and choices match in any letter case', () => {
    const environment = { KVORUM_PROXY: 'TRUE', KVORUM_INSECURE: 'No', KVORUM_LOG_LEVEL: 'WARN' };
    expect(readConfig({}, environment)).toMatchObject({ proxy: true, insecure: false, logLevel: 'warn' });
  });

  describe.each([
    ['KVORUM_DATA_DIR', '/missing/data'],
    ['KVORUM_BACKUP_TO', '/missing/backups'],
    ['KVORUM_BACKUP_TO', 's3://bucket/prefix'],
    ['KVORUM_TLS_CA', '/missing/ca.pem'],
    ['KVORUM_PASSWORD_FILE', '/missing/password'],
    ['KVORUM_HOST', '127.0.0.1'],
    ['KVORUM_ANNOUNCE', 'a:1'],
    ['KVORUM_PORT', '6380'],
    ['KVORUM_PROXY', 'true'],
  ])('typing mistakes in %s=%s', (variable, value) => {
    test.each([
      [`${value}\r`, 'carriage return'],
      // Node's --env-file drops carriage returns, even where they are the only line ends.
      [`${value}KVORUM_ID=n1`, 'runs into the next variable'],
      [`${value} `, 'ends with a space'],
      [`${value}\u00a0`, 'ends with a space'],
      [`${value}\t`, 'a tab'],
      [`"${value}"`, 'quotes'],
      [`'${value}'`, 'quotes'],
      [`“${value}”`, 'quotes'],
      [`${value} # see docs/operations/without-apply.md`, 'comment'],
    ])('%j is rejected with its cause', (text, cause) => {
      expect(rejection({}, { [variable]: text })).toMatch(new RegExp(`^${variable}: .*${cause}`));
    });
  });

  test.each([
    ['~/data', 'only a shell expands'],
    ['$HOME/data', 'not expanded'],
    ['/data/$(POD_NAME)', 'not expanded'],
    ['s3://bucket/data', 'is an address'],
    ['localhost:6380', 'is an address'],
  ])('the path %s is rejected', (dataDir, cause) => {
    expect(rejection({ dataDir })).toContain(cause);
  });

  test.each(['/missing/my data (2)', '/missing/build #7/data', "/missing/ann's", 'data~', 'C:\\data'])(
    'the path %s is accepted',
    (dataDir) => {
      expect(readConfig({ dataDir }, {}).dataDir).toBe(dataDir);
    },
  );

  test('a suspicious directory name is accepted if the directory already exists', () => {
    const dataDir = join(temporaryDirectory(), 'data\r');
    mkdirSync(dataDir);
    expect(readConfig({ dataDir }, {}).dataDir).toBe(dataDir);
  });

  test('a variable with stray characters in its name is rejected instead of ignored', () => {
    expect(rejection({}, { '\ufeffKVORUM_DATA_DIR': '/data' })).toMatch(
      /^KVORUM_DATA_DIR: .*byte order mark/,
    );
    expect(rejection({}, { 'KVORUM_PASSWORD_FILE ': '/p' })).toMatch(/^KVORUM_PASSWORD_FILE: .*a space/);
  });

  test('a secret file may have a byte order mark, UTF-16 and blank lines', () => {
    const text = '\ufeffsesame \r\n\r\n';
    const wide = (of: string): Buffer => Buffer.from(of, 'utf16le');
    for (const content of [text, wide(text), wide(text).swap16(), '\nsesame'])
      expect(readConfig({}, { KVORUM_PASSWORD_FILE: secretFile(content) }).password).toBe('sesame');
    expect(rejection({}, { KVORUM_PASSWORD_FILE: secretFile('\n') })).toContain('is empty');
    for (const content of [wide('sesame'), Buffer.from('s\xe9same', 'latin1')])
      expect(rejection({}, { KVORUM_PASSWORD_FILE: secretFile(content) })).toContain('save it as UTF-8');
  });

  test.each([
    ['openssl', `${'Zy+9'.repeat(16)}\nQQ==`],
    ['openssl, with a long tail', `${'Zy+9'.repeat(16)}\r\n${'Zy+9'.repeat(5)}QQ==`],
    ['openssl, in three lines', `${'Zy+9'.repeat(16)}\n${'Zy+9'.repeat(16)}\nQQ==`],
    ['base64', `${'Zy+9'.repeat(19)}\n${'Zy+9'.repeat(15)}`],
    ['xxd', `${'0f'.repeat(30)}\n${'0f'.repeat(10)}`],
    ['an editor', `${'x-'.repeat(36)}\nx-x`],
  ])('a secret that was wrapped by %s is rejected', (_, text) => {
    expect(rejection({}, { KVORUM_CLUSTER_SECRET_FILE: secretFile(`${text}\n`) })).toContain('line break');
    expect(rejection({ clusterSecret: text })).toContain('line break');
    expect(rejection({ password: text })).toMatch(/line break|carriage return/);
  });

  test.each([
    ['0f'.repeat(32), '1e'.repeat(32)],
    ['0f'.repeat(32), '1e'.repeat(24)],
    ['Zy+9'.repeat(16), 'Yx/8'.repeat(16)],
    ['old', 'Yx/8'.repeat(16)],
  ])('a secret file may hold the secrets %s and %s on separate lines', (old, next) => {
    expect(readConfig({ clusterSecret: `${old}\n${next}` }, {}).clusterSecret).toBe(`${old} ${next}`);
  });

  test('a comment in a secret is not treated as a second secret', () => {
    expect(rejection({ clusterSecret: `${STRONG.clusterSecret} #production` })).toContain('comment');
  });

  test.each<[Flags, string]>([
    [{ password: 'p'.repeat(15) }, '--password: a secret of fewer than 16 characters'],
    [{ clusterSecret: 's'.repeat(15) }, '--cluster-secret: a secret of fewer than 16 characters'],
    [{ clusterSecret: `${STRONG.clusterSecret} s` }, '--cluster-secret: a secret of fewer than 16'],
    [{ password: `"${STRONG.password}"` }, '--password: the quotes around the value are part of the secret'],
  ])('%o causes a warning', (flags, warning) => {
    expect(warningsOf(readConfig({ ...STRONG, ...flags }, {}))).toContainEqual(
      expect.stringContaining(warning),
    );
  });
});

describe('peers', () => {
  test('the HTTP port defaults to the port in the URL of this node', () => {
    const config = readConfig({ id: 'n2', peers: THREE }, {});
    expect(config.httpPort).toBe(7002);
    expect(config.peers?.map(({ id, url }) => `${id} ${url}`)).toEqual([
      'n1 http://127.0.0.1:7001',
      'n2 http://127.0.0.1:7002',
      'n3 http://127.0.0.1:7003',
    ]);
    expect(readConfig({ id: 'n2', peers: THREE, httpPort: '9000' }, {}).httpPort).toBe(9000);
    expect(readConfig({ id: 'a', peers: 'a=http://a.example' }, {}).httpPort).toBe(80);
  });

  test.each<[string, string]>([
    ['n2=http://127.0.0.1:1', 'names n2 but not this node, n1; add n1=<url> or correct --id'],
    ['n1=http://a:1,n1=http://b:1', 'names node n1 twice'],
    ['n1=http://a:1,n2=http://a:1/', 'gives n1 and n2 the same URL http://a:1'],
    ['n1=ftp://a:1', 'has no http:// or https:// URL'],
    ['n1=a:1', 'has no http:// or https:// URL'],
    ['n1=http://u:p@a:1', 'has no http:// or https:// URL'],
    ['n1=http://a:1/x', 'has no http:// or https:// URL, without a path, for node n1'],
    ['http://a:1', 'has the part "http://a:1" without a valid node id'],
    ['n1=http://a:1,', 'has the part "" without a valid node id'],
    [Array.from({ length: 10 }, (_, at) => `n${at}=http://a:${at + 1}`).join(), 'names 10 nodes'],
  ])('%s is rejected', (peers, message) => {
    const refused = rejection({ peers });
    expect(refused).toContain('--peers: ');
    expect(refused).toContain(message);
  });
});

describe('joining', () => {
  test('a joining node specifies the URL of a member and its own address', () => {
    const flags: Flags = { id: 'n4', join: 'http://a:7380/', httpUrl: 'http://b:7384', replace: 'n2' };
    expect(readConfig(flags, {})).toMatchObject({
      join: 'http://a:7380',
      httpUrl: 'http://b:7384',
      httpPort: 7384,
      replace: 'n2',
    });
  });

  test.each<[string, Flags, string]>([
    ['a path', { join: 'http://a:1/x' }, '--join: "http://a:1/x" is not an http:// or https:// URL'],
    ['founding, too', { join: 'http://a:1', peers: THREE }, '--join: --peers is specified too'],
    [
      'a replacement with the --peers of the old node',
      { id: 'n4', join: 'http://a:1', replace: 'n2', peers: THREE },
      '--join: --peers is specified too',
    ],
    ['a learner that replaces', { join: 'http://a:1', learner: true, replace: 'n2' }, '--learner: a learner'],
    ['no cluster for a learner', { learner: true }, '--learner: has no effect without --join'],
    ['no cluster for a replacement', { replace: 'n2' }, '--replace: has no effect without --join'],
    [
      'another URL than in --peers',
      { peers: THREE, httpUrl: 'http://a:1' },
      '--http-url: http://a:1 is not the URL',
    ],
    [
      'no address',
      { join: 'http://a:1', host: '0.0.0.0', insecure: true },
      "the other nodes can't reach 0.0.0.0",
    ],
    [
      'no address for clients',
      { join: 'http://a:1', host: '0.0.0.0', insecure: true, httpUrl: 'http://b:1' },
      'specify with --announce',
    ],
  ])('%s is rejected', (_, flags, message) => {
    expect(rejection(flags)).toContain(message);
  });
});

describe('combinations of settings', () => {
  test('requires --http-port when the client port is near the end of the port range', () => {
    expect(rejection({ port: '65000' })).toContain('specify --http-port');
    expect(readConfig({ port: '65000', httpPort: '7000' }, {}).httpPort).toBe(7000);
    expect(rejection({ port: '7000', httpPort: '7000' })).toContain(
      '--http-port: 7000 is also the client port',
    );
  });

  test('--port 0 also picks a free HTTP port', () => {
    expect(readConfig({ port: '0' }, {})).toMatchObject({ port: 0, httpPort: 0 });
  });

  test.each(['127.0.0.1', '127.8.0.1', '::1', 'localhost'])(
    'the loopback address %s needs no password or cluster secret',
    (host) => {
      expect(readConfig({ host }, {}).host).toBe(host);
    },
  );

  test.each(['0.0.0.0', '::', '192.168.1.5', 'db.example.org', '::ffff:127.0.0.1'])(
    '%s needs a cluster secret and a password, or --insecure',
    (host) => {
      // The host may be a misspelt localhost.
      expect(rejection({ host })).toContain(`--host: ${host} is not a loopback address, such as localhost`);
      expect(rejection({ host })).toContain(
        'no cluster-secret and no password; specify --cluster-secret and --password',
      );
      expect(rejection({ host, password: 'p' })).toContain('no cluster-secret; specify --cluster-secret,');
      expect(rejection({ host, clusterSecret: 's' })).toContain('no password; specify --password,');
      expect(readConfig({ host, clusterSecret: 's', password: 'p' }, {}).host).toBe(host);
      expect(readConfig({ host, insecure: true }, {}).host).toBe(host);
    },
  );

  test('a cluster node bound to every address must announce one', () => {
    const flags: Flags = { peers: THREE, host: '0.0.0.0', insecure: true };
    expect(rejection(flags)).toContain(
      "--host: clients can't be redirected to 0.0.0.0; specify with --announce",
    );
    expect(readConfig({ ...flags, announce: 'a:1' }, {}).announce).toEqual({ host: 'a', port: 1 });
  });

  test('an IPv6 address is bracketed in a URL', () => {
    expect(httpUrlOf({ host: '::1', port: 7380 })).toBe('http://[::1]:7380');
  });
});

describe('unknown variables', () => {
  test.each([
    ['KVORUM_PROT', 'did you mean KVORUM_PORT?'],
    ['kvorum_data_dir', 'did you mean KVORUM_DATA_DIR?'],
    ['KVORUM_DATADIR', 'did you mean KVORUM_DATA_DIR?'],
    ['KVORUM_PASSWORT_FILE', 'did you mean KVORUM_PASSWORD_FILE?'],
    // Neither KVORUM_INSECURE nor KVORUM_PASSWORD_FILE would help.
    ['KVORUM_SECRET', 'see docs/reference/configuration.md'],
    ['KVORUM_PORT_FILE', 'see docs/reference/configuration.md'],
    ['KVORUM_', 'see docs/reference/configuration.md'],
    ['KVORUM_WWW', 'see docs/reference/configuration.md'],
  ])('warns about %s without showing its value: %s', (name, remedy) => {
    expect(unknownVariables({ [name]: 's3cret' })).toEqual([
      `${name} is not a setting and is ignored; ${remedy}`,
    ]);
  });

  test('does not warn about valid settings, unrelated variables or empty variables', () => {
    const settings = Object.values(SETTINGS).map((setting) => [variableOf(setting), 'x']);
    const others = {
      HOME: '/root',
      KVORUM_PASSWORD_FILE: '/run/secrets/password',
      KVORUM_PORZ: '',
      KVORUM_SERVICE_HOST: '10.96.0.10',
      KVORUM_SERVICE_PORT: '6380',
      KVORUM_SERVICE_PORT_CLIENTS: '6380',
      KVORUM_PORT_6380_TCP: 'tcp://10.96.0.10:6380',
      KVORUM_PORT_6380_TCP_PROTO: 'tcp',
      KVORUM_PORT_6380_TCP_PORT: '6380',
      KVORUM_PORT_6380_TCP_ADDR: '10.96.0.10',
      KVORUM_BACKUP_PORT: 'tcp://10.96.0.11:80',
    };
    expect(unknownVariables({ ...Object.fromEntries(settings), ...others })).toEqual([]);
  });
});

describe('warnings', () => {
  test('the defaults cause no warning', () => {
    expect(warningsOf(readConfig({}, {}))).toEqual([]);
  });

  test('--development turns off the warning about short secrets, but not about missing ones', () => {
    const short = { clusterSecret: 's', password: 'p' };
    expect(warningsOf(readConfig(short, {}))).toHaveLength(2);
    expect(warningsOf(readConfig({ ...short, development: true }, {}))).toEqual([]);
    expect(warningsOf(readConfig({ host: '0.0.0.0', insecure: true, development: true }, {}))).toHaveLength(
      1,
    );
  });

  test('warns about a non-loopback address without secrets, but not with both secrets', () => {
    const open = readConfig({ host: '0.0.0.0', insecure: true }, {});
    expect(warningsOf(open)).toEqual([
      '--insecure: anyone who reaches 0.0.0.0 can read and write, because there is no cluster-secret and no password',
    ]);
    const guarded = readConfig({ host: '0.0.0.0', insecure: true, ...STRONG }, {});
    expect(warningsOf(guarded)).toEqual([]);
  });

  test.each([{ password: 'kvorum-dev' }, { clusterSecret: `${STRONG.clusterSecret} kvorum-dev-cluster` }])(
    'the published %j is accepted beyond loopback only for development',
    (published) => {
      const flags = { ...STRONG, ...published, host: '10.0.0.1' };
      expect(() => readConfig(flags, {})).toThrow("this value is in kvorum's examples");
      expect(readConfig({ ...flags, development: true }, {}).host).toBe('10.0.0.1');
    },
  );

  test('warns of a cluster secret without a password, which leaves the client port open', () => {
    expect(warningsOf(readConfig({ password: STRONG.password }, {}))).toEqual([]);
    expect(warningsOf(readConfig({ clusterSecret: STRONG.clusterSecret }, {}))).toEqual([
      expect.stringContaining('anyone who reaches 127.0.0.1:6380 can read and write'),
    ]);
    expect(warningsOf(readConfig(STRONG, {}))).toEqual([]);
  });

  test.each<[string, Flags]>([
    ['its own URL', { httpUrl: 'http://10.0.0.1:7380' }],
    ['the URL to join', { join: 'http://10.0.0.1:7380' }],
    ['the peers', { peers: 'n1=http://127.0.0.1:7380,n2=http://10.0.0.1:7380' }],
  ])('warns when the node listens on loopback but %s has a network address', (_, flags) => {
    expect(warningsOf(readConfig(flags, {}))).toEqual([
      expect.stringMatching(
        /^--host: only this machine reaches 127\.0\.0\.1, .* http:\/\/10\.0\.0\.1:7380; /,
      ),
    ]);
    expect(warningsOf(readConfig({ ...flags, host: '10.0.0.1', insecure: true }, {}))).toEqual([
      expect.stringContaining('--insecure'),
    ]);
  });

  test('a cluster on one machine causes no warning', () => {
    expect(warningsOf(readConfig({ peers: THREE }, {}))).toEqual([]);
    expect(warningsOf(readConfig({ join: 'http://[::1]:7380', host: 'localhost' }, {}))).toEqual([]);
    expect(warningsOf(readConfig({ join: 'wait' }, {}))).toEqual([]);
  });

  test('warns with both sizes when --memory exceeds the available memory', () => {
    const there = `${Number((availableMemory() / 2 ** 30).toFixed(1))}gb`;
    expect(warningsOf(readConfig({ memory: '16384gb' }, {}))).toEqual([
      expect.stringContaining(
        `--memory: 16384gb is more than this machine or container has, ${there}; lower it`,
      ),
    ]);
    expect(warningsOf(readConfig({ memory: '128mb' }, {}))).toEqual([]);
  });

  test('the warning about an incorrect URL of this node names the flag that set it', () => {
    const [own, known] = ['http://a:1', 'http://b:1'];
    expect(wrongUrlWarning(own, known, readConfig({ peers: THREE }, {}))).toMatch(
      /^--peers: .* correct --peers or leave/,
    );
    expect(wrongUrlWarning(own, known, readConfig({ httpUrl: own }, {}))).toMatch(
      /^--http-url: .* correct --http-url or/,
    );
  });

  test('warns about an --fsync mode other than always', () => {
    expect(warningsOf(readConfig({ fsync: 'never' }, {}))[0]).toContain(
      '--fsync never: acknowledged writes can be lost',
    );
  });
});

test('incomplete TLS settings are rejected instead of starting without TLS', () => {
  expect(() => readConfig({ tlsCert: 'c' }, {})).toThrow('specify --tls-key, --tls-ca');
  for (const flags of [{ tlsPort: '0' }, { tlsCertUsers: 'true' }, { join: 'https://a' }])
    expect(() => readConfig(flags, {})).toThrow('specify --tls-cert, --tls-key, --tls-ca');
  const files = { tlsCert: 'c', tlsKey: 'k', tlsCa: 'a' };
  expect(() => readConfig({ ...files, tlsPort: '7380' }, {})).toThrow('7380 is also --http-port');
  expect(readConfig({ ...files, httpUrl: 'https://a' }, {}).httpPort).toBe(443);
});

test('a password of several words is one secret, but a comment is not part of it', () => {
  expect(warningsOf(readConfig({ ...STRONG, password: 'four words are enough' }, {}))).toEqual([]);
  expect(rejection({}, { KVORUM_PASSWORD: 'sesame # old' })).toContain('ends with a comment');
});

test('--relaxed-order causes a warning unless the node forwards requests', () => {
  const warningsWith = (flags: Flags) => warningsOf(readConfig({ ...flags, relaxedOrder: true }, {}));
  expect(warningsWith({})).toEqual([expect.stringContaining('add --cluster-enabled no')]);
  for (const flags of [{ proxy: 'yes' }, { clusterEnabled: 'no' }, { sentinelPort: '0' }])
    expect(warningsWith(flags)).toEqual([]);
});
