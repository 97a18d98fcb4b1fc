/** The client processes of the lock workload. They suffer the same kinds of faults as the nodes. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Links } from '../../support/faults/links.ts';
import { preload, setClock } from '../../support/faults/processes.ts';
import { Random } from '../../sim/random.ts';
import { CLOCK_JUMP_MS_MAX } from '../faults.ts';
import type { Soak } from '../run.ts';
import { hasExited, Program } from '../../support/processes.ts';
import type { ClientPlan } from './client.ts';
import type { LockEvent } from './history.ts';
import { machineTime } from './machine.ts';
import type { LockSpec } from './protocol.ts';

export const LOCKS: readonly LockSpec[] = [
  { name: '{a}mutex', limit: 1 },
  { name: '{b}mutex', limit: 1 },
  { name: '{c}semaphore', limit: 3 },
];

interface ClientProcess {
  readonly plan: ClientPlan;
  readonly program: Program;
  /** Its HTTP traffic. RESP clients connect directly. */
  readonly links: Links;
}

export class ClientProcesses {
  /** The clients that have not been killed. */
  readonly all: ClientProcess[] = [];
  /** The part of the history that this process records. */
  readonly events: LockEvent[] = [];
  /** Holds the histories. */
  readonly root: string;
  readonly #soak: Soak;
  readonly #historyFiles: string[] = [];

  constructor(soak: Soak) {
    this.#soak = soak;
    this.root = soak.machines.clusters[0]!.root;
  }

  async start(kind: ClientPlan['kind']): Promise<void> {
    const name = `${kind}${this.#historyFiles.length + 1}`;
    const historyFile = join(this.root, `${name}.jsonl`);
    this.#historyFiles.push(historyFile);
    writeFileSync(historyFile, '');
    const links = new Links();
    const nodes = this.#soak.machines.all;
    const urls = await Promise.all(nodes.map((node) => links.proxy({ ...node, id: name })));
    const plan = { name, kind, urls, ports: nodes.map(({ port }) => port), locks: LOCKS, historyFile };
    setClock(`${historyFile}.clock`, 0);
    const args = [preload('clock', `${historyFile}.clock`), join(import.meta.dirname, 'client.ts')];
    this.all.push({ plan, links, program: new Program(process.execPath, [...args, JSON.stringify(plan)]) });
  }

  async kill(client: ClientProcess): Promise<void> {
    this.all.splice(this.all.indexOf(client), 1);
    // It may have been starved, without a chance to record that.
    const at = machineTime() - 100;
    this.events.push({ type: 'paused', at, until: Infinity, client: client.plan.name });
    await client.program.stop();
    await client.links.close();
  }

  /** Injects faults for as long as the nodes get them. */
  async disturb(): Promise<void> {
    const soak = this.#soak;
    const random = Random.of(soak.options.seed, 'clients');
    const kinds = ['kill', 'pause', 'partition', 'clock'].filter((kind) => soak.faults.has(kind));
    while (kinds.length > 0)
      for (const kind of random.shuffled(kinds)) {
        if (!(await soak.pause(500, 4000))) return;
        this.check();
        const eligible = this.all.filter(({ plan }) => kind !== 'partition' || plan.kind === 'connect');
        const client = random.pick(eligible);
        const { plan, links, program } = client;
        soak.report(`client ${kind}`, plan.name);
        if (kind === 'kill') await this.kill(client).then(() => this.start(plan.kind));
        else if (kind === 'clock')
          setClock(`${plan.historyFile}.clock`, Math.round(random.between(-1, 1) * CLOCK_JUMP_MS_MAX));
        else if (kind === 'partition')
          await soak.inject({
            begin: async () => links.hold(plan.name, random.pick(['both', 'in', 'out'] as const)),
            end: async () => links.heal(plan.name),
          });
        else {
          const signal = (name: NodeJS.Signals) => async () => program.child.kill(name);
          await soak.inject({ begin: signal('SIGSTOP'), end: signal('SIGCONT') });
          // The client records its pause when it runs again.
          await sleep(500);
        }
      }
  }

  /** Throws if a client has failed. */
  check(): true {
    for (const { plan, program } of this.all)
      if (hasExited(program.child) && program.child.exitCode !== 0)
        throw new Error(`${plan.name} has failed:\n${program.err}`);
    return true;
  }

  history(): LockEvent[] {
    const lines = this.#historyFiles.flatMap((file) => readFileSync(file, 'utf8').split('\n').slice(0, -1));
    return [...this.events, ...lines.map((line) => JSON.parse(line) as LockEvent)];
  }
}
