/** Checks before an import what will not fit or carry over. Changes nothing on either side. */
import type { TargetCapabilities } from '../../files/load.ts';
import { UNKNOWN_COMMAND } from '../../formats/replay/checks.ts';
import { sizeOf } from '../../server/health/alarms.ts';
import type { ClusterLink } from '../cluster/cluster-link.ts';
import { fieldsOf, infoOf, itemsOf } from '../../resp-client/replies.ts';
import type { Read } from '../data/scan.ts';
import { DataSet } from '../data/data-set.ts';
import type { Redis } from '../redis/redis.ts';
import { formatCount } from '../reporter.ts';

/** Settings that change what applications see. */
const SETTINGS: readonly string[] = ['maxmemory-policy', 'notify-keyspace-events'];
/** Modules that the cluster has built in, and Valkey's script engine. */
const BUILT_IN_MODULES: readonly string[] = ['rejson', 'json', 'bf', 'lua'];
/** Commands that only replicas, Sentinels and operators send. */
const OPERATOR_COMMAND =
  /^(?:psync|sync|replconf|replicaof|slaveof|failover|debug|module|cluster|config|bg|restore-)/;
/** Memory that a key takes in the cluster besides its bytes, and what Redis takes for it. */
const EXTRA_KEY_BYTES = 64;
/** The backlog should outlast a restart of this process. */
const BACKLOG_SECONDS_MIN = 60;

export interface Preflight {
  readonly source: string;
  /** What prevents the import, and what the operator has to handle, each with its remedy. */
  readonly errors: readonly string[];
  readonly warnings: readonly string[];
}

export async function preflight(
  redis: Redis,
  link: ClusterLink,
  abilities: TargetCapabilities,
  { scan = false }: { readonly scan?: boolean },
): Promise<Preflight> {
  const infos = await redis.each((node) => node.info('everything'));
  const [info = new Map<string, string>()] = infos;
  const { ask } = redis.primaries[0].node;
  const askCluster: Read = (requests) => link.ask(requests);
  const sum = (field: string): number =>
    infos.reduce((total, each) => total + Number(each.get(field) ?? 0), 0);
  const sizes = await DataSet.ofRedis(redis).sizes();
  const keys = [...sizes.values()].reduce((total, size) => total + size, 0);
  const version = info.get('redis_version') ?? '';
  const errors: string[] = [];
  const warnings: string[] = [];

  if (Number.parseInt(version, 10) < 7)
    errors.push(
      `Redis ${version} replicates relative TTLs; upgrade it to 7.0 or later, or import its snapshot file`,
    );
  for (const database of sizes.keys()) {
    const problem = await abilities.missingCapacity(database);
    if (problem !== null) errors.push(`Redis has keys in database ${database}, and ${problem}`);
  }
  const [bytes, limit] = [
    sum('used_memory_dataset'),
    Number(infoOf((await askCluster([['INFO', 'memory']]))[0]).get('maxmemory')),
  ];
  const memory = `Redis holds ${sizeOf(bytes)} of data, and the cluster has room for ${sizeOf(limit)}`;
  const remedy = 'give its nodes more --memory, or raise maxmemory';
  if (limit > 0 && keys > 0 && bytes > limit) errors.push(`${memory}; ${remedy}`);
  else if (limit > 0 && 2 * bytes + keys * EXTRA_KEY_BYTES > limit)
    warnings.push(`${memory}, where it may take twice as much; ${remedy}`);

  const modules = itemsOf((await ask([['MODULE', 'LIST']]))[0]).map(
    (module) => fieldsOf(module).get('name') as string,
  );
  const foreign = modules.filter((name) => !BUILT_IN_MODULES.includes(name.toLowerCase()));
  if (foreign.length > 0)
    warnings.push(
      `kvorum does not have the modules ${foreign.join(', ')}; if they hold data, delete it or pass --lossy`,
    );

  const used = new Set(
    infos.flatMap((each) =>
      [...each].flatMap(([name, value]) =>
        name.startsWith('cmdstat_') && !value.startsWith('calls=0,') ? name.slice('cmdstat_'.length) : [],
      ),
    ),
  );
  const missing = [...used].filter(
    (name) => !OPERATOR_COMMAND.test(name) && abilities.objection(name.split('|')) === UNKNOWN_COMMAND,
  );
  if (missing.length > 0)
    warnings.push(
      `clients have used commands that kvorum does not have: ${missing.sort().join(', ').replaceAll('|', ' ')}; change them before the cutover`,
    );

  const [users, ownUsers] = await Promise.all(
    [ask, askCluster].map(async (each) => (await each([['ACL', 'USERS']]))[0]),
  );
  const newUsers = itemsOf(users).filter((name) => !itemsOf(ownUsers).includes(name)) as string[];
  if (newUsers.length > 0)
    warnings.push(
      `users are not copied: ${newUsers.join(', ')}; send the cluster an ACL SETUSER for each line of ACL LIST`,
    );
  const scripts = sum('number_of_cached_scripts');
  if (scripts > 0)
    warnings.push(
      `${scripts} cached scripts are not copied; clients that do not handle NOSCRIPT need SCRIPT LOAD`,
    );
  for (const name of SETTINGS) {
    const [theirs, ours] = await Promise.all(
      [ask, askCluster].map(async (each) => itemsOf((await each([['CONFIG', 'GET', name]]))[0])[1]),
    );
    if (typeof theirs === 'string' && theirs !== ours)
      warnings.push(
        `${name} is not copied; if applications rely on it, send the cluster CONFIG SET ${name} "${theirs}"`,
      );
  }

  const backlogSeconds = Math.min(
    ...infos.map(
      (each) => Number(each.get('repl_backlog_size')) / (1024 * Number(each.get('instantaneous_input_kbps'))),
    ),
  );
  if (!scan && backlogSeconds < BACKLOG_SECONDS_MIN)
    warnings.push(
      `repl-backlog-size holds about ${backlogSeconds.toFixed(1)} s of writes, and a longer interruption restarts the copy; raise it at Redis`,
    );
  const product = info.has('valkey_version') ? `Valkey ${info.get('valkey_version')}` : `Redis ${version}`;
  const shards = redis.isCluster ? `, ${redis.primaries.length} primaries` : '';
  return { source: `${product}${shards}, ${formatCount(keys)} keys`, errors, warnings };
}
