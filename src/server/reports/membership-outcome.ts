/** The result of an operator's request to change the cluster. */
import type { MembershipRejection } from '../../raft/types.ts';

/** The result of a membership change. */
export type MembershipOutcome =
  | { readonly ok: true }
  | { readonly ok: false; readonly reason: MembershipRejection; readonly message: string };
