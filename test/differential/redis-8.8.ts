/** The commands that kvorum has from Redis 8.8. All others are compared with Redis 8.6. */
import type { Value } from './compare.ts';
import type { Group, Source } from './group.ts';

const oneOf = (source: Source, words: string): string => source.pick(words.split(' '));

// --- INCREX ------------------------------------------------------------------------------------------------

const INTEGERS = '0 1 -1 2 5 -7 10 9007199254740993 9223372036854775807 -9223372036854775808';
const FLOATS = '0 -0 1 0.1 -0.25 2.5 -7 1e-20 -1e-20 1e30 0x1p3 inf -inf';
const RARE = 'x nan 1.5 1e4932 -1e4932 1e5000';

const counter = (source: Source): string => (source.chance(0.9) ? oneOf(source, 'n m') : source.key());

function increx(source: Source, by: string, numbers: string): string[] {
  const number = (): string => oneOf(source, source.chance(0.97) ? numbers : RARE);
  const expiries = 'EXAT,4102444800 PXAT,4102444800001 EXAT,4102444802,ENX PXAT,1 ENX,PXAT,1 PERSIST';
  const options = [
    ['LBOUND', number()],
    ['UBOUND', number()],
    ['SATURATE'],
    oneOf(source, expiries).split(','),
  ].filter(() => source.chance(0.4));
  if (source.chance(0.8)) options.splice(source.below(4), 0, [by, number()]);
  if (source.chance(0.1))
    options.splice(source.below(4), 0, oneOf(source, 'ENX PERSIST EX,0 PX,x BYINT,1 UBOUND,3 NX').split(','));
  return ['INCREX', counter(source), ...options.flat()];
}

const increments: Group = {
  name: 'increments',
  commands: [
    (source) => increx(source, 'BYINT', INTEGERS),
    (source) => increx(source, 'byint', '0 1 -1 2 3'),
    (source) => increx(source, 'BYFLOAT', FLOATS),
    (source) => ['SET', counter(source), oneOf(source, source.chance(0.9) ? INTEGERS : `${RARE} inf -0`)],
    (source) => [oneOf(source, 'GET GET PEXPIRETIME PEXPIRETIME DEL'), counter(source)],
  ],
  scenes: [
    (source) => [
      ['SET', 'huge', oneOf(source, '1e4932 -1e4932')],
      [
        'INCREX',
        'huge',
        'BYFLOAT',
        oneOf(source, '1e4932 -1e4932'),
        ...oneOf(source, 'UBOUND,inf LBOUND,-inf UBOUND,1 LBOUND,1e4932').split(','),
        oneOf(source, 'SATURATE PERSIST'),
      ],
    ],
    (source) => [
      ['INCREX', 'timed', ...oneOf(source, 'EX,100000 PX,100000000').split(',')],
      ['PERSIST', 'timed'],
    ],
    () => [
      ['LPUSH', 'list', '1'],
      ['INCREX', 'list'],
    ],
  ],
  sendUnchanged: ([name]) => name !== 'INCREX',
};

// --- XNACK -------------------------------------------------------------------------------------------------

const id = (source: Source): string => `1-${source.below(8)}`;
const consumer = (source: Source): string => source.pick(['c', 'd', '']);
const idle = (source: Source): string => oneOf(source, '0 600000 99999999999999');

function xnack(source: Source): string[] {
  const ids = source.some(() => id(source), 4);
  const block = ['IDS', source.chance(0.95) ? String(ids.length) : source.integer(), ...ids];
  const options = source.options([() => ['FORCE'], () => ['RETRYCOUNT', oneOf(source, '0 3 7 -1')]]);
  const rest = source.chance(0.8) ? [...block, ...options] : [...options, ...block];
  return [
    'XNACK',
    source.chance(0.95) ? 's' : source.key(),
    'g',
    oneOf(source, 'SILENT fail FATAL'),
    ...rest,
  ];
}

/** An idle time is -1, short, or the time since 1970. */
function equalKindsOfIdleTime(one: Value, other: Value): boolean {
  const kindOf = (ms: number): number => (ms < 0 ? ms : Number(ms > 1e12));
  const reduced = (value: Value, at: number): unknown => {
    if ('items' in value) return [value.type, value.items.map(reduced)];
    return at === 2 && value.type === ':' ? kindOf(Number(value.text)) : value;
  };
  return JSON.stringify(reduced(one, 0)) === JSON.stringify(reduced(other, 0));
}

const read = (source: Source): string[] => ['XREADGROUP', 'GROUP', 'g', consumer(source), 'COUNT', '2'];

const releases: Group = {
  name: 'releases',
  commands: [
    () => ['XADD', 's', '1-*', 'f', 'v'],
    () => ['XGROUP', 'CREATE', 's', 'g', '0', 'MKSTREAM'],
    xnack,
    xnack,
    xnack,
    (source) => [...read(source), 'STREAMS', 's', oneOf(source, '> > 0')],
    (source) => [...read(source), 'CLAIM', '600000', 'STREAMS', 's', '>'],
    (source) =>
      source.pick([
        ['XCLAIM', 's', 'g', consumer(source), idle(source), id(source)],
        ['XAUTOCLAIM', 's', 'g', consumer(source), idle(source), id(source), 'COUNT', '2'],
      ]),
    (source) =>
      source.pick([
        ['XACK', 's', 'g', id(source)],
        ['XDELEX', 's', oneOf(source, 'KEEPREF DELREF ACKED'), 'IDS', '1', id(source)],
        ['XGROUP', 'DELCONSUMER', 's', 'g', consumer(source)],
        ['XGROUP', 'SETID', 's', 'g', '0'],
        ['XPENDING', 's', 'g'],
        ['XPENDING', 's', 'g', '-', '+', '20', consumer(source)],
      ]),
    (source) => ['XPENDING', 's', 'g', 'IDLE', idle(source), '-', '+', '20'],
  ],
  compare: { xreadgroup: equalKindsOfIdleTime, xpending: equalKindsOfIdleTime },
  sendUnchanged: ([name]) => name !== 'XNACK',
};

export const REDIS_88: readonly Group[] = [increments, releases];
