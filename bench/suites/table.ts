/** The suites that `--suite` selects. */
import { type Verb, type Workload, workloadOf } from '../workloads.ts';
import { COLLECTIONS } from './collections.ts';
import { COSTS } from './costs.ts';
import { catchUp, growth, residentUnderLoad, restartAndSnapshot, restarts, type Scenario } from './sizes.ts';

export interface Suite {
  readonly workloads?: readonly Workload[];
  readonly scenarios?: readonly Scenario[];
}

const PIPELINED = { pipeline: 16 };

function cross(verbs: readonly Verb[], ...shapes: readonly Partial<Workload>[]): Workload[] {
  return shapes.flatMap((shape) => verbs.map((verb) => workloadOf(verb, shape)));
}

const types = cross(
  ['LPUSH', 'LRANGE', 'HSET', 'HGET', 'SADD', 'ZADD', 'ZSCORE', 'XADD', 'INCR', 'HSET small'],
  PIPELINED,
);
const clients = cross(['SET', 'GET'], ...[1, 10, 50, 250, 1000].map((count) => ({ clients: count })));
const values = cross(
  ['SET', 'GET'],
  ...[16, 2 ** 10, 2 ** 16, 2 ** 20].map((valueBytes) => ({ valueBytes, clients: 10 })),
);
const features = [
  ...cross(['GET'], { atFollowers: true }, { atFollowers: true, ...PIPELINED }),
  ...cross(['EVAL', 'MULTI', 'MULTI writes', 'PUBLISH', 'BLPOP'], {}),
  workloadOf('BLPOP', { clients: 1 }),
];

export const SUITES: ReadonlyMap<string, Suite> = new Map<string, Suite>([
  [
    'core',
    {
      workloads: [
        ...cross(['SET', 'GET'], { clients: 1 }, {}, PIPELINED),
        ...cross(['LPUSH', 'ZADD', 'HSET'], PIPELINED),
      ],
    },
  ],
  ['size', { scenarios: [{ nodes: 1, keys: 1e6, measure: restartAndSnapshot }] }],
  [
    'resident',
    {
      scenarios: [1, 3].map((nodes) => ({
        nodes,
        keys: 1e5,
        unit: 'keys under load',
        measure: residentUnderLoad,
      })),
    },
  ],
  ['restart', { scenarios: [{ nodes: 1, keys: 1e6, unit: 'keys to load', measure: restarts }] }],
  ['collections', { scenarios: COLLECTIONS }],
  ['costs', { scenarios: COSTS }],
  ['scripts', { workloads: cross(['EVAL empty', 'EVAL', 'EVALSHA limiter'], PIPELINED) }],
  ['clients', { workloads: clients }],
  ['features', { workloads: features }],
  ['types', { workloads: types }],
  ['json', { workloads: cross(['JSON.SET', 'JSON.SET path', 'JSON.GET path'], PIPELINED) }],
  ['values', { workloads: values }],
  ['wide', { workloads: [...clients, ...features, ...types, ...values] }],
  ['catch-up', { scenarios: [{ nodes: 3, keys: 1e6, measure: catchUp }] }],
  [
    'large',
    {
      scenarios: [
        { nodes: 1, keys: 5e6, measure: restartAndSnapshot },
        { nodes: 3, keys: 5e6, measure: catchUp },
      ],
    },
  ],
  ['growth', { scenarios: [{ nodes: 1, keys: 1e7, measure: growth }] }],
]);
