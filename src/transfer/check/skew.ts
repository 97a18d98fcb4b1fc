/**
 * Checks that keys will expire at the target when they would have at the source.
 *
 * The check, the start of a transfer and the cutover compare the cluster's clock with that of every primary,
 * and accept one second plus the uncertainty of the round trips. `--cutover --force` does not contact Redis,
 * so it compares no clocks. If Redis has neither TIME nor `server_time_usec` in INFO, its clock is reported
 * as not examined, and `kvorum compare` assumes that it has this machine's time.
 */
import { CliError } from '../../common/cli-error.ts';
import { type Clock, describeLead, LOCAL_CLOCK, readClock } from '../data/clocks.ts';
import type { DataSet } from '../data/data-set.ts';
import type { Read } from '../data/scan.ts';
import type { Note } from '../reporter.ts';
import { Findings } from './findings.ts';

const REMEDY = 'synchronize the clocks, for example with NTP';

interface Transfer {
  readonly source: DataSet;
  readonly target: DataSet;
  readonly isByScan: boolean;
  readonly isLossy: boolean;
}

/** Returns whether keys would expire early. That is an error, unless the transfer is lossy. */
export async function checkSkew(
  { source, target, isByScan, isLossy }: Transfer,
  found: Findings,
): Promise<boolean> {
  const [sources, targets] = [await clocksOf(source, isByScan, found), await clocksOf(target, false, found)];
  const [early, late] = [describeLead(targets, sources), describeLead(sources, targets)];
  if (late !== null)
    found.warnings.push(`${late}, so keys with a TTL would expire that much later; ${REMEDY}`);
  if (early === null) return false;
  const problem = `${early}, so keys and hash fields with a TTL would expire that much earlier; ${REMEDY}`;
  const losesKeys = await source.hasTtls();
  if (losesKeys && !isLossy) found.errors.push(`${problem}, or accept that with --lossy`);
  else found.warnings.push(problem);
  return losesKeys;
}

/** Like {@link checkSkew}, but throws its error. */
export async function requireHarmlessSkew(transfer: Transfer, warn: Note): Promise<boolean> {
  const found = new Findings();
  const losesKeys = await checkSkew(transfer, found);
  if (found.errors.length > 0) throw new CliError(found.errors.join('; '));
  for (const warning of found.warnings) warn(warning);
  for (const item of found.unexamined) warn(`not examined: ${item}`);
  return losesKeys;
}

/**
 * For the import or export of a file. Only warns, because the clock at the other end of the copy is unknown,
 * and this machine's may be the wrong one. Returns how far the server's clock is ahead.
 */
export async function warnOfSkew(read: Read, note: Note): Promise<number> {
  const clock = await readClock('the server', read);
  if (clock === null) return 0;
  const lead = describeLead([clock], [LOCAL_CLOCK]) ?? describeLead([LOCAL_CLOCK], [clock]);
  if (lead === null) return 0;
  note(
    `warning: ${lead}. A file has absolute expiry times, so keys expire early at a server whose clock is ahead of their source's; ${REMEDY}`,
  );
  return clock.offsetMs;
}

async function clocksOf(data: DataSet, isByScan: boolean, found: Findings): Promise<Clock[]> {
  const clocks = await Promise.all(
    data.parts.map(async (part) => {
      if (isByScan && (await data.expirySourceAt(part)) === 'local clock') return LOCAL_CLOCK;
      const clock = await readClock(part.name, part.ask);
      if (clock === null)
        found.unexamined.push(`the clock of ${part.name} (it rejects TIME, and INFO omits it)`);
      return clock;
    }),
  );
  return clocks.filter((clock) => clock !== null);
}
