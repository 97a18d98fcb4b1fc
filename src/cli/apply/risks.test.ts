import { hash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { heapOf } from '../../memory/process-memory.ts';
import { Users } from '../../server/access/users.ts';
import { encodeState } from '../../server/cluster/declarations.ts';
import { catalogue } from '../../server/commands/table.ts';
import { SETTINGS } from '../../server/config/config.ts';
import { settings } from '../../store/replicated/settings.ts';
import { Harness } from '../../store/testing/harness.ts';
import { type RiskFacts, risksOf } from './risks.ts';

const MIB = 2 ** 20;
const [SECRET, OTHER_SECRET] = ['a'.repeat(16), 'b'.repeat(16)];

/** A node with 100 MiB of data and 50 clients. `;` separates lines, and `null` is a new machine. */
function factsOf(before: string | null, after: string, status = {}): RiskFacts {
  const filesOf = (lines: string) => ({
    'kvorum.conf': `password ${SECRET}\n${lines.replaceAll('; ', '\n')}`,
  });
  const installed = {
    files: before === null ? {} : filesOf(before),
    identity: before,
    memoryBytes: 8192 * MIB,
  };
  return {
    nodes: [{ name: 'n1', files: filesOf(after), installed }],
    statuses: new Map(before === null ? [] : [['n1', { alarms: [], ...status }]]),
    differences: [],
    state: null,
    memory: { dataBytes: 100 * MIB, limitBytes: 215 * MIB, heapBytes: heapOf(512 * MIB) },
    clients: 50,
    finalizes: false,
  } as unknown as RiskFacts;
}

const harmsOf = (facts: RiskFacts): string =>
  risksOf(facts)
    .costs.map(({ harm }) => harm)
    .join(' ');
const textsOf = (facts: RiskFacts): string[] => risksOf(facts).costs.map(({ text }) => text);

/** The old value, the new one, the harms, and other lines. An empty value leaves out the line. */
type Case = readonly [before: string, after: string, harms: string, context?: string];

const RECIPIENT = 'age1kdq3zf5s96wm33nz0799wjmxv83ahytcrzdf5n5wzejns65lyayszzqccg';
const BACKUPS = 'backup-to /backups';
const SENTINEL = 'sentinel-port 26379';
const CASES: Record<string, readonly Case[]> = {
  id: [['a', 'b', 'peers']],
  port: [['', '7000', 'clients']],
  'http-port': [['', '7000', 'peers']],
  host: [
    ['10.0.0.1', '10.0.0.2', 'peers'],
    ['10.0.0.1', '0.0.0.0', ''],
  ],
  'data-dir': [['/a', '/b', 'durability']],
  temporary: [['', 'yes', 'durability']],
  peers: [['n1=http://a:1', 'n1=http://a:1,n2=http://b:1', '']],
  'require-bootstrap-marker': [
    ['yes', '', 'durability'],
    ['', 'yes', ''],
  ],
  join: [['', 'wait', '']],
  learner: [['', 'yes', '']],
  replace: [
    ['', 'n2', 'peers'],
    ['n2', '', ''],
  ],
  'remove-learners-after': [
    ['', '1m', 'peers'],
    ['', 'never', ''],
  ],
  'remove-voters-after': [
    ['', '1h', 'peers'],
    ['1h', '1d', ''],
  ],
  'http-url': [['http://a:1', 'http://b:1', 'peers']],
  announce: [['a:1', 'b:1', 'clients']],
  fsync: [
    ['', 'never', 'durability'],
    ['interval', 'never', 'durability'],
    ['never', 'interval', ''],
  ],
  'fsync-interval': [
    ['', '5000', 'durability', 'fsync interval'],
    ['', '5000', ''],
    ['', '10', '', 'fsync interval'],
  ],
  'snapshot-entries': [['', '1000', '']],
  'snapshot-bytes': [['', '1gb', '']],
  'backup-to': [
    ['/a', '', 'durability'],
    ['/a', 's3://bucket', 'durability'],
    ['', '/a', ''],
  ],
  'backup-every': [
    ['', '1m', 'backups', BACKUPS],
    ['', '1d', '', BACKUPS],
    ['', '30m; backup-keep 48', '', BACKUPS],
    ['', '1m', ''],
  ],
  'backup-keep': [
    ['', '1', 'backups', BACKUPS],
    ['48', '', 'backups', BACKUPS],
    ['', '7; backup-every 1d', 'backups', BACKUPS],
    ['', '1; backup-to s3://bucket/a/', 'durability backups', 'backup-to s3://bucket/a'],
    ['', '48', '', BACKUPS],
    ['', `1; ${BACKUPS}`, ''],
  ],
  'backup-encrypt-to': [
    [RECIPIENT, '', 'security'],
    ['', RECIPIENT, ''],
  ],
  'backup-log-every': [
    ['', '1h', 'durability', BACKUPS],
    ['', '1s', '', BACKUPS],
  ],
  'require-backup-marker': [
    ['yes', 'no', 'durability', BACKUPS],
    ['no', 'yes', '', BACKUPS],
  ],
  'compare-every': [
    ['', '0', 'durability'],
    ['', '60000', ''],
  ],
  heartbeat: [
    ['', '10', 'peers'],
    ['', '300', 'clients'],
  ],
  'leader-priority': [['', '5', '']],
  memory: [
    ['512mb', '128mb', 'data'],
    ['512mb', '500mb', ''],
  ],
  'cluster-secret': [
    [SECRET, OTHER_SECRET, 'peers'],
    [SECRET, '', 'peers security'],
    ['', 'short', 'security'],
    [SECRET, `"${SECRET} ${OTHER_SECRET}"`, ''],
  ],
  password: [
    ['', 'short', 'security'],
    ['', OTHER_SECRET, ''],
  ],
  'reset-default': [
    ['', 'yes', 'clients security'],
    ['yes', '', ''],
  ],
  insecure: [
    ['', 'yes', 'security'],
    ['yes', '', ''],
  ],
  development: [
    ['', 'yes', 'security'],
    ['yes', '', ''],
  ],
  'tls-cert': [
    ['', 'a', 'clients'],
    ['a', '', 'clients security'],
    ['a', 'b', ''],
  ],
  'tls-key': [['a', 'b', '']],
  'tls-ca': [
    ['a', 'b', 'peers'],
    ['', 'a', ''],
  ],
  'tls-port': [['', '6390', 'clients']],
  'tls-allow-plain': [
    ['', 'yes', 'security'],
    ['yes', '', 'clients'],
  ],
  'tls-cert-users': [
    ['', 'yes', 'security'],
    ['yes', '', 'clients'],
  ],
  'max-clients': [
    ['', '50', 'lockout'],
    ['', '51', 'clients'],
    ['5', '10', ''],
  ],
  'max-request-bytes': [
    ['', '1mb', 'clients'],
    ['', '64mb', ''],
  ],
  databases: [
    ['', '1', 'clients'],
    ['', '32', ''],
  ],
  'follower-reads': [
    ['', 'yes', ''],
    ['yes', '', 'clients'],
    ['yes', '', '', 'cluster-enabled no'],
  ],
  'relaxed-order': [
    ['', 'yes', 'durability'],
    ['yes', '', ''],
  ],
  'cluster-enabled': [
    ['no', '', 'clients'],
    ['', 'no', 'clients'],
    ['', 'yes', ''],
  ],
  standalone: [
    ['yes', '', 'clients'],
    ['', 'yes', ''],
    ['yes', '', '', 'cluster-enabled no'],
  ],
  'sentinel-port': [
    ['26379', '', 'clients'],
    ['', '26379; sentinel-name shop', ''],
  ],
  'sentinel-name': [
    ['', 'shop', 'clients', SENTINEL],
    ['', 'shop', ''],
  ],
  'sentinel-password': [
    ['', SECRET, 'clients', SENTINEL],
    [SECRET, '', 'clients', SENTINEL],
    [SECRET, '', 'clients security', `${SENTINEL}\nsentinel-open yes`],
    ['', SECRET, ''],
  ],
  'sentinel-open': [
    ['', 'yes', 'security', SENTINEL],
    ['yes', '', 'clients', SENTINEL],
    ['', 'yes', ''],
  ],
  proxy: [
    ['yes', 'no', 'clients'],
    ['', 'yes', ''],
  ],
  'unknown-outcome': [
    ['', 'disconnect', 'clients'],
    ['', 'disconnect', '', 'cluster-enabled no'],
  ],
  'log-level': [
    ['', 'silent', 'security'],
    ['', 'warn', ''],
  ],
  'log-format': [['', 'text', '']],

  'acllog-max-len': [
    ['', '0', 'security'],
    ['', '10', ''],
  ],
  'busy-reply-threshold': [['', '1', '']],
  'cross-slot-requests': [
    ['', 'no', 'clients'],
    ['no', 'yes', ''],
  ],
  'latency-monitor-threshold': [['', '100', '']],
  maxmemory: [
    ['', '200mb', 'clients'],
    ['', '2', 'durability'],
    ['200mb', '0', ''],
    ['200mb', '210mb', ''],
  ],
  'maxmemory-policy': [
    ['', 'volatile-lru', 'durability'],
    ['volatile-ttl', 'allkeys-lru', 'durability'],
    ['allkeys-lru', 'allkeys-lfu', ''],
    ['allkeys-lru', 'volatile-lru', 'clients'],
    ['volatile-lru', 'noeviction', 'clients'],
  ],
  'maxmemory-samples': [['', '10', '']],
  'notify-keyspace-events': [
    ['KEA', 'Ex', 'clients'],
    ['Ex', 'KEA', ''],
  ],
  'read-lease': [
    ['', '100ms', 'durability'],
    ['100ms', '0', ''],
  ],
  'request-step-limit': [
    ['', '1000000', 'clients'],
    ['', '0', 'clients'],
  ],
  'script-compute-limit': [
    ['', '1000000', 'clients'],
    ['1000000', '0', 'clients'],
  ],
  'script-step-limit': [
    ['', '1000000', 'clients'],
    ['', '3000000000', 'clients'],
  ],
  'slowlog-log-slower-than': [['', '0', '']],
  'slowlog-max-len': [['', '0', '']],
  timeout: [
    ['', '300', 'clients'],
    ['300', '600', ''],
  ],
  'tracking-table-max-keys': [['', '10', '']],
};

describe('settings', () => {
  const rows = [
    ...Object.values(SETTINGS).map(({ flag, costs }) => ({ name: flag, costs })),
    ...settings.values(),
  ];

  test.each(rows)('$name has a case for each of its costs, and they hold', ({ name, costs }) => {
    const cases = CASES[name] ?? [];
    expect(cases).not.toEqual([]);
    const harms = cases.map(([before, after, , context = '']) => {
      const linesOf = (value: string): string => (value === '' ? context : `${context}; ${name} ${value}`);
      expect(harmsOf(factsOf(linesOf(after), linesOf(after)))).toBe('');
      return harmsOf(factsOf(linesOf(before), linesOf(after)));
    });
    expect(harms).toEqual(cases.map(([, , expected]) => expected));
    // The leader holds back a replicated setting that deletes data: see `declarations.test.ts`.
    const untested = costs.filter(({ harm }) => !harms.join().includes(harm)).map(({ harm }) => harm);
    expect(untested).toEqual(name === 'maxmemory' ? ['data'] : []);
  });

  test.each([
    ['', 'MAXCLIENTS "5"', 'lockout'],
    ['maxclients 5', 'max-clients 5', ''],
    ['backup-to /b; backup-every 1h', 'backup-to /b; backup-every 60m', ''],
    ['fsync never; fsync always', 'fsync never', 'durability'],
    ['heartbeat fast', 'heartbeat 10', ''],
  ])('going from %j to %j counts by its effect: %j', (before, after, harms) => {
    expect(harmsOf(factsOf(before, after))).toBe(harms);
  });

  test('a secret counts by the content of its file, which is never shown', () => {
    const facts = factsOf('password-file password', 'password-file password');
    Object.assign(facts.nodes[0]!.installed.files, { password: `${SECRET}\n` });
    Object.assign(facts.nodes[0]!.files, { password: 'sesame\n' });
    expect(textsOf(facts)).toEqual([expect.stringMatching(/^password (?!.*sesame)/)]);
  });

  test('a line that a node has not loaded yet still has its cost', () => {
    const lines = `${BACKUPS}; backup-keep 1`;
    expect(harmsOf(factsOf(lines, lines, { file: { changed: ['backup-keep'] } }))).toBe('backups');
  });

  test('a new cluster has no clients or backups to lose', () => {
    const lines = `${BACKUPS}; backup-keep 1; data-dir /a; max-clients 5; timeout 5; script-compute-limit 1000000`;
    expect(harmsOf(factsOf(null, lines))).toBe('');
    expect(harmsOf(factsOf(null, 'fsync never; read-lease 100ms'))).toBe('durability durability');
  });

  test('a replicated setting is compared with the cluster, not with the old file', () => {
    const harness = new Harness();
    harness.run('CONFIG', 'SET', 'timeout', '600');
    const state = encodeState(harness.store, new Users(SECRET, catalogue));
    expect(harmsOf({ ...factsOf('timeout 300', 'timeout 300'), state })).toBe('clients');
  });
});

describe('users', () => {
  const shop = (rules: string): string => `user shop ${rules}`;

  test.each([
    [
      '',
      'user default >new',
      /default would turn the user off, and take away all of its commands and keys and channels.*"on \+@all ~\* &\*", or "off"/,
    ],
    [
      '',
      'user default on >new',
      /take away all of its commands and keys and channels.*"-@all resetkeys resetchannels"/,
    ],
    ['', 'user default on >new ~* +@all', /take away all of its channels/],
    ['', 'user default on >new ~* &* -@dangerous', /take away all of its commands.*"\+@all"/],
    [shop('on >a ~* +@all'), shop('>a ~* +@all'), /shop would turn the user off, because/],
    [shop('on >a ~* +@all'), shop('on reset >a ~* +@all'), /shop would turn the user off/],
    [shop('on >a ~* +@all'), shop('on >a +@all'), /take away all of its keys/],
    [null, 'user default >new', /default would turn the user off, because/],
  ])('going from %j to %j is rejected', (before, after, message) => {
    expect(risksOf(factsOf(before, after)).obstacles).toEqual([expect.stringMatching(message)]);
  });

  test.each([
    ['on >a ~* +@all', 'OFF', ['the user shop can no longer log in']],
    ['on >a ~* +@all', 'on >a ~* +@all -get', ['the user shop loses the commands get']],
    [
      'on >a ~* +@all',
      'on >a ~* -@all',
      [expect.stringMatching(/loses the commands \S+, \S+, \S+ and \d+ more$/)],
    ],
    [
      'on >a ~* &* +get',
      'on >a ~a* resetchannels +get',
      ['the user shop loses access to all keys; access to all channels'],
    ],
    ['on >a ~cart:* +get', 'on >a %R~cart:* +get', ['the user shop loses the keys cart:*']],
    ['on >a ~cart:* +get', 'on >a ~carts:* +get', ['the user shop loses the keys cart:*']],
    ['on >a ~app:* +incr', 'on >a %R~* %W~app:* +incr', ['the user shop loses the keys app:*']],
    ['on >a &a.b.* +@pubsub', 'on >a &a.* +@pubsub', ['the user shop loses the channels a.b.*']],
    ['on >a ~* +get db=1,2', 'on >a ~* +get db=1', ['the user shop loses the databases 2']],
    ['on >a ~* +select', 'on >a ~* +select|1', ['the user shop loses the commands select']],
    ['on >a ~a +get (~b +set)', 'on >a ~a +get', ['the user shop loses the commands set; the keys b']],
    ['on nopass ~* +get', 'on >a ~* +get', ['the user shop loses its login without a password']],
    ['on >a ~* +get', 'on nopass ~* +get', ['anyone can log in as the user shop, without a password']],
    ['off nopass ~* +get', 'on nopass ~* +get', ['anyone can log in as the user shop, without a password']],
    [
      'on nopass ~* +get',
      'on nopass ~* +get +set',
      ['the user shop, which needs no password, gains the commands set'],
    ],
    ['on nopass ~* +get', 'on nopass +get ~*', []],
    ['on >a ~* +@all', `+@all allkeys #${hash('sha256', 'a')} on`, []],
    ['on >a ~* +@all', 'on >b ~* +@all', []],
    ['on >a ~cart:1* &news.eu +get +select|1', 'on >a ~cart:* &news.* +@read +select', []],
    ['on >a ~a +get', 'on >a (~a +get)', []],
    ['off >a ~* +@all', '>a', []],
  ])('going from %j to %j asks about %j', (before, after, texts) => {
    const facts = factsOf(shop(before), shop(after));
    expect([risksOf(facts).obstacles, textsOf(facts)]).toEqual([[], texts]);
  });

  test.each([
    [shop('on >a'), shop('on >a'), []],
    [null, shop('>a ~* +@all'), ['can log in afterwards: default']],
    [
      '',
      shop('on nopass +get'),
      ['can log in now: default', 'can log in afterwards: default, shop (without a password, no keys)'],
    ],
    [
      'tls-cert-users yes',
      `tls-cert-users yes; ${shop('on ~* +get')}`,
      ['can log in now: default', 'can log in afterwards: default, shop (with a certificate)'],
    ],
    [
      shop('on >a ~* +get'),
      '',
      [
        'can log in now: default, shop',
        'can log in afterwards: default',
        'can log in if you decline the removals: default, shop',
      ],
    ],
  ])('going from %j to %j says who can log in', (before, after, logins) => {
    expect(risksOf(factsOf(before, after)).logins).toEqual(logins);
  });

  test('a cluster at which nobody can log in is a lockout', () => {
    expect(harmsOf(factsOf('', 'user default off'))).toBe('lockout clients');
    expect(harmsOf(factsOf('', `user default off; ${shop('on >a')}`))).toBe('lockout clients');
    expect(harmsOf(factsOf('', `user default off; ${shop('on >a +get')}`))).toBe('clients');
  });

  test('a line is compared with the user in the cluster, not with the old file', () => {
    const state = { settings: [], users: [['shop', JSON.stringify([['on', 'nopass']])]] } as const;
    expect(risksOf({ ...factsOf('', shop('>a')), state }).obstacles).toHaveLength(1);
  });
});
