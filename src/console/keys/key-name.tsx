/** How the name and the type of a key appear in lists. */
import type { VNode } from 'preact';
import { shownKey } from '../base/bytes.ts';
import { LINKED_BYTES_MAX, linkToKey } from '../base/route.ts';
import { typeName } from './types.ts';

/** Lines break after separators where possible. `folder`: the beginning of the name, which is dimmed. */
export function KeyName({ name, folder = '' }: { name: string; folder?: string }): VNode {
  const dimmed = folder.split(/[:/]/).length - 1;
  const segments = shownKey(name).split(/(?<=[:/])/);
  return (
    <>
      <span class="muted">{segments.slice(0, dimmed).flatMap(breakable)}</span>
      {segments.slice(dimmed).flatMap(breakable)}
    </>
  );
}

function breakable(segment: string): (string | VNode)[] {
  return [segment, <wbr />];
}

export function KeyLink({ name }: { name: string }): VNode {
  if (name.length > LINKED_BYTES_MAX) return <span class="data">{shownKey(name)}</span>;
  return (
    <a class="data" href={linkToKey(name)}>
      <KeyName name={name} />
    </a>
  );
}

export function TypeBadge({ type }: { type: string }): VNode {
  return <span class={`badge ${type}`}>{typeName(type)}</span>;
}
