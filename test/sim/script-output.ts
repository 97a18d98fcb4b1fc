/** The output of a script: notable events, one line each. */
import { type Effect, type Message, type NodeId } from '../../src/raft/types.ts';
import { proposalOf } from './checks.ts';
import type { Cluster } from './cluster.ts';
import type { TraceRecord } from './trace.ts';
import { describeConfiguration, describeEntries, describeMessage } from './words.ts';

/** Writes that are reported together on one line. */
interface Group {
  /** What happened to the writes. The next write of the same kind joins the group. */
  readonly kind: string;
  readonly names: string[];
  readonly entries: { index: number; term: number }[];
}

interface Sent {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: Message;
  lost: boolean;
}

/** Observes a cluster and buffers its notable events until they are requested. */
export class ScriptOutput {
  /** All trace records since the start, for a diagram. */
  readonly records: TraceRecord[] = [];
  private cluster: Cluster | null = null;
  private lines: (string | Group)[] = [];
  private sent: Sent[] = [];
  private readonly writes = new Map<string, number>();
  private readonly names = new Map<number, string>();
  /** Writes whose outcome has not been reported yet. */
  private readonly open = new Set<string>();
  /** Names of the applied writes, by log index. */
  private readonly applied: string[] = [];
  /** The last reported membership. A configuration is reported once, not for every node. */
  private members = '';
  private started = false;

  /** Starts reporting events. Earlier events are the same for every cluster, so they are omitted. */
  begin(cluster: Cluster): void {
    this.cluster = cluster;
    this.started = true;
    const { node } = cluster.host('n1');
    if (node !== null) this.members = describeConfiguration(node.log.configuration);
    cluster.onStepped = () => this.checkWrites();
  }

  /** Names the write that is proposed next. */
  nameWrite(name: string, id: number): void {
    if (this.writes.has(name)) throw new Error(`a write named ${name} already exists`);
    this.writes.set(name, id);
    this.names.set(id, name);
    this.open.add(name);
  }

  /** Returns the number of a write. */
  writeOf(name: string): number {
    const id = this.writes.get(name);
    if (id === undefined) throw new Error(`unknown write ${name}`);
    return id;
  }

  watch(record: TraceRecord): void {
    this.records.push(record);
    switch (record.type) {
      case 'note':
        if (this.started && record.id !== null) this.lines.push(`${record.id} ${record.text}`);
        break;
      case 'lost': {
        const { message, from, to } = record;
        const sent = this.sent.findLast((one) => one.message === message);
        if (sent === undefined) this.sent.push({ from, to, message, lost: true });
        else sent.lost = true;
        break;
      }
      case 'step':
        for (const effect of record.effects) this.onEffect(record.id, effect);
        break;
    }
  }

  private onEffect(id: NodeId, effect: Effect): void {
    switch (effect.type) {
      case 'send':
        this.sent.push({ from: id, to: effect.to, message: effect.message, lost: false });
        break;
      case 'persist': {
        for (const { to, message } of effect.replies) this.sent.push({ from: id, to, message, lost: false });
        const first = effect.entries[0]?.index;
        const last = this.cluster?.host(id).disk.lastIndex ?? 0;
        if (first !== undefined && effect.snapshot === null && first <= last)
          this.lines.push(
            `${id} cuts off ${first === last ? first : `${first}..${last}`} and writes ${describeEntries(effect.entries)}`,
          );
        break;
      }
      case 'leadership':
        if (effect.role === 'leader') this.lines.push(`${id} leads term ${effect.term}`);
        else if (effect.role === 'candidate') this.lines.push(`${id} campaigns in term ${effect.term}`);
        else if (this.cluster?.host(id).wasLeader === true) this.lines.push(`${id} leads no more`);
        break;
      case 'proposed':
        this.group(`${id} takes`, this.nameOf(effect.id), effect);
        break;
      case 'rejected':
        this.group(`${id} turns away (${effect.reason})`, this.nameOf(effect.id), null);
        this.open.delete(this.nameOf(effect.id));
        break;
      case 'apply': {
        const { entry } = effect;
        const name = this.names.get(proposalOf(entry));
        if (name !== undefined && entry.payload.length > 0 && this.isOf(name, entry))
          this.applied[entry.index] = name;
        break;
      }
      case 'readReady':
        for (const _ of effect.ids) this.lines.push(`${id} serves a read: ${this.visibleOn(id)}`);
        break;
      case 'readFailed':
        for (const _ of effect.ids) this.lines.push(`${id} fails a read: ${effect.reason}`);
        break;
      case 'fetchSnapshot':
        this.lines.push(
          `${id} fetches snapshot ${effect.snapshot.index}@${effect.snapshot.term} from ${effect.from}`,
        );
        break;
      case 'restoreSnapshot':
        this.lines.push(`${id} restores snapshot ${effect.snapshot.index}@${effect.snapshot.term}`);
        break;
      case 'transferEnded':
        this.lines.push(
          effect.ok ? `${id} has transferred leadership` : `${id} fails to transfer leadership`,
        );
        break;
      case 'configuration':
        this.onConfiguration(id, describeConfiguration(effect.configuration));
        break;
      case 'membershipChanged':
        this.lines.push(`${id} has changed the members to ${describeConfiguration(effect.configuration)}`);
        break;
      case 'membershipRejected':
        this.lines.push(`${id} changes no members: ${effect.reason}`);
        break;
      case 'readLog':
      case 'compact':
      case 'commitAnnounced':
      case 'deferralTimer':
        break;
    }
  }

