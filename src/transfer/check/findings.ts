/** The results of the checks before an import. */
import { failureOf } from '../redis/node.ts';

export class Findings {
  /** Describes Redis. */
  source = '';
  /** What prevents the import, and what the operator has to handle, each with its remedy. */
  readonly errors: string[] = [];
  readonly warnings: string[] = [];
  /** What could not be checked, and why. */
  readonly unexamined: string[] = [];

  /** Runs a check. If a server fails or rejects a request, the subject is listed as unexamined. */
  async examine(subject: string, check: () => Promise<void>): Promise<void> {
    await check().catch((error: unknown) => this.unexamined.push(`${subject} (${failureOf(error)})`));
  }
}
