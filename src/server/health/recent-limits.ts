/** The findings of `kvorum doctor` about the limits that a node's clients have hit. */
import { RECENT_MS, type RecentLimit } from '../activity/limit-log.ts';
import { LIMITS } from '../activity/limits.ts';
import type { Finding } from './finding.ts';

export function judgeLimits(recent: readonly RecentLimit[]): Finding[] {
  if (recent.length === 0)
    return [
      { topic: 'limits', level: 'ok', message: `no client has hit a limit in ${RECENT_MS / 60_000} minutes` },
    ];
  return recent.map(({ cause, detail, source, count, agoMs }) => {
    const { summary, remedy, isOftenProbed = false } = LIMITS[cause];
    const when = `${count === 1 ? 'once,' : `${count} times, most recently`} ${Math.round(agoMs / 1000)} s ago`;
    const fields = Object.entries(source).flatMap(([name, value]) =>
      value === '' ? [] : `${name} ${value}`,
    );
    const message = `${summary} (${detail}): ${[when, ...fields].join(', ')}`;
    return { topic: 'limits', level: isOftenProbed ? 'ok' : 'warning', message, remedy };
  });
}
