/** The linearizability assertion for tests. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { check } from './checker.ts';
import { explain } from './explain.ts';
import { type Operation, writeHistory } from './history.ts';

/**
 * Unless the history is linearizable, saves it to a file and throws an error that explains why. An undecided
 * search also counts as a failure.
 */
export function expectLinearizable(history: readonly Operation[]): void {
  const { verdict } = check(history);
  if (verdict === 'linearizable') return;
  const file = join(mkdtempSync(join(tmpdir(), 'kvorum-history-')), `${verdict}.jsonl`);
  writeHistory(file, { title: `${verdict}, saved for inspection`, operations: history });
  throw new Error(`${explain(history)}\n\nThe whole history: ${file}`);
}
