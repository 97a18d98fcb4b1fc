/** Test fixture: the stores of three shards, whose backups and archives can be written at any step. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asIndex, asTerm, EntryType } from '../../raft/types.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { ChunkReader } from '../../store/migration/chunk-reader.ts';
import { NOTHING_COPIED } from '../../store/migration/departures.ts';
import { readLeaseUpdate } from '../../store/migration/lease-copies.ts';
import type { Ranges } from '../../store/slots/ranges.ts';
import { keySlot } from '../../store/slots/slot.ts';
import type { ShardRecord } from '../../store/slots/state.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { Harness, type Reply, snapshotOf } from '../../store/testing/harness.ts';
import { change } from '../../store/testing/moving.ts';
import { send } from '../../store/testing/participating.ts';
import { timestampOf } from '../../store/shard/timestamp.ts';
import { Archive } from '../archive.ts';
import { Cut } from '../cut.ts';
import { DirectoryTarget } from '../directory-target.ts';
import { encodeFile, type Header } from '../file.ts';
import { encodeEntries } from '../log-file.ts';
import { partOf, SHARDS_FILE } from '../shard-part.ts';
import { withShardSources } from '../shard-sources.ts';

export const NAMES = ['main', 's2', 's3'] as const;
export type Name = (typeof NAMES)[number];

/** A shard's state at one step. */
export interface Saved {
  readonly header: Header;
  readonly blocks: readonly Uint8Array[];
}

export class TestShards {
  readonly main: Harness;
  readonly s2: Harness;
  readonly s3: Harness;
  readonly #records: readonly ShardRecord[];
  /** Where each archive starts. */
  readonly #first: readonly Saved[];

  /** Each shard gets about a third of the slots. `digit`: distinguishes the ids of several clusters. */
  constructor(format: number = FORMAT_MAX, digit = 'a') {
    [this.main, this.s2, this.s3] = [new Harness(format), new Harness(format), new Harness(format)];
    this.#records = NAMES.map((name, at) => ({ name, clusterId: `${digit}${at}`.repeat(16), urls: [] }));
    this.main.run('config', 'set', 'cross-slot-requests', 'no');
    this.#first = NAMES.map((name) => this.save(name));
    const [first, ...others] = this.#records as [ShardRecord, ...ShardRecord[]];
    for (const own of others) {
      change(this[own.name as Name], { type: 'join', first, own });
      change(this.main, { type: 'add', own: first, added: own });
    }
    const common = { from: 0, commonVersion: 2, usersDeletedAt: 0, shards: this.#records, texts: [] };
    for (const other of [this.s2, this.s3]) change(other, { type: 'common', common });
    Array.from(this.migration('main', 's2', [[5500, 10_999]]));
    Array.from(this.migration('main', 's3', [[11_000, 16_383]]));
  }

  idOf(name: Name): string {
    return this.#records[NAMES.indexOf(name)]?.clusterId ?? '';
  }

  /** Advances all clocks. */
  tick(ms = 10): void {
    for (const name of NAMES) this[name].now += ms;
  }

  ownerOf(key: string): Name | undefined {
    return NAMES.find((name) => this[name].store.shard.owns(keySlot(key)));
  }

  /** Runs a command in the shard of its first argument. */
  run(command: string, key: string, ...args: string[]): Reply {
    return this[this.ownerOf(key) ?? 'main'].run(command, key, ...args);
  }

  copyLeases(): void {
    const { store } = this.main;
    for (const other of [this.s2, this.s3]) {
      const update = readLeaseUpdate(store, store.time, other.store.shard.leaseProgress);
      if (update !== null) change(other, { type: 'leases', update });
    }
  }

  /** Migrates slots, and yields after each log entry. */
  *migration(from: Name, to: Name, slots: Ranges): Generator<void, void> {
    const [source, target] = [this[from], this[to]];
    const id = `${from} ${source.payloads.length}`;
    const move = { id, from, to, slots, pauseMsMax: 200, bytesPerSecond: 0 };
    yield change(target, { type: 'open', move });
    yield change(target, { type: 'begin' });
    const arrival = target.store.shard.receiving;
    if (arrival === null) throw new Error('the migration has not started');
    const of = { to: this.idOf(to), attempt: arrival.attempt };
    yield change(source, { type: 'offer', of, move });
    const reader = new ChunkReader(id, 1024);
    const take = (): void => {
      const departure = source.store.shard.state?.departure ?? null;
      if (departure === null) throw new Error('the slots were not offered');
      change(target, { type: 'take' }, source.store.readChunk(reader, departure, arrival.position));
    };
    while (arrival.position.cursor !== null) yield take();
    yield change(source, { type: 'release', of, change: 0, bytesMax: 1_000_000 });
    while (target.store.shard.receiving !== null) yield take();
    const outcome = { ...NOTHING_COPIED, outcome: 'done', keys: arrival.keys } as const;
    yield change(source, { type: 'end', of, outcome, time: timestampOf(target.store) });
    yield change(target, { type: 'told', attempt: arrival.attempt, pauseMs: 0 });
    yield change(source, { type: 'sweep' });
  }

  save(name: Name): Saved {
    const { store, now: time } = this[name];
    const [clusterId, last, shard] = [this.idOf(name), store.appliedIndex, partOf(store)];
    const header = { kind: 'backup', clusterId, first: 1, last, time, shard } as const;
    return { header, blocks: snapshotOf(store) };
  }

  /**
   * Writes the shard's whole log, as `--backup-to` would have until now. `addsEntry`: whether it adds the
   * entry that proves the log complete.
   */
  async archive(root: string, name: Name, addsEntry = true): Promise<void> {
    const shard = this[name];
    const { store, payloads, now: time } = shard;
    if (addsEntry && store.hasTimestamps) {
      shard.now++;
      send(shard, { type: 'forget', ids: [], time: 0 });
    }
    const archive = new Archive(new DirectoryTarget(root), this.idOf(name));
    const { header, blocks } = this.#first[NAMES.indexOf(name)] as Saved;
    await archive.write(header, encodeFile(header, blocks));
    const last = store.appliedIndex;
    const log: Header = { kind: 'log', clusterId: header.clusterId, first: 1, last, time };
    const entries = payloads.map((payload, at) => ({
      index: asIndex(at + 1),
      term: asTerm(1),
      type: EntryType.batch,
      payload,
    }));
    await archive.write(log, encodeFile(log, encodeEntries(entries)));
    const status = { node: 'n1', writtenAt: time, everyMs: 1, backupTime: header.time, last, time };
    await archive.writeWriterStatus({ ...status, shard: partOf(store) });
  }
}

/** Writes the files of `kvorum backup` into an existing directory. */
export async function writeBackup(directory: string, shards: readonly Saved[]): Promise<string> {
  const listed = [];
  for (const { header, blocks } of shards) {
    const file = `${header.shard?.name}.backup`;
    await writeFile(join(directory, file), encodeFile(header, blocks));
    listed.push({ file, slots: header.shard?.slots, time: header.time });
  }
  await writeFile(join(directory, SHARDS_FILE), JSON.stringify(listed));
  return directory;
}

export function withCut<T>(
  locations: string | readonly string[],
  until: number | null,
  use: (cut: Cut) => Promise<T>,
): Promise<T> {
  return withShardSources([locations].flat(), until, async (sources) => use(await Cut.read(sources)));
}

/** Loads every shard, as one `kvorum restore --shard` each would. */
export async function loadAll(cut: Cut): Promise<StateMachine[]> {
  const stores: StateMachine[] = [];
  for (const name of cut.names) stores.push((await cut.load(name)).store);
  return stores;
}
