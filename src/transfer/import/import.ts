/** One attempt of `kvorum import --follow` or `--scan`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CliError } from '../../common/cli-error.ts';
import type { Attempt } from '../attempt.ts';
import { checkResumption, preflight } from '../check/preflight.ts';
import { abilitiesOf } from '../cluster/abilities.ts';
import { cancelCutover, FORCED, requireNoCutover } from '../cutover/steps.ts';
import { removeFenceAt } from '../redis/release.ts';
import { failureOf } from '../redis/node.ts';
import { Copy, type ImportAttempt } from './copy.ts';
import { followNotifications } from './notifications.ts';
import { followReplication } from './replication.ts';

const TICK_MS = 1000;
/** A cutover that is open for this many ticks has lost its process. */
const ORPHAN_TICKS = 30;

/** Runs until it fails, or the attempt ends. */
export async function runImport(base: Attempt): Promise<void> {
  const attempt = { ...base, abilities: await abilitiesOf(base.link) };
  if (attempt.isFirst) await requirePreconditions(attempt);
  const copy = await Copy.open(attempt);
  const follow = attempt.flags.scan === true ? followNotifications : followReplication;
  await Promise.all([follow(attempt, copy), cancelOrphanedCutovers(attempt)]);
}

async function requirePreconditions(attempt: ImportAttempt): Promise<void> {
  const { reporter, isResumed } = attempt;
  const found = await (isResumed ? checkResumption : preflight)(attempt);
  reporter.note(`source: ${found.source}`);
  for (const warning of found.warnings) reporter.warn(warning);
  for (const item of found.unexamined) reporter.note(`not examined: ${item}`);
  if (found.errors.length > 0) throw new CliError(`${found.errors.join('\nkvorum: ')}; nothing was imported`);
}

/** Otherwise a cutover that is killed would leave Redis without failovers, or even paused. */
async function cancelOrphanedCutovers({
  copier,
  link,
  redis,
  reporter,
  flags,
  signal,
}: Attempt): Promise<void> {
  for (let [name, ticks] = ['', 0]; ; await sleep(TICK_MS, null, { signal })) {
    if (copier.cutover !== name) [name, ticks] = [copier.cutover, 0];
    const isComparing = flags.scan === true && (copier.behindMs?.() ?? Infinity) > TICK_MS;
    if (name === '' || name.startsWith(FORCED) || isComparing || ++ticks < ORPHAN_TICKS) continue;
    try {
      if ((await cancelCutover(link, name)) !== 'cancelled') continue;
      await removeFenceAt(redis.target, reporter.note, () => requireNoCutover(link));
      reporter.note('a cutover did not finish and was cancelled; Redis accepts writes again');
    } catch (error) {
      reporter.warn(`a cutover did not finish; run kvorum import --undo (${failureOf(error)})`);
    }
  }
}
