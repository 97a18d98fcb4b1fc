/**
 * Searches for a request that takes a node down.
 *
 * First every command is sent with small arguments until it succeeds, which shows that the generator knows
 * how to call it. Then come rounds. Each builds large sources of one type, may fill the node, sends the
 * commands of that type and some others with arguments that maximise their memory, and restarts a node.
 * The requests of a round depend only on the seed, its number and the memory limit.
 */
import type { CommandSpec } from '../../../src/store/command.ts';
import { Random } from '../../sim/random.ts';
import { call } from '../../support/resp-client.ts';
import { generate, type Limits } from './arguments.ts';
import { caseOf, NEVER_SUCCEED, numbered } from './cases.ts';
import { building, bulkFiller, ELEMENT_BYTES, FILLERS, type Source, sourceOf, TAG, TYPES } from './data.ts';
import type { Nodes } from './nodes.ts';
import { deleteResults, grantLease, PREPARE, RESET, type Search } from './search.ts';

export interface Options {
  readonly seed: number;
  /** The commands to send. */
  readonly commands: readonly CommandSpec[];
  readonly firstRound: number;
  /** The search ends after this many rounds, or as soon as `shouldContinue` returns false. */
  readonly rounds: number;
  readonly shouldContinue: () => boolean;
  /** The most elements of a source. */
  readonly elements: number;
  /** The most cases of a round. */
  readonly sample: number;
  /** Report each request, not only each round. */
  readonly verbose: boolean;
}

const MIB = 2 ** 20;
/** Several nodes with default settings would together take more than the machine has. */
const DATA_BYTES_MAX = 1500 * MIB;
const SOURCE_BYTES_MAX = 40 * MIB;
/** Beyond this, a node is filled with large values, which is faster. */
const FILLER_BYTES_MAX = 150 * MIB;
/** Limits on the size of a request and on the elements that it visits, which keep it to a few seconds. */
const LIMITS: Limits = { bytes: 24 * MIB, work: 4e6 };
const SMALL: Limits = { bytes: 40, work: 20 };
const ATTEMPTS_MAX = 300;
const CASES_OF_TYPE = 40;
const OTHER_CASES = 10;

export class MemorySearch implements Search {
  readonly #nodes: Nodes;
  readonly #options: Options;
  readonly recent: string[] = [];
  #stage = 'the first pass';
  #cases = 0;
  #slowest = { ms: 0, description: '' };

  constructor(nodes: Nodes, options: Options) {
    this.#nodes = nodes;
    this.#options = options;
  }

  async run(): Promise<void> {
    const { seed, commands, firstRound, rounds, shouldContinue } = this.#options;
    const nodes = this.#nodes;
    const { limit } = await this.#memory();
    if (limit > DATA_BYTES_MAX) await nodes.call([['CONFIG', 'SET', 'maxmemory', String(DATA_BYTES_MAX)]]);
    // Some commands can't succeed with shards, and the first pass only tests the generator.
    if (firstRound === 1 && !nodes.isSharded) await this.#callEveryCommand(Random.of(seed, 'first pass'));
    const own = TYPES.filter((type) => commands.some(({ group }) => group === type));
    const types = Random.of(seed, 'types').shuffled(own.length > 0 ? own : TYPES);
    let round = firstRound;
    do await this.#round(round, types[round % types.length]!, Math.min(limit, DATA_BYTES_MAX));
    while (++round < firstRound + rounds && shouldContinue());
    this.#stage = 'the last restarts';
    // A sample is meant to be short, and its rounds have restarted a node each.
    if (this.#options.sample === Infinity)
      for (const from of ['log', 'snapshot'] as const)
        for (const node of nodes.all) await nodes.restart(node, from);
    console.log(
      `seed ${seed}: ${this.#cases} cases passed, at most ${nodes.peakMib} MiB resident, ${nodes.peakWithFilesMib} with Node's executable`,
    );
    console.log(`slowest, with ${Math.round(this.#slowest.ms)} ms: ${this.#slowest.description}`);
  }

  get position(): string {
    return `seed ${this.#options.seed}, ${this.#stage}`;
  }

  async #callEveryCommand(random: Random): Promise<void> {
    const failures: string[] = [];
    const { commands } = this.#options;
    for (const command of commands) {
      const attempts = NEVER_SUCCEED.has(command.name) ? 1 : ATTEMPTS_MAX;
      let error: string | null = '';
      for (let attempt = 0; attempt < attempts && error !== null; attempt++)
        error = await this.#callWithSmallArguments(random, command);
      if (error !== null && attempts > 1) failures.push(`${command.name}: ${error}`);
    }
    if (failures.length > 0)
      throw new Error(
        `these commands never succeeded; add their arguments to VALUES:\n${failures.join('\n')}`,
      );
    console.log(`sent all ${commands.length} commands`);
  }

  /** Returns the error reply, or null. */
  async #callWithSmallArguments(random: Random, command: CommandSpec): Promise<string | null> {
    const source = sourceOf(
      TYPES.includes(command.group) ? command.group : random.pick(TYPES),
      'small',
      'integers',
      0,
    );
    // OBJECT FREQ and OBJECT IDLETIME need different policies.
    const policy = ['CONFIG', 'SET', 'maxmemory-policy', random.pick(['noeviction', 'allkeys-lfu'])];
    await this.#nodes.call([['FLUSHALL'], policy, ...PREPARE, ...[...building(source)].flat()]);
    if (command.group === 'lock' || command.name === 'set') await grantLease(this.#nodes);
    const args = numbered(generate(random, command, [source], SMALL).args, 0);
    this.recent.push(JSON.stringify(args));
    const { first } = await this.#nodes.send([args]);
    return first.startsWith('-') ? `${JSON.stringify(args)} ${first}` : null;
  }

