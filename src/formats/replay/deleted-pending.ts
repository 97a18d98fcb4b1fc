/**
 * Finds pending IDs of deleted stream entries in an append-only file that was rewritten as commands. The file
 * claims them with FORCE, which has no effect without the entry, so they are lost, also when Redis loads it.
 *
 * A rewrite lists each stream as its XADDs, one XSETID, and then its groups.
 */
import type { Command } from '../commands.ts';
import { rebuiltReleases } from './released-entries.ts';

/** Bounds the memory for one stream. */
const IDS_MAX = 1_000_000;
const CONSEQUENCE = 'the import drops such IDs, as Redis does when it loads this file; a snapshot keeps them';
const FOUND = `a consumer group has a pending ID whose entry was deleted: ${CONSEQUENCE}`;
const POSSIBLE = `a stream is too long to check for pending IDs of deleted entries: ${CONSEQUENCE}`;

export class DeletedPending {
  #key: string | undefined;
  readonly #ids = new Set<string>();
  #hasAllEntries = false;

  /** Call for each command of the file, in order. Returns a warning, or null. */
  warningFor(args: Command): string | null {
    const [name, key, id = ''] = args;
    if (name === 'XGROUP') return null;
    if (name === 'XADD') {
      if (key !== this.#key || this.#hasAllEntries) this.#ids.clear();
      this.#key = key;
      this.#hasAllEntries = false;
      if (this.#ids.size < IDS_MAX) this.#ids.add(id);
    } else if (key !== this.#key) this.#key = undefined;
    else if (name === 'XSETID') this.#hasAllEntries = true;
    else if (this.#hasAllEntries && pendingIds(args).some((each) => !this.#ids.has(each)))
      return this.#ids.size < IDS_MAX ? FOUND : POSSIBLE;
    return null;
  }
}

/** Only a rewrite ends XCLAIM with FORCE. A later XCLAIM of a deleted entry is meant to remove its ID. */
function pendingIds(args: Command): Command {
  return args[0] === 'XCLAIM' && args.at(-1) === 'FORCE' ? args.slice(5, 6) : (rebuiltReleases(args) ?? []);
}
