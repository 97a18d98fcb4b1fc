/**
 * kvorum as a library: the store, commands and files of a cluster's node, without a network. The exports are
 * in the order of docs/api.md.
 */
// For TypeScript programs that have Node's types installed but do not name them.
/// <reference types="node" preserve="true" />
export { open, Store } from './store.ts';
export type { StoreOptions, Persistence, Sync, Eviction } from './options.ts';
export type { Compression } from './compression.ts';
export type { Bytes } from './text.ts';
export type { SetOptions, StoredEntry, StoreStats } from './store.ts';
export type { RangeOptions } from './range.ts';
export { Batch, type BatchResult } from './batch.ts';
export { Transaction } from './transaction.ts';
export { List, Hash, MemberSet, SortedSet, type Scored, Counter } from './collections.ts';
export type { Argument } from './value-reply.ts';
export type { ExecuteOptions } from './store.ts';
export type { Value } from './value-reply.ts';
export type { Change, Target, WatchOptions } from './watch.ts';
export type { SnapshotInfo } from './snapshots.ts';
export type { Format, ImportFormat } from '../formats/format.ts';
export { StoreError, type StoreErrorCode, CommandError } from './errors.ts';
