/** The parsed options of `kvorum lock` and `kvorum watch`, and their exit codes. Durations are in ms. */

/** 75 is `EX_TEMPFAIL` of sysexits.h. 125 to 127 are used as by `env` and `timeout`. */
export const EXIT = { locked: 75, lost: 76, failed: 125, notExecutable: 126, notFound: 127 } as const;

export interface ClientFlags {
  readonly url?: readonly string[];
  readonly user: string;
  readonly password?: string;
  readonly db: number;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}

export interface LockFlags extends ClientFlags {
  readonly ttl: number;
  readonly wait?: number;
  readonly limit: number;
  readonly conflictExitCode: number;
}

export interface WatchFlags extends ClientFlags {
  readonly json?: true;
  readonly state?: true;
  readonly previous?: true;
  readonly after?: string;
  readonly delay: number;
}