  async #round(round: number, type: string, limit: number): Promise<void> {
    const nodes = this.#nodes;
    const random = Random.of(this.#options.seed, `round ${round}`);
    const shape = random.pick(['integers', 'words', 'wide'] as const);
    const bytes =
      Math.min(SOURCE_BYTES_MAX, limit / 2, this.#options.elements * ELEMENT_BYTES) *
      random.pick([0.05, 0.2, 1]);
    const sources = [
      sourceOf(type, `${TAG}large`, shape, bytes),
      sourceOf(type, `${TAG}medium`, shape, bytes / 30),
    ];
    const policy = random.pick(['noeviction', 'noeviction', 'allkeys-lru', 'volatile-ttl']);
    const filler = random.chance(0.6) ? random.pick(Object.keys(FILLERS)) : null;
    const level = random.pick([0.8, 0.95, 1.1]);
    const state = filler === null ? 'empty' : `filled to ${Math.round(100 * level)} % with ${filler}`;
    this.#stage = `round ${round} (${type} of ${sources[0]!.elements} ${shape}, ${state}, ${policy})`;
    this.recent.push('(building the sources and filling the node)');

    await nodes.call([...RESET, ['CONFIG', 'SET', 'maxmemory-policy', policy], ...PREPARE]);
    await grantLease(this.#nodes);
    const sizes = new Map<Source, number>();
    for (const source of sources) sizes.set(source, await this.#build(source));
    if (filler !== null) await this.#fill(Random.of(round, 'filler'), filler, level * limit);

    const selected = this.#options.commands;
    const ofType = selected.filter(({ group }) => group === type);
    const generic = selected.filter(({ group }) => group === 'generic' || group === 'scripting');
    const others = selected.filter(({ group }) => !TYPES.includes(group));
    const commands = random.shuffled([
      ...random.shuffled([...ofType, ...ofType]).slice(0, CASES_OF_TYPE),
      ...random.shuffled(generic).slice(0, OTHER_CASES),
      ...random.shuffled(others).slice(0, OTHER_CASES),
    ]);
    // A flush comes last, so that the other commands find the node full.
    const flushes = ({ name }: CommandSpec): number => Number(/^(?:flush|swapdb)/.test(name));
    for (const command of commands
      .slice(0, this.#options.sample)
      .sort((one, other) => flushes(one) - flushes(other))) {
      if (!this.#options.shouldContinue()) break;
      await this.#sendCase(random, command, sources);
      // Otherwise the results of one request would leave no memory for all later ones.
      if (random.chance(0.7)) await deleteResults(nodes);
      for (const [source, size] of sizes) {
        const now = await this.#sizeOf(source);
        if (now < size / 2 || now > size * 2) await this.#build(source);
      }
    }

    await nodes.compare();
    const from = random.pick(['log', 'snapshot'] as const);
    const node = random.pick(nodes.all);
    this.recent.push(`(restarting ${nodes.nameOf(node)} from its ${from})`);
    await nodes.restart(node, from);
    console.log(
      `${this.#stage}: ${nodes.nameOf(node)} restarted from its ${from}; at most ${nodes.peakMib} MiB so far`,
    );
  }

  async #sendCase(random: Random, command: CommandSpec, sources: readonly Source[]): Promise<void> {
    const { connections, description } = caseOf(random, command, sources, LIMITS, this.#nodes.isSharded);
    this.recent.push(description);
    const start = performance.now();
    const [replies] = await Promise.all(connections.map((requests) => this.#nodes.send(requests)));
    const ms = performance.now() - start;
    const outcome = `${Math.round(ms)} ms, ${replies?.bytes} bytes ${replies?.error?.slice(0, 100) ?? ''}`;
    this.recent.splice(-1, 1, `${description} → ${outcome}`);
    if (this.#options.verbose) console.log(`  ${this.recent.at(-1)}`);
    if (ms > this.#slowest.ms) this.#slowest = { ms, description };
    this.#cases++;
    this.#nodes.check();
  }

  /** Returns the size of the source, which is incomplete if the node is full. */
  async #build(source: Source): Promise<number> {
    for (const requests of building(source)) await this.#nodes.send(requests);
    return this.#sizeOf(source);
  }

  async #sizeOf({ key }: Source): Promise<number> {
    const [size] = await this.#nodes.call([['MEMORY', 'USAGE', key]]);
    return typeof size === 'number' ? size : 0;
  }

  /** Adds keys until they would take `bytes` without eviction, or until the node rejects them. */
  async #fill(random: Random, filler: string, bytes: number): Promise<void> {
    const { used: before } = await this.#memory();
    for (let batch = 0, used = before, added = 0; before + added < bytes; batch++) {
      const prefix = `fill${batch}:`;
      const requests = added < FILLER_BYTES_MAX ? FILLERS[filler]!(prefix, random) : bulkFiller(prefix);
      const { error } = await this.#nodes.send(requests);
      if (error?.startsWith('-OOM') === true) return;
      const { used: now } = await this.#memory();
      added += Math.max(now - used, added < FILLER_BYTES_MAX ? MIB / 4 : 16 * MIB);
      used = now;
    }
  }

  /** Bytes of keys and values in the fullest shard. */
  async #memory(): Promise<{ used: number; limit: number }> {
    const infos = await Promise.all(this.#nodes.leaders.map((node) => call<string>(node, 'INFO', 'memory')));
    const field = (name: string): number =>
      Math.max(...infos.map((info) => Number(new RegExp(`^${name}:(\\d+)`, 'm').exec(info)?.[1])));
    return { used: field('used_memory_dataset'), limit: field('maxmemory') };
  }
}
