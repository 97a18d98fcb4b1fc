/**
 * Formats of log entries, see `batch.ts`. Every release runs an entry by the rules of the entry's own format.
 * The newest format in a log is the version of its cluster: see `server/health/upgrade.ts`.
 */

/** The log format that every release can read. */
export const FORMAT_OF_ALL = 3;
export const FORMAT_WITH_PUTS = 4;
export const FORMAT_WITH_USERS = 5;
/**
 * This log format adds numbered databases, JSON documents, and the commands and options that came after Redis
 * 7.0.
 */
export const FORMAT_WITH_DATABASES = 6;
/** This log format adds slots, their migrations, and the tables that all shards of a cluster share. */
export const FORMAT_WITH_SHARDS = 7;
/**
 * This log format adds memory limits for requests, rollback of aborted requests, skipped requests, and the
 * behaviour of Redis 8.6.
 */
export const FORMAT_WITH_BUDGETS = 8;
/** This log format limits the steps of a request, and charges scripts for what their commands visit. */
export const FORMAT_WITH_STEP_LIMIT = 9;
/** Newest format that this release reads. */
export const FORMAT_MAX: number = FORMAT_WITH_STEP_LIMIT;

/** Whether commands accept the options that were added after Redis 7.0: see `DataCommand.newOption`. */
export function hasNewOptions({ format }: { readonly format: number }): boolean {
  return format >= FORMAT_WITH_DATABASES;
}

/** Whether commands behave as in Redis 8.6 where that differs from 7.0. */
export function followsRedis8({ format }: { readonly format: number }): boolean {
  return format >= FORMAT_WITH_BUDGETS;
}

/** Maximum number of databases that an entry can refer to. An empty database takes 130 KB. */
export const DATABASES_MAX = 1024;
