/**
 * `--id auto`: one command line for the first start of a node, for restarts, and for a start after the loss
 * of its disk.
 *
 * ```
 *   the directory has an owner ───────────────────────────────▶ that id
 *   empty: a new id ─▶ ask all of --peers ─┬─ all are empty ───▶ found a cluster             (founding.ts)
 *                                          ├─ one has a cluster ▶ join, in the place of the   (joining.ts,
 *                                          └─ otherwise wait      member at this address       succession.ts)
 * ```
 *
 * The entries of `--peers` then name places, not members. Every node must have a place there: founders can't
 * tell a first start from the loss of their own disks while a node that they don't know of holds the data.
 */
import { randomBytes } from 'node:crypto';
import { asNodeId, type NodeId } from '../../raft/types.ts';
import { readClaim, readIdentity } from '../../wal/identity.ts';
import { nodeStorage } from '../../wal/node-storage.ts';
import { type Config, isAutoId } from '../config.ts';

const RANDOM_BYTES = 4;
/** Leaves room for the random part in the 64 characters of an id. */
const PLACE_CHARS_MAX = 55;

/** Settings in which `id` is the real id of the node. */
export interface NodeConfig extends Config {
  /** With `--id auto`: the name of this node's entry in `--peers`. */
  readonly place?: NodeId;
}

/** Replaces `auto` by the id in the data directory, or by a new one. Writes nothing. */
export async function withId(config: Config): Promise<NodeConfig> {
  if (!isAutoId(config)) return config;
  const place = config.peers?.find(({ url }) => url === config.httpUrl)?.id ?? asNodeId('node');
  return { ...config, id: asNodeId((await ownerOf(config.dataDir)) ?? freshId(place)), place };
}

export function freshId(place: string): NodeId {
  return asNodeId(`${place.slice(0, PLACE_CHARS_MAX)}-${randomBytes(RANDOM_BYTES).toString('hex')}`);
}

/** `null` also for a directory that can't be read: claiming it, under its lock, fails with the reason. */
function ownerOf(directory: string): Promise<string | null> {
  return readIdentity(nodeStorage, directory)
    .then(({ identity }) => identity.nodeId)
    .catch(async () => (await readClaim(nodeStorage, directory)).nodeId)
    .catch(() => null);
}