  /**
   * Reports a configuration when a leader proposes it or a node rolls it back. Followers receive it through
   * their log, which is not reported.
   */
  private onConfiguration(id: NodeId, members: string): void {
    const host = this.cluster?.host(id);
    const before = host?.configurationIndex ?? 0;
    const index = host?.node?.log.configurationIndex ?? 0;
    if (index < before) this.lines.push(`${id} goes back to the members ${members}`);
    else if (host?.leads === true && members !== this.members)
      this.lines.push(`members by ${id}: ${members}`);
    this.members = members;
  }

  /** Whether the write became exactly this entry. */
  private isOf(name: string, { index, term }: { readonly index: number; readonly term: number }): boolean {
    const proposal = this.cluster?.checks.proposals[this.writeOf(name)];
    return proposal?.index === index && proposal.term === term;
  }

  private checkWrites(): void {
    for (const name of this.open) {
      const outcome = this.cluster?.checks.proposals[this.writeOf(name)]?.outcome;
      if (outcome === undefined || outcome === 'open') continue;
      this.open.delete(name);
      if (outcome !== 'rejected') this.group(outcome === 'unknown' ? 'outcome unknown' : outcome, name, null);
    }
  }

  private nameOf(id: number): string {
    return this.names.get(id) ?? `write ${id}`;
  }

  private group(kind: string, name: string, entry: { index: number; term: number } | null): void {
    const last = this.lines.at(-1);
    const group: Group =
      last !== undefined && typeof last !== 'string' && last.kind === kind
        ? last
        : { kind, names: [], entries: [] };
    if (group !== last) this.lines.push(group);
    group.names.push(name);
    if (entry !== null) group.entries.push(entry);
  }

  private visibleOn(id: NodeId): string {
    const applied = this.cluster?.host(id).node?.appliedIndex ?? 0;
    return namesWords(this.applied.slice(0, applied + 1).filter((name) => name !== undefined)) || 'nothing';
  }

  /** Returns the events since the last call, one line each. */
  take(): string[] {
    this.checkWrites();
    const { lines } = this;
    this.lines = [];
    return lines.map((line) => {
      if (typeof line === 'string') return line;
      const as = line.entries.length === 0 ? '' : ` as ${describeEntries(line.entries)}`;
      return `${line.kind}: ${namesWords(line.names)}${as}`;
    });
  }

  /** Messages sent from here on belong to the next command. */
  forgetMessages(): void {
    this.sent = [];
  }

  /**
   * Returns the messages that the last command caused. Only those of `types` are included, or all except
   * heartbeats if it is empty. If `nodes` is not empty, only messages to or from these nodes are included.
   */
  messages(types: readonly string[], nodes: readonly NodeId[]): string[] {
    const lines: { readonly text: string; readonly from: NodeId; readonly to: Map<NodeId, number> }[] = [];
    for (const { from, to, message, lost } of this.sent) {
      const asked = types.length === 0 ? !message.type.startsWith('heartbeat') : types.includes(message.type);
      const concerned = nodes.length === 0 || nodes.includes(from) || nodes.includes(to);
      if (!asked || !concerned) continue;
      const text = describeMessage(message) + (lost ? ' (lost)' : '');
      const last = lines.at(-1);
      if (last !== undefined && last.from === from && last.text === text)
        last.to.set(to, (last.to.get(to) ?? 0) + 1);
      else lines.push({ text, from, to: new Map([[to, 1]]) });
    }
    const times = ([to, count]: [NodeId, number]): string => (count === 1 ? to : `${to} (${count} times)`);
    return lines.map(({ text, from, to }) => `${from} > ${[...to].map(times).join(' ')}  ${text}`);
  }
}

/** Abbreviates consecutively numbered names as a range: `a b c1..c20`. */
function namesWords(names: readonly string[]): string {
  const runs: { stem: string; first: number; last: number }[] = [];
  for (const name of names) {
    const [, stem = name, digits = ''] = /^(.*?)(\d*)$/.exec(name) ?? [];
    const number = Number(digits || Number.NaN);
    const run = runs.at(-1);
    if (run !== undefined && run.stem === stem && run.last + 1 === number) run.last = number;
    else runs.push({ stem, first: number, last: number });
  }
  return runs
    .map(({ stem, first, last }) => {
      if (Number.isNaN(first)) return stem;
      return first === last ? `${stem}${first}` : `${stem}${first}..${stem}${last}`;
    })
    .join(' ');
}
