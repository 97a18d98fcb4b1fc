/**
 * `npm run bench -- commands` compares the CPU time of every command with Redis's. Each server is one node
 * that gets long pipelines. kvorum writes its log without syncing it, and Redis persists nothing. The report
 * goes to stdout, and progress to stderr. Needs Linux.
 *
 * ```
 * --redis PATH         the redis-server to compare with; by default the one on the PATH
 * --match REGEX        cases by their requests, such as "^PF" or "SINTER integers"
 * --sizes a,b          the numbers of elements in a value, and of keys; strings have 10 or 100 bytes for each
 * --ms N               CPU time of one pipeline; a case that seems too slow is measured again with longer ones
 * --all                prints every case, not only the worst
 * --kvorum PATH        another build: a built checkout, or its CLI entry file
 * ```
 */
import { fillRequests } from '../../test/support/steps/samples.ts';
import { stopProcess } from '../../test/support/processes.ts';
import { fail, matching, optionsOf, programAt, redisVersionAt } from '../options.ts';
import { CLI, freePorts, freshFolder, HOST, start, until } from '../processes.ts';
import { ask, type Server, serverOf, startKvorumSystem } from '../systems.ts';
import { allCases, extraData, removesData, usesData } from './cases.ts';
import { measure, type Setting, warmUp } from './measure.ts';
import { growsFaster, isNearLimit, type Measured, reportOf } from './report.ts';
import { pipelineOf, Subject } from './subject.ts';

/** How much longer the pipelines are each time that a case is measured again. */
const LONGER_FACTORS = [3, 8];
/**
 * V8 optimizes a command after thousands of calls, and shared code again whenever it meets another command.
 * So all cases run for this many pipelines' time before any is measured, except with large values.
 */
const WARM_UP_FACTOR = 5;
const WARM_UP_SIZE_MAX = 10_000;

const options = optionsOf({
  redis: { type: 'string', default: 'redis-server' },
  match: { type: 'string', default: '' },
  sizes: { type: 'string', default: '100,2000,100000' },
  ms: { type: 'string', default: '6' },
  all: { type: 'boolean', default: false },
  kvorum: { type: 'string', default: CLI },
});
const sizes = options.sizes.split(',').map(Number);
const pipelineMs = Number(options.ms);
const version = redisVersionAt('--redis', options.redis);
if (!sizes.every((size, at) => Number.isInteger(size) && size > (sizes[at - 1] ?? 9)))
  fail(`--sizes: ${options.sizes} is not a list of ascending whole numbers from 10 on`);
if (!(pipelineMs > 0)) fail(`--ms: ${options.ms} is not a positive number`);
const cases = matching(options.match, allCases(), ({ title }) => title);
const program = programAt(options.kvorum);
console.error(`comparing with Redis ${version} (--redis ${options.redis})`);

const node = await startKvorumSystem(1, {
  program,
  flags: ['--fsync', 'never', '--snapshot-bytes', '4gb', '--snapshot-entries', '10000000'],
});
const peer = await startRedis();
const [kvorum, redis] = [new Subject(node.leader), new Subject(peer)];
await warmUpSharedCode();
const results = cases.map((each): Measured => ({ case: each, bySize: new Map() }));
// An interrupted run still reports what it has measured.
process.on('exit', () => {
  console.log(`Redis ${version}, Node ${process.version}\n`);
  console.log(reportOf(results, sizes, { listsAll: options.all, isComplete: options.match === '' }));
});
for (const size of sizes) {
  console.error(`${size} elements, after ${Math.round(process.uptime())} s`);
  const due = results.filter((result) => size === sizes[0] || usesData(result.case));
  const setting = await fill(size);
  if (size <= WARM_UP_SIZE_MAX || size === sizes[0])
    for (const { case: each } of due)
      if (!removesData(each)) await warmUp(each, setting, WARM_UP_FACTOR * pipelineMs);
  for (const isLast of [false, true])
    await measureAll(
      due.filter((result) => removesData(result.case) === isLast),
      setting,
    );
}
await Promise.all([node.stop(), stopProcess(peer.process)]);
for (const subject of [kvorum, redis]) subject.close();

async function measureAll(due: readonly Measured[], setting: Setting): Promise<void> {
  const { size } = setting;
  for (const each of due) each.bySize.set(size, await measure(each.case, setting, pipelineMs));
  // A short measurement overstates the cost of code that V8 has not finished optimizing.
  for (const factor of LONGER_FACTORS)
    for (const each of due.filter((result) => isNearLimit(result, size) || growsFaster(result)))
      each.bySize.set(size, await measure(each.case, setting, factor * pipelineMs));
}

async function startRedis(): Promise<Server> {
  const [folder, [port = 0]] = [freshFolder('redis'), await freePorts(1)];
  const args = ['--bind', HOST, '--port', String(port), '--dir', folder, '--save', ''];
  const server = serverOf(port, () => start(options.redis, args, folder));
  await until('redis-server responds', () => ask(server, 'PING'));
  return server;
}

/** For a run with few cases. */
async function warmUpSharedCode(): Promise<void> {
  await kvorum.reconnect();
  for (const line of ['SET a 1', 'GET a', 'SUNIONSTORE b c', 'SMEMBERS b'])
    for (let left = 50; left > 0; left--)
      await kvorum.send(pipelineOf(Array.from({ length: 200 }, () => line.split(' '))));
}

async function fill(size: number): Promise<Setting> {
  const pipeline = pipelineOf([['FLUSHALL'], ...fillRequests(size), ...extraData(size)]);
  for (const subject of [kvorum, redis]) await subject.reconnect();
  // Redis may lack the modules for JSON and Bloom filters.
  await redis.send(pipeline);
  const error = /^-.*/m.exec(await kvorum.send(pipeline, Infinity));
  if (error !== null) fail(`cannot create values of ${size} elements: ${error[0]}`);
  await kvorum.settle();
  return { kvorum, redis, size, lease: await kvorum.call('KVORUM.LEASE', 'GRANT', '3600000') };
}
