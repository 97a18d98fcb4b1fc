/** The command line of the long-running tests, such as `npm run soak -- replicas`. */
import { parseArgs } from 'node:util';
import { nodeLogs } from './node-logs.ts';
import type { Cluster } from './nodes/cluster.ts';
import { numberOption } from './number-option.ts';

/** A failure whose message is a complete report. The run has kept the directories and logs of its nodes. */
export class SoakError extends Error {}

type Flags = Record<string, number | string | boolean>;
type Widened<Defaults> = {
  [Name in keyof Defaults]: Defaults[Name] extends boolean ? boolean : Defaults[Name];
};

/**
 * Parses the command line and calls `main`. Each of the `defaults` declares a flag and its type. `operands`
 * are the other arguments. A {@link SoakError} is printed without a stack, and sets the exit code to 1.
 */
export async function soak<Defaults extends Flags>(
  defaults: Defaults,
  main: (flags: Widened<Defaults>, operands: readonly string[]) => Promise<void>,
): Promise<void> {
  const typeOf = (name: string) => (typeof defaults[name] === 'boolean' ? 'boolean' : 'string');
  const options = Object.fromEntries(
    Object.keys(defaults).map((name) => [name, { type: typeOf(name) } as const]),
  );
  const { values, positionals } = parseArgs({ options, allowPositionals: main.length > 1 });
  const flags: Flags = { ...defaults };
  for (const [name, value = ''] of Object.entries(values))
    if (value !== String(defaults[name]))
      flags[name] = typeof defaults[name] === 'number' ? numberOption(name, String(value)) : value;
  try {
    await main(flags as Widened<Defaults>, positionals);
  } catch (error) {
    if (!(error instanceof SoakError)) throw error;
    console.error(error.message);
    process.exitCode = 1;
  }
}

/** Returns a function that returns true for this many minutes from now. */
export function forMinutes(minutes: number): () => boolean {
  const end = performance.now() + minutes * 60_000;
  return () => performance.now() < end;
}

/**
 * Runs `work`, and destroys the cluster even after a failure or a signal, because its directories are large.
 * An interrupted `work` continues, so the caller must exit the process.
 */
export async function destroyAfter<Result>(cluster: Cluster, work: () => Promise<Result>): Promise<Result> {
  const interrupted = new Promise<never>((_, reject) => process.on('SIGINT', reject).on('SIGTERM', reject));
  try {
    return await Promise.race([work(), interrupted]);
  } catch (error) {
    console.error(nodeLogs());
    throw error;
  } finally {
    await cluster.destroy();
  }
}
