/**
 * The scripts that EVAL_RO has run on this node, and that are not in the replicated cache yet. A read can't
 * add them itself, so the node proposes them afterwards. Until then, only its own reads may see them.
 */

/** Beyond these limits, the oldest script is forgotten. */
const PENDING_SCRIPTS_MAX = 500;
const PENDING_BYTES_MAX: number = 4 * 1024 * 1024;

export class PendingScripts {
  readonly #bodies = new Map<string, string>();
  #bytes = 0;

  get(sha: string): string | undefined {
    return this.#bodies.get(sha);
  }

  add(sha: string, body: string): void {
    this.delete(sha);
    this.#bytes += body.length;
    for (const oldest of this.#bodies.keys()) {
      if (this.#bodies.size < PENDING_SCRIPTS_MAX && this.#bytes <= PENDING_BYTES_MAX) break;
      this.delete(oldest);
    }
    this.#bodies.set(sha, body);
  }

  delete(sha: string): void {
    this.#bytes -= this.get(sha)?.length ?? 0;
    this.#bodies.delete(sha);
  }

  clear(): void {
    this.#bodies.clear();
    this.#bytes = 0;
  }
}
