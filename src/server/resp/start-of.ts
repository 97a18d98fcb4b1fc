/** Shortens what clients send for the logs that a node keeps in memory. */

/** Returns at most `bytesMax` bytes as a copy: a slice would keep the whole string in memory. */
export function startOf(bytes: string, bytesMax: number): string {
  return bytes.length <= bytesMax
    ? bytes
    : Buffer.from(bytes.slice(0, bytesMax), 'latin1').toString('latin1');
}
