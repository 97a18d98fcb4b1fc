/** The names under which the console shows the members. */
import type { MemberView } from '../../server/console/views.ts';
import { withNodeNames } from '../../server/reports/node-name.ts';

/** Shortens the generated ids in a text, unless two members have the same name. */
export function named(text: string, members: readonly MemberView[]): string {
  return withNodeNames(
    text,
    members.map(({ id }) => id),
  );
}
