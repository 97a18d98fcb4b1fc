/** One line of `kvorum doctor`. */

export interface Finding {
  readonly topic:
    | 'disk'
    | 'memory'
    | 'files'
    | 'clock'
    | 'backups'
    | 'network'
    | 'settings'
    | 'users'
    | 'addresses'
    | 'versions'
    | 'members'
    | 'shards'
    | 'slots'
    | 'migrations'
    | 'transactions'
    | 'limits'
    | 'alarms';
  readonly level: 'ok' | 'warning' | 'error';
  readonly message: string;
  /** Present if the level is not `ok`, and for a limit that clients may only have probed. */
  readonly remedy?: string;
}

/** Returns a finding that is a warning if `bad`. */
export function finding(topic: Finding['topic'], message: string, bad: boolean, remedy: string): Finding {
  return bad ? { topic, level: 'warning', message, remedy } : { topic, level: 'ok', message };
}
