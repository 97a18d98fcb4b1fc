/**
 * The routing tips of COMMAND, which tell a cluster client how to fan a command out and merge the replies.
 */
import type { CommandSpec, DataCommand } from '../../store/command.ts';

type Policies = readonly [request: string, response?: string];

const BY_MERGE: Readonly<Record<NonNullable<DataCommand['merge']>, Policies>> = {
  count: ['all_shards', 'agg_sum'],
  keys: ['all_shards'],
  scan: ['special', 'special'],
  anyKey: ['all_shards', 'special'],
};

/** Only the strategies whose pieces do not depend on each other. */
const BY_SPLIT: Readonly<Record<string, Policies>> = {
  inKeyOrder: ['multi_shard'],
  sum: ['multi_shard', 'agg_sum'],
  ok: ['multi_shard', 'all_succeeded'],
};

/**
 * A proxy fans commands out itself, so it gives no tips. With one shard, a client must not split a command by
 * slots, because the whole command is atomic.
 */
export function routingTips(spec: CommandSpec, isProxy: boolean, isSharded: boolean): string[] {
  const policies = isProxy || spec.name.startsWith('kvorum.') ? undefined : policiesOf(spec, isSharded);
  return (policies ?? []).map((policy, at) => `${at === 0 ? 'request' : 'response'}_policy:${policy}`);
}

function policiesOf(
  spec: CommandSpec & Pick<DataCommand, 'merge' | 'split'>,
  isSharded: boolean,
): Policies | undefined {
  const { merge, split, scope, name } = spec;
  if (split !== undefined) return isSharded && split.repeats !== true ? BY_SPLIT[split.strategy] : undefined;
  if (scope === 'allKeys') return merge === undefined ? ['all_shards', 'all_succeeded'] : BY_MERGE[merge];
  if (scope !== 'everyShard') return undefined;
  return ['all_shards', name === 'script|exists' ? 'agg_logical_and' : 'all_succeeded'];
}
