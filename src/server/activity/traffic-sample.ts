/** Counts commands by client, name and key where they arrive, because only that node knows their client. */
import type { CommandSpec } from '../../store/command.ts';
import { Ranking } from '../ranking.ts';
import { sumOfTraffic, type Traffic, type TrafficClient, type TrafficKey } from '../traffic.ts';
import { keptName, requestBytes, sampledKeys } from './sampled-call.ts';
import type { Caller } from './stalls.ts';

/** After this many updates of rows, only half as many commands are sampled, and each counts twice as much. */
const UPDATES_PER_HALVING = 3000;
/** More keys are sampled too, so that a few long commands do not use up the updates. */
const KEYS_PER_COMMAND = 16;
const NAME_BYTES_MAX = 128;

export class TrafficSample {
  readonly #clients = new Ranking<TrafficClient>('count');
  readonly #commands = new Ranking<string>('count');
  readonly #keys = new Ranking<TrafficKey>('count');
  #total = 0;
  #updates = 0;
  #weight = 1;

  add(
    command: CommandSpec,
    args: readonly string[],
    database: number,
    caller: Caller,
    protocol: TrafficClient['protocol'],
  ): void {
    // The HTTP API adds such commands to the client's own.
    if ('controlsTransaction' in command && command.controlsTransaction === true) return;
    const weight = this.#weight;
    // A fixed interval could miss a command that always has the same place in a pipeline.
    if (Math.random() * weight >= 1) return;
    const bytes = weight * requestBytes(args);
    const host = (caller.remoteAddress ?? '').replace(/:\d+$/, '');
    const name = (caller.name ?? '').slice(0, NAME_BYTES_MAX);
    const user = (caller.userName ?? '').slice(0, NAME_BYTES_MAX);
    this.#total += weight;
    this.#clients.add(`${protocol} ${host} ${name} ${user}`, { host, name, user, protocol }, weight, bytes);
    this.#commands.add(command.name, command.name.replace('|', ' ').toUpperCase(), weight, bytes);
    const keys = sampledKeys(command, args);
    const step = Math.ceil(keys.length / KEYS_PER_COMMAND);
    for (let at = Math.floor(Math.random() * step); at < keys.length; at += step) {
      const key = keptName(keys[at] as string);
      this.#keys.add(`${database} ${key}`, { key, database }, step * weight, (step * bytes) / keys.length);
    }
    this.#updates += 2 + Math.min(keys.length, KEYS_PER_COMMAND);
    this.#weight = 2 ** Math.floor(this.#updates / UPDATES_PER_HALVING);
  }

  /** `ms`: how long the sample was taken for. */
  rates(ms: number): Traffic {
    const rows = { clients: this.#clients.top(), commands: this.#commands.top(), keys: this.#keys.top() };
    return sumOfTraffic([{ ...rows, total: this.#total, missing: [] }], 1000 / ms);
  }
}
