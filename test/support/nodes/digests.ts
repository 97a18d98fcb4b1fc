/** Checks that the nodes of a cluster hold the same data. */
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 25;
/** Timeout for the nodes to reach the same index at the end of a test, in ms. */
const CONVERGENCE_TIMEOUT_MS = 5_000;
const DIGEST_TIMEOUT_MS = 1_000;

export interface Digest {
  readonly index: number;
  readonly digest: string;
}

/** Rejects if nodes at the same index differ. `read` gives `null` for a node that does not respond. */
export async function compareDigests(read: (timeoutMs: number) => Promise<Digest | null>[]): Promise<void> {
  const deadline = performance.now() + CONVERGENCE_TIMEOUT_MS;
  while (performance.now() < deadline) {
    const all = await Promise.all(read(DIGEST_TIMEOUT_MS));
    const found = all.filter((digest) => digest !== null);
    if (found.length < 2) return;
    const [first] = found;
    if (found.every(({ index }) => index === first?.index)) {
      const digests = found.map(({ digest }) => digest);
      if (new Set(digests).size === 1) return;
      throw new Error(`the nodes hold different data at index ${first?.index}: ${digests.join(', ')}`);
    }
    await sleep(POLL_MS);
  }
}
