/**
 * Decides whether a history of transactions on append-only lists is strictly serializable.
 *
 * Every element is unique, so the final contents of a list show the order of all appends to it, and the
 * length that a transaction saw shows its place in that order (the idea of Elle; Kingsbury & Alvaro, 2020).
 * No search is needed: the history is strictly serializable exactly if these dependencies have no cycle.
 *
 * | dependency | from | to |
 * |---|---|---|
 * | write-write, write-read | the writer of the last element that a transaction found | that transaction |
 * | read-write | a transaction that only read a list | the writer of the next element |
 * | real time | a transaction | those that were sent after its reply |
 * | connection | an acknowledged transaction | those that follow it on its connection |
 *
 * Takes O(n log n) time. `../../support/linearizability/checker.ts` handles any commands, but has to search.
 */

export type Step =
  | { readonly type: 'append'; readonly key: string; readonly element: string }
  | { readonly type: 'read'; readonly key: string; readonly elements: readonly string[] }
  | { readonly type: 'length'; readonly key: string; readonly length: number };

export interface Transaction {
  /** The transactions of one connection must be listed in the order in which they were sent. */
  readonly connection: number;
  readonly invoked: number;
  /** Ignored if the outcome is unknown, because such a transaction may take effect at any later time. */
  readonly returned: number;
  readonly outcome: 'committed' | 'aborted' | 'unknown';
  /** With an unknown outcome: the appends, and the reads that must have held if it has committed. */
  readonly steps: readonly Step[];
}

export type Lists = ReadonlyMap<string, readonly string[]>;

export interface Anomaly {
  readonly kind:
    | 'duplicated append'
    | 'unknown element'
    | 'aborted append'
    | 'lost append'
    | 'partial transaction'
    | 'aborted read'
    | 'incompatible read'
    | 'not isolated'
    | 'cycle';
  readonly evidence: string;
}

interface Edge {
  readonly from: number;
  readonly to: number;
  readonly reason: string;
}

const REAL_TIME = 'real time';

/** Returns the first anomaly, or null. `final` is the state after all transactions have ended. */
export function findAnomaly(history: readonly Transaction[], final: Lists): Anomaly | null {
  return new Analysis(history, final).run();
}

class Analysis {
  readonly #history: readonly Transaction[];
  readonly #final: Lists;
  /** By element: its key, the index of its transaction, and its position in the final list or -1. */
  readonly #appends = new Map<string, { readonly key: string; readonly writer: number; position: number }>();
  /** The first nodes are the transactions. The others are points in time. */
  readonly #edges: Edge[] = [];

