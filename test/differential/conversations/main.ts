/**
 * Compares conversations of several connections on Redis and on a cluster. `../README.md` has the options.
 *
 * ```
 *   seed ──generate──▶ conversation ──record on Redis──▶ transcripts ──replay on kvorum──▶ difference ──shrink
 * ```
 */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { MAIN } from '../../support/build.ts';
import { numberOption } from '../../support/number-option.ts';
import { until } from '../../support/wait.ts';
import { RedisServer, serverVersion } from '../redis-server.ts';
import { shrink } from '../shrink.ts';
import { Server } from './connections.ts';
import type { Conversation } from './conversation.ts';
import { Deployment, type Placed, type Placement, PLACEMENTS } from './deployment.ts';
import { generate } from './generate.ts';
import { Allowances, INTENDED } from './intended.ts';
import { record } from './record.ts';
import { forRedis7 } from './redis-7.ts';
import { type Difference, replay, symptomOf } from './replay.ts';

/** No further attempt to shrink a conversation starts after this time. */
const SHRINK_MS_MAX = 20_000;
const FRAME_CHARACTERS_MAX = 200;

interface Trial {
  readonly seed: number;
  readonly conversation: Conversation;
  readonly placed: Placed;
}

interface Failure extends Trial {
  readonly difference: Difference;
}

const { values } = parseArgs({
  options: {
    conversations: { type: 'boolean' },
    seeds: { type: 'string', default: '200' },
    seed: { type: 'string', default: '1' },
    placement: { type: 'string', default: PLACEMENTS.join() },
    gateway: { type: 'boolean' },
    server: { type: 'string', default: 'redis-server' },
    dist: { type: 'string' },
    timeout: { type: 'string', default: '20' },
    lag: { type: 'string', default: '25' },
    concurrency: { type: 'string', default: '32' },
    differences: { type: 'string', default: '30' },
    forbid: { type: 'string', multiple: true, default: [] },
  },
});
const firstSeed = numberOption('seed', values.seed);
const seeds = Array.from({ length: numberOption('seeds', values.seeds) }, (_, at) => firstSeed + at);
const timeoutMs = 1000 * numberOption('timeout', values.timeout);
const lagMs = numberOption('lag', values.lag);
const concurrency = numberOption('concurrency', values.concurrency);
const shownMax = numberOption('differences', values.differences);
const placements = values.placement.split(',').map((name) => {
  const placement = PLACEMENTS.find((known) => known === name);
  if (placement === undefined) throw new Error(`no placement ${name}; there are ${PLACEMENTS.join(', ')}`);
  return placement;
});
const isRedis7 = serverVersion(values.server).includes(' v=7.0.');
const rules = INTENDED.filter(
  ({ where, matchesRedis7 = false }) =>
    !(isRedis7 && matchesRedis7) && !values.forbid.some((text) => where.includes(text)),
);

// Redis notices timeouts of blocked clients `hz` times a second. The slow log takes every command, so that
// its content does not depend on the machine's load.
await using redisProcess = await RedisServer.start(
  ['--databases', '16', '--hz', '500', '--slowlog-log-slower-than', '0'],
  null,
  values.server,
);
const redis = await Server.at('Redis', { path: redisProcess.path });
let runs = 0;
let frames = 0;

/** Removes what earlier conversations have left. */
async function reset({ servers }: Deployment): Promise<void> {
  const settings = 'CONFIG SET notify-keyspace-events Kg$ maxmemory-samples 5';
  await Promise.all(
    [redis, servers[0]!].flatMap((server) => [server.call('FLUSHALL'), server.call(settings)]),
  );
  const isReset = async (server: Server): Promise<boolean> =>
    (await server.call('PUBSUB NUMPAT')) === ':0' &&
    (await server.call('CONFIG GET maxmemory-samples')).includes('"5"') &&
    (await server.call('CONFIG GET notify-keyspace-events')).includes('K');
  await Promise.all(
    [redis, ...servers].map((server) => until(`${server.name} to be reset`, () => isReset(server))),
  );
}

async function findDifference(
  deployment: Deployment,
  conversation: Conversation,
  placed: Placed,
): Promise<Difference | null> {
  if (conversation.isExclusive) await reset(deployment);
  const prefix = `${placed.tag}${++runs}:`;
  const allowances = new Allowances(rules, placed);
  const recording = await record(conversation, { prefix, serverOf: () => redis }, allowances);
  for (const transcript of recording.transcripts.values()) frames += transcript.length;
  return replay(conversation, recording, { prefix, serverOf: placed.serverOf }, allowances, timeoutMs);
}

