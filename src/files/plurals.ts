/** Counts with their nouns, for messages. */

export function counted(count: number, singular: string, plural?: string): string {
  return `${count} ${inflected(count, singular, plural)}`;
}

export function inflected(count: number, singular: string, plural: string = `${singular}s`): string {
  return count === 1 ? singular : plural;
}
