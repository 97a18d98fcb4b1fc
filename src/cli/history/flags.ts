/** The options of `kvorum history` and `kvorum undo`, as commander parses them. */
import type { KeyFlags } from '../backup/source.ts';
import type { TargetFlags } from '../target/options.ts';
import type { JsonFlag } from '../visible.ts';

export interface SelectorFlags {
  readonly since?: string;
  readonly until?: string;
  readonly user?: readonly string[];
  readonly client?: readonly string[];
  readonly command?: readonly string[];
  readonly key?: readonly string[];
  readonly prefix?: readonly string[];
  readonly db?: string;
}

/** `user` selects changes, so `login` names the user who connects. */
export interface SourceFlags extends SelectorFlags, KeyFlags, Omit<TargetFlags, 'user'> {
  readonly login?: string;
  readonly memory?: string;
}

export interface HistoryFlags extends SourceFlags, JsonFlag {
  readonly summary?: true;
  readonly limit: string;
}

export interface UndoFlags extends SourceFlags, JsonFlag {
  readonly dryRun?: true;
  readonly yes?: true;
  readonly separately?: true;
  readonly toDb?: string;
  readonly allowEviction?: true;
}
