/**
 * A node has one name, such as `n1`. With `--id auto`, the id of its member is that name and a random suffix,
 * because an id ends with its data directory. Operators need only the name.
 */
import type { MemberAddress, NodeId } from '../../raft/types.ts';

const SUFFIX_DIGITS = 8;
const SUFFIX = /-[0-9a-f]{8}$/;
/** Leaves space for the suffix within the 64-character limit of an id. */
const NAME_CHARS_MAX = 55;

export function freshId(name: string): NodeId {
  return `${name.slice(0, NAME_CHARS_MAX)}-${crypto.randomUUID().slice(0, SUFFIX_DIGITS)}` as NodeId;
}

export function nodeNameOf(id: string): string {
  return id.replace(SUFFIX, '');
}

/** Returns the ids that `text` can mean. A name has two members while one replaces the other. */
export function idsNamed<Id extends string>(text: string, ids: readonly Id[]): Id[] {
  const exact = ids.filter((id) => id === text);
  return exact.length > 0 ? exact : ids.filter((id) => nodeNameOf(id) === text);
}

/** Replaces the ids in a text with the names of their nodes, unless that would be ambiguous. */
export function withNodeNames(text: string, ids: readonly string[]): string {
  return text.replaceAll(/[\w.-]+-[0-9a-f]{8}\b/g, (id) =>
    idsNamed(nodeNameOf(id), ids).join() === id ? nodeNameOf(id) : id,
  );
}

/** Looks up the URL that `--peers` gives a member, by its id or its name. */
export function peerUrls(peers: readonly MemberAddress[] | null): Pick<ReadonlyMap<NodeId, string>, 'get'> {
  const urls = new Map<string, string>(peers?.map(({ id, url }) => [id, url]));
  return { get: (id) => urls.get(id) ?? urls.get(nodeNameOf(id)) };
}