/** Runs the trials concurrently, and then the exclusive ones in turn. */
async function runAll<Item extends Trial>(
  trials: readonly Item[],
  run: (trial: Item) => Promise<void>,
): Promise<void> {
  const queue = trials.filter(({ conversation }) => !conversation.isExclusive).values();
  await Promise.all(
    Array.from({ length: concurrency }, async () => {
      for (const trial of queue) await run(trial);
    }),
  );
  for (const trial of trials) if (trial.conversation.isExclusive) await run(trial);
}

async function shrunk(
  deployment: Deployment,
  { conversation, placed, difference }: Failure,
): Promise<Difference> {
  const deadline = performance.now() + SHRINK_MS_MAX;
  let [steps, least] = [conversation.steps, difference];
  // A race does not repeat in every run, so a later pass may drop a step that an earlier one has kept.
  for (let before = Infinity; steps.length < before;) {
    before = steps.length;
    [steps, least] = await shrink(steps, least, async (fewer) => {
      if (performance.now() > deadline) return null;
      const found = await findDifference(deployment, { ...conversation, steps: fewer }, placed);
      return found !== null && symptomOf(found) === symptomOf(difference) ? found : null;
    });
  }
  return least;
}

function describe({ seed, conversation, placed }: Trial, difference: Difference): string {
  const { steps, connection, common, expected, actual } = difference;
  const names = [...new Set(steps.map((step) => step.connection))].sort();
  return [
    `\nseed ${seed}: ${symptomOf(difference)}${placed.isSharded ? `, with keys in ${placed.tag}` : ''}`,
    ...names.map(
      (name) => `  ${name} uses RESP${conversation.resp3.has(name) ? 3 : 2} at ${placed.serverOf(name).name}`,
    ),
    ...steps.map(
      (step) => `    ${step.connection}: ${step.kind === 'send' ? step.request : `(${step.kind})`}`,
    ),
    `  ${connection} receives`,
    ...common.map((frame) => `    both   ${frame}`),
    `    redis  ${expected?.text ?? '(nothing)'}`,
    `    kvorum ${actual}`,
  ]
    .map((line) => line.slice(0, FRAME_CHARACTERS_MAX))
    .join('\n');
}

async function compare(deployment: Deployment, placement: Placement): Promise<void> {
  const started = performance.now();
  const failures: Failure[] = [];
  frames = 0;
  await reset(deployment);
  const trials = seeds.map((seed) => ({
    seed,
    conversation: isRedis7 ? forRedis7(generate(seed)) : generate(seed),
    placed: deployment.place(placement, seed),
  }));
  await runAll(trials, async (trial) => {
    const difference = await findDifference(deployment, trial.conversation, trial.placed);
    if (difference === null) return;
    const symptom = symptomOf(difference);
    if (!failures.some((known) => symptomOf(known.difference) === symptom))
      console.log(
        `${placement}, seed ${trial.seed}: ${symptom}: ${difference.actual}`.slice(0, FRAME_CHARACTERS_MAX),
      );
    failures.push({ ...trial, difference });
  });
  const seconds = Math.round((performance.now() - started) / 1000);
  console.log(
    `${placement}: ${failures.length} of ${seeds.length} conversations differ (${frames} frames, ${seconds} s)`,
  );
  if (failures.length === 0) return;
  process.exitCode = 1;
  for (const warning of deployment.warnings()) console.log(`  ${warning}`);
  failures.sort((one, other) => one.difference.at - other.difference.at);
  const groups = [...Map.groupBy(failures, ({ difference }) => symptomOf(difference))];
  groups.sort(([, one], [, other]) => other.length - one.length);
  for (const [symptom, group] of groups)
    console.log(`  ${group.length} like seed ${group[0]!.seed}: ${symptom}`);
  await runAll(
    groups.slice(0, shownMax).map(([, group]) => group[0]!),
    async (failure) => console.log(describe(failure, await shrunk(deployment, failure))),
  );
}

for (const [shards, group] of Map.groupBy(placements, (placement) => (placement === 'shards' ? 2 : 1))) {
  await using deployment = new Deployment(shards);
  await deployment.start(
    values.dist === undefined ? MAIN : resolve(values.dist, 'cli/main.js'),
    lagMs,
    values.gateway,
  );
  for (const placement of group) await compare(deployment, placement);
}
redis.close();
