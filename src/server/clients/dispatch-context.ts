/** The view of a connection that `dispatch.ts`, `multi.ts` and `select.ts` have. */
import type { Command, LocalCommand } from '../commands/context.ts';
import type { Identity } from './identity.ts';
import type { KeyWait } from './key-wait.ts';
import type { PipelinedConnection } from './pipeline.ts';
import type { WriteNumbers } from './write-numbers.ts';

export interface DispatchContext extends PipelinedConnection {
  readonly identity: Identity;
  readonly keyWait: KeyWait;
  readonly writeNumbers: WriteNumbers;
  readonly onlyListens: boolean;
  database: number;
  lastCommand: string;
  show(command: Command, args: readonly string[]): void;
  runLocal(command: LocalCommand, args: readonly string[], inTransaction?: boolean): void;
}
