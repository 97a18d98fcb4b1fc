/**
 * Notes that a node keeps beside its log. The first part is the client addresses of the other members, so
 * that the node can name them before it has heard them again. The second is the version that its cluster
 * begins at, until the log has it. No promise depends on the file: a missing or damaged one counts as empty,
 * and one that can't be written stays as it was.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { NodeId } from '../../raft/types.ts';
import { type ClientAddress, clientAddressIn } from '../../transport/identity.ts';

const FILE = 'notes.json';

interface Content {
  readonly clients: Readonly<Record<string, ClientAddress>>;
  readonly beginsAt: number | null;
}

export class Notes {
  readonly #path: string;
  readonly #clients: Map<string, ClientAddress>;
  #beginsAt: number | null;
  /** The newest write; one more may wait behind it. */
  #writing: Promise<void> = Promise.resolve();
  #writeWaits = false;

  private constructor(directory: string, { clients, beginsAt }: Content) {
    this.#path = join(directory, FILE);
    this.#clients = new Map(Object.entries(clients));
    this.#beginsAt = beginsAt;
  }

  static async open(directory: string): Promise<Notes> {
    const text = await readFile(join(directory, FILE), 'utf8').catch(() => '');
    return new Notes(directory, contentOf(text));
  }

  /** Returns where clients reached this member when it was last heard. */
  clientAddress(member: NodeId): ClientAddress | null {
    return this.#clients.get(member) ?? null;
  }

  /** Notes the client address of a member. Forgets the addresses of nodes that are not among `members`. */
  noteClientAddress(member: NodeId, given: ClientAddress, members: readonly NodeId[]): void {
    const address = clientAddressIn(given);
    if (isDeepStrictEqual(this.#clients.get(member), address)) return;
    this.#clients.set(member, address);
    for (const id of this.#clients.keys())
      if (id !== member && !members.some((other) => other === id)) this.#clients.delete(id);
    this.#write();
  }

  /** The version that a new cluster gets without an operator; `null` if the cluster has one. */
  get beginsAt(): number | null {
    return this.#beginsAt;
  }

  set beginsAt(version: number | null) {
    if (version === this.#beginsAt) return;
    this.#beginsAt = version;
    this.#write();
  }

  /** Resolves when everything is written, or could not be. */
  saved(): Promise<void> {
    return this.#writing;
  }

  #write(): void {
    if (this.#writeWaits) return;
    this.#writeWaits = true;
    this.#writing = this.#writing.then(async () => {
      this.#writeWaits = false;
      const content: Content = { clients: Object.fromEntries(this.#clients), beginsAt: this.#beginsAt };
      try {
        await writeFile(`${this.#path}.tmp`, `${JSON.stringify(content)}\n`, { mode: 0o600, flush: true });
        await rename(`${this.#path}.tmp`, this.#path);
      } catch {
        // For example a full disk, which has its own alarm.
      }
    });
  }
}

function contentOf(text: string): Content {
  const clients: Record<string, ClientAddress> = {};
  try {
    const { clients: given, beginsAt } = JSON.parse(text) as Record<string, unknown>;
    for (const [id, value] of Object.entries(given ?? {})) {
      const { host, port, tlsPort } = (value ?? {}) as Record<string, unknown>;
      if (typeof host === 'string' && typeof port === 'number')
        clients[id] = { host, port, ...(typeof tlsPort === 'number' ? { tlsPort } : {}) };
    }
    return { clients, beginsAt: typeof beginsAt === 'number' ? beginsAt : null };
  } catch {
    return { clients: {}, beginsAt: null };
  }
}
