/**
 * `--id auto` lets a node use one command line for its first start, for restarts and after losing its disk.
 *
 * ```
 *   the directory has a node id ─────────────────────────────────▶ use that id
 *   empty: new id ─▶ query all --peers ─┬─ all are empty ────────▶ bootstrap a cluster        (bootstrap.ts)
 *                                       ├─ one is in a cluster ──▶ join, replacing the member (joining.ts,
 *                                       └─ otherwise wait          at this address             succession.ts)
 * ```
 *
 * The names in `--peers` then name nodes rather than members (`node-name.ts`). Every node must be listed: if
 * an unlisted node held the data, the listed ones could not distinguish the loss of their disks from a first
 * start.
 */
import { asNodeId, type NodeId } from '../../raft/types.ts';
import { readClaim, readIdentity } from '../../wal/identity.ts';
import { nodeStorage } from '../../wal/node-storage.ts';
import type { Config } from '../config/config.ts';
import { isAutoId } from '../config/checks.ts';
import type { ConfigFile } from '../config/file.ts';
import { freshId } from '../reports/node-name.ts';
import type { Declarations } from './declarations.ts';

/** A configuration whose `id` is the node's actual id, never `auto`. */
export interface NodeConfig extends Config {
  /** With `--id auto`: the name of this node's entry in `--peers`. */
  readonly peerName?: NodeId;
  /** Both are missing without a configuration file. */
  readonly file?: ConfigFile | undefined;
  readonly declarations?: Declarations | undefined;
}

/** Replaces `auto` with the id stored in the data directory, or with a new one. Writes nothing. */
export async function withId(config: Config): Promise<NodeConfig> {
  if (!isAutoId(config)) return config;
  const peerName = config.peers?.find(({ url }) => url === config.httpUrl)?.id ?? asNodeId('node');
  return { ...config, id: asNodeId((await ownerOf(config.dataDir)) ?? freshId(peerName)), peerName };
}

/**
 * Returns the node id stored in the directory, or `null` if there is none or it is unreadable. In the latter
 * case, claiming the directory under its lock later fails with the actual error.
 */
function ownerOf(directory: string): Promise<string | null> {
  return readIdentity(nodeStorage, directory)
    .then(({ identity }) => identity.nodeId)
    .catch(async () => (await readClaim(nodeStorage, directory)).nodeId)
    .catch(() => null);
}
