/** The random commands of the clients in the replica test. Includes every command that writes. */
import type { Group, Source } from '../../differential/group.ts';
import { loadGroups } from '../../differential/groups.ts';
import { documents } from './json.ts';
import { NEWER } from '../../differential/newer.ts';

export async function replicatedGroups(): Promise<readonly Group[]> {
  const groups = await loadGroups();
  return [
    ...[...groups.values()].filter(({ local }) => local !== true),
    ...NEWER.redis,
    ...NEWER.valkey,
    ...NEWER.redis88,
    others,
    documents,
  ];
}

/** Usually returns the same key, so that commands on field TTLs operate on the same fields. */
const hash = (source: Source): string => (source.chance(0.8) ? 'fields' : source.key());
const filter = (source: Source): string => (source.chance(0.8) ? 'filter' : source.key());
const seconds = (source: Source): string => String(source.below(4));
const milliseconds = (source: Source): string => String(source.below(3000));
/** A timestamp in the past or the far future, so that a seed produces the same commands at any time. */
const moment = (source: Source): string => source.pick(['0', '1', '1000000000', '4000000000']);
const condition = (source: Source): string[] => source.pick([[], [], ['NX'], ['XX'], ['GT'], ['LT']]);

function fields(source: Source): string[] {
  const names = source.some(() => source.member());
  return ['FIELDS', String(names.length), ...names];
}

const lifetime = (source: Source): string[] =>
  source.pick([
    [],
    ['EX', seconds(source)],
    ['PX', milliseconds(source)],
    ['EXAT', moment(source)],
    ['PXAT', `${moment(source)}000`],
  ]);

/** Commands that the groups of the differential test leave out. */
const others: Group = {
  name: 'others',
  commands: [
    (source) => ['SETNX', source.key(), source.value()],
    (source) => ['SETEX', source.key(), seconds(source), source.value()],
    (source) => ['PSETEX', source.key(), milliseconds(source), source.value()],
    (source) => ['GETSET', source.key(), source.value()],
    (source) => ['KVORUM.PRODUCERS', source.key(), source.integer(), source.integer()],
    (source) => ['GETDEL', source.key()],
    (source) => ['MSETNX', ...source.some(() => [source.key(), source.value()])],
    (source) => [source.pick(['MGET', 'TOUCH', 'UNLINK', 'DELETE']), ...source.some(() => source.key())],
    (source) => ['DECR', source.key()],
    (source) => ['DECRBY', source.key(), source.integer()],
    (source) => ['INCRBYFLOAT', source.key(), source.float()],
    (source) => ['RENAMENX', source.key(), source.key()],
    (source) => ['MOVE', source.key(), source.pick(['0', '1'])],
    (source) => ['SWAPDB', '0', source.pick(['0', '1'])],
    (source) => ['EXPIREAT', source.key(), moment(source), ...condition(source)],
    (source) => ['PEXPIREAT', source.key(), `${moment(source)}000`, ...condition(source)],
    (source) => ['KVORUM.UNDO', source.member()],
    (source) => [source.pick(['PUBLISH', 'SPUBLISH']), source.member(), source.value()],
    (source) => (source.chance(0.1) ? [source.pick(['FLUSHALL', 'FLUSHDB'])] : ['RANDOMKEY']),

    (source) => ['HSET', hash(source), ...source.some(() => [source.member(), source.value()], 8)],
    (source) => ['HEXPIRE', hash(source), seconds(source), ...condition(source), ...fields(source)],
    (source) => ['HPEXPIRE', hash(source), milliseconds(source), ...condition(source), ...fields(source)],
    (source) => ['HEXPIREAT', hash(source), moment(source), ...condition(source), ...fields(source)],
    (source) => ['HPEXPIREAT', hash(source), `${moment(source)}000`, ...condition(source), ...fields(source)],
    (source) => [source.pick(['HPERSIST', 'HGETDEL', 'HPTTL']), hash(source), ...fields(source)],
    (source) => ['HGETEX', hash(source), ...lifetime(source), ...fields(source)],
    (source) => {
      const values = source.some(() => [source.member(), source.value()]);
      const only = source.pick([[], [], ['FNX'], ['FXX']]);
      const count = String(values.length / 2);
      return ['HSETEX', hash(source), ...only, ...lifetime(source), 'FIELDS', count, ...values];
    },

    (source) => [
      'BF.RESERVE',
      filter(source),
      source.pick(['0.1', '0.01', '0.0001']),
      `${1 + source.below(50)}`,
    ],
    (source) => ['BF.ADD', filter(source), source.value()],
    (source) => [
      source.pick(['BF.MADD', 'BF.MEXISTS']),
      filter(source),
      ...source.some(() => source.member(), 20),
    ],
    (source) => [
      'BF.INSERT',
      filter(source),
      'CAPACITY',
      '5',
      'ITEMS',
      ...source.some(() => source.member(), 20),
    ],
  ],
};
