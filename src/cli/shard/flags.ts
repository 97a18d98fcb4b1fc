/** The options of `kvorum shard`. */
import type { TargetFlags } from '../target/options.ts';

/** Flags as commander parses them. */
export interface ShardFlags extends TargetFlags {
  readonly json?: true;
  readonly check?: true;
  readonly wait?: boolean;
  readonly maxPause?: string;
  readonly rate?: string;
  readonly dryRun?: true;
  readonly empty?: readonly string[];
  readonly yesIAcceptDataLoss?: true;
}