  constructor(history: readonly Transaction[], final: Lists) {
    this.#history = history;
    this.#final = final;
    history.forEach(({ steps }, writer) => {
      for (const step of steps) {
        if (step.type !== 'append') continue;
        if (this.#appends.has(step.element)) throw new Error(`the element ${step.element} is not unique`);
        this.#appends.set(step.element, { key: step.key, writer, position: -1 });
      }
    });
  }

  run(): Anomaly | null {
    const misplaced = this.#locateElements();
    if (misplaced !== null) return misplaced;
    const applied: number[] = [];
    for (const [index, { outcome, steps }] of this.#history.entries()) {
      const elements = steps.flatMap((step) => (step.type === 'append' ? step.element : []));
      const missing = elements.filter((element) => this.#appends.get(element)!.position < 0);
      const hasEffect = missing.length < elements.length;
      if (outcome !== 'committed' && !hasEffect) continue;
      if (outcome === 'aborted') return this.#anomaly('aborted append', index, 'has taken effect');
      if (missing.length > 0)
        return this.#anomaly(hasEffect ? 'partial transaction' : 'lost append', index, `lost ${missing[0]}`);
      const anomaly = this.#addDependencies(index);
      if (anomaly !== null) return anomaly;
      applied.push(index);
    }
    this.#addConnectionOrder(applied);
    const cycle = findCycle(this.#addRealTime(applied), this.#edges);
    if (cycle === null) return null;
    const lines = cycle
      .filter(({ from }) => from < this.#history.length)
      .map(({ from, reason }) => `${this.#describe(from)} precedes the next (${reason})`);
    return { kind: 'cycle', evidence: lines.join('\n') };
  }

  #locateElements(): Anomaly | null {
    for (const [key, elements] of this.#final)
      for (const [position, element] of elements.entries()) {
        const append = this.#appends.get(element);
        if (append?.key !== key) return { kind: 'unknown element', evidence: `${key} contains ${element}` };
        if (append.position >= 0)
          return this.#anomaly('duplicated append', append.writer, `appended ${element} twice`);
        append.position = position;
      }
    return null;
  }

  #addDependencies(index: number): Anomaly | null {
    /** By key: the length of the list before the transaction, and the number of its own appends so far. */
    const lists = new Map<string, { readonly before: number; appended: number }>();
    for (const step of this.#history[index]!.steps) {
      const anomaly = step.type === 'append' ? null : this.#checkRead(index, step);
      if (anomaly !== null) return anomaly;
      const length = this.#lengthBefore(step);
      const list = lists.get(step.key) ?? { before: length, appended: 0 };
      lists.set(step.key, list);
      if (length !== list.before + list.appended)
        return this.#anomaly('not isolated', index, `found ${step.key} at two different states`);
      if (step.type === 'append') list.appended++;
    }
    for (const [key, { before, appended }] of lists) {
      const [previous, next] = [this.#writerAt(key, before - 1), this.#writerAt(key, before)];
      const reason = `${appended > 0 ? 'write-write' : 'write-read'} on ${key}`;
      if (previous !== undefined) this.#edges.push({ from: previous, to: index, reason });
      if (next !== undefined && appended === 0)
        this.#edges.push({ from: index, to: next, reason: `read-write on ${key}` });
    }
    return null;
  }

  #lengthBefore(step: Step): number {
    if (step.type === 'append') return this.#appends.get(step.element)!.position;
    return step.type === 'read' ? step.elements.length : step.length;
  }

  /** Every read must return a prefix of the final list. */
  #checkRead(index: number, step: Step): Anomaly | null {
    const final = this.#final.get(step.key) ?? [];
    const stray = step.type === 'read' ? step.elements.find((each, at) => each !== final[at]) : undefined;
    if (stray === undefined && this.#lengthBefore(step) <= final.length) return null;
    const writer = this.#history[this.#appends.get(stray ?? '')?.writer ?? -1];
    const kind = writer?.outcome === 'aborted' ? 'aborted read' : 'incompatible read';
    return this.#anomaly(kind, index, `contradicts the final ${step.key}: ${final.join()}`);
  }

  #writerAt(key: string, position: number): number | undefined {
    const element = this.#final.get(key)?.[position];
    return element === undefined ? undefined : this.#appends.get(element)!.writer;
  }

  #addConnectionOrder(applied: readonly number[]): void {
    const latest = new Map<number, number>();
    for (const index of applied) {
      const { connection, outcome } = this.#history[index]!;
      const from = latest.get(connection);
      if (from !== undefined) this.#edges.push({ from, to: index, reason: 'connection' });
      if (outcome === 'committed') latest.set(connection, index);
    }
  }

  /**
   * Adds a chain of nodes, one for the time of each reply, which keeps the number of edges linear. Returns
   * the number of all nodes.
   */
  #addRealTime(applied: readonly number[]): number {
    const history = this.#history;
    const replies = applied
      .filter((index) => history[index]!.outcome === 'committed')
      .sort((a, b) => history[a]!.returned - history[b]!.returned);
    const add = (from: number, to: number): void => void this.#edges.push({ from, to, reason: REAL_TIME });
    replies.forEach((index, at) => {
      add(index, history.length + at);
      if (at > 0) add(history.length + at - 1, history.length + at);
    });
    let earlier = 0;
    for (const index of applied.toSorted((a, b) => history[a]!.invoked - history[b]!.invoked)) {
      while (earlier < replies.length && history[replies[earlier]!]!.returned < history[index]!.invoked)
        earlier++;
      if (earlier > 0) add(history.length + earlier - 1, index);
    }
    return history.length + replies.length;
  }

  #anomaly(kind: Anomaly['kind'], index: number, what: string): Anomaly {
    return { kind, evidence: `${this.#describe(index)} ${what}` };
  }

  #describe(index: number): string {
    const { connection, invoked, returned, outcome, steps } = this.#history[index]!;
    const texts = steps.map((step) => {
      const value =
        step.type === 'append' ? step.element : step.type === 'read' ? step.elements : step.length;
      return `${step.type} ${step.key} ${JSON.stringify(value)}`;
    });
    const time = `${invoked.toFixed(1)} to ${returned.toFixed(1)}`;
    return `(${texts.join('; ')}: ${outcome}, connection ${connection}, ${time})`;
  }
}

/** Returns the edges of a short cycle, or null if the graph has none. */
function findCycle(nodes: number, edges: readonly Edge[]): Edge[] | null {
  const outgoing = Map.groupBy(edges, ({ from }) => from);
  // Remove nodes without predecessors for as long as there are any.
  const predecessors = new Uint32Array(nodes);
  for (const { to } of edges) predecessors[to]!++;
  const removed = [...predecessors.keys()].filter((node) => predecessors[node] === 0);
  for (const node of removed)
    for (const { to } of outgoing.get(node) ?? []) if (--predecessors[to]! === 0) removed.push(to);
  if (removed.length === nodes) return null;
  // Every remaining node has a remaining predecessor, so walking backwards ends in a cycle.
  const back = new Map(edges.flatMap(({ from, to }) => (predecessors[from]! > 0 ? [[to, from]] : [])));
  let start = predecessors.findIndex((count) => count > 0);
  for (const seen = new Set<number>(); !seen.has(start); start = back.get(start)!) seen.add(start);
  // A breadth-first search finds the shortest cycle through that node.
  const reachedBy = new Map<number, Edge>();
  const queue = [start];
  for (const node of queue)
    for (const edge of outgoing.get(node) ?? []) {
      if (reachedBy.has(edge.to)) continue;
      reachedBy.set(edge.to, edge);
      queue.push(edge.to);
    }
  const cycle = [reachedBy.get(start)!];
  while (cycle.at(-1)!.from !== start) cycle.push(reachedBy.get(cycle.at(-1)!.from)!);
  return cycle.reverse();
}
