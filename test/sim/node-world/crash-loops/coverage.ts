/** The situations that the seeds must reach. */
export const SITUATIONS = [
  'exception in a request',
  'abort in a request',
  'kill',
  'power loss',
  'partition',
  'stuck after crashes',
  'stuck after diverging',
  'restart while stuck',
  'stuck leader transfers leadership',
  'request rejected by a stuck node',
  'healed after crashes',
  'healed after diverging',
  'retry succeeds',
  'more memory succeeds',
  'skip committed',
  'skip with unknown outcome',
  'skip rejected: a member has applied the entry',
  'skip rejected: a member is not stuck',
  'skip on a single node',
  'two skips in one entry',
  'skips in two entries',
  'skipped session write is retried',
  'skip record found at startup',
  'skip record truncated',
] as const;

export type Situation = (typeof SITUATIONS)[number];
