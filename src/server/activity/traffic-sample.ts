/**
 * Counts commands by client, name and key where they arrive, because only that node knows their client.
 *
 * So a client of a proxy appears once, with its own address. An HTTP request counts as the commands that it
 * stands for. The ranking by bytes of replies and messages omits HTTP watches, and HTTP responses that began
 * before the sample. Only the first 1,000 keys of a command count, and a key's name is truncated after 512
 * bytes.
 */
import type { CommandSpec } from '../../store/command.ts';
import { Ranking } from '../reports/ranking.ts';
import { sumOfTraffic, type Traffic, type TrafficClient, type TrafficKey } from '../reports/traffic.ts';
import { keptName, requestBytes, sampledKeys } from './sampled-call.ts';
import type { Caller } from './stalls.ts';

/** After this many updates of rows, only half as many commands are sampled, and each counts twice as much. */
const UPDATES_PER_HALVING = 3000;
/** More keys are sampled too, so that a few long commands do not use up the updates. */
const KEYS_PER_COMMAND = 16;
const NAME_BYTES_MAX = 128;

/** An HTTP caller lasts for one request, so its socket counts the bytes of its replies. */
interface TrafficCaller extends Caller {
  readonly socket?: { readonly bytesWritten: number };
}

interface Recipient {
  readonly caller: TrafficCaller;
  readonly protocol: TrafficClient['protocol'];
  readonly bytesBefore: number;
}

export class TrafficSample {
  readonly #clients = new Ranking<TrafficClient>('count');
  readonly #commands = new Ranking<string>('count');
  readonly #keys = new Ranking<TrafficKey>('count');
  /** By connection. */
  readonly #recipients = new Map<object, Recipient>();
  #total = 0;
  #updates = 0;
  #weight = 1;

  /** Counts what a connection is sent from now on, even if it sends no command. */
  countRepliesTo(caller: TrafficCaller, protocol: TrafficClient['protocol']): void {
    const connection = caller.socket ?? caller;
    if (!this.#recipients.has(connection))
      this.#recipients.set(connection, { caller, protocol, bytesBefore: bytesSentTo(caller) });
  }

  add(
    command: CommandSpec,
    args: readonly string[],
    database: number,
    caller: TrafficCaller,
    protocol: TrafficClient['protocol'],
  ): void {
    // The HTTP API adds such commands to the client's own.
    if ('controlsTransaction' in command && command.controlsTransaction === true) return;
    this.countRepliesTo(caller, protocol);
    const weight = this.#weight;
    // A fixed interval could miss a command that always has the same place in a pipeline.
    if (Math.random() * weight >= 1) return;
    const bytes = weight * requestBytes(args);
    const client = clientOf(caller, protocol);
    this.#total += weight;
    this.#clients.add(idOf(client), client, weight, bytes);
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
    const replies = new Ranking<TrafficClient>('bytes');
    for (const { caller, protocol, bytesBefore } of this.#recipients.values()) {
      const bytes = bytesSentTo(caller) - bytesBefore;
      if (bytes <= 0) continue;
      const client = clientOf(caller, protocol);
      replies.add(idOf(client), client, 0, bytes);
    }
    const rows = { clients: this.#clients.top(), commands: this.#commands.top(), keys: this.#keys.top() };
    return sumOfTraffic([{ ...rows, replies: replies.top(), total: this.#total, missing: [] }], 1000 / ms);
  }
}

function bytesSentTo({ replyBytes, socket }: TrafficCaller): number {
  return replyBytes ?? socket?.bytesWritten ?? 0;
}

function clientOf(caller: Caller, protocol: TrafficClient['protocol']): TrafficClient {
  return {
    host: (caller.remoteAddress ?? '').replace(/:\d+$/, ''),
    name: (caller.name ?? '').slice(0, NAME_BYTES_MAX),
    user: (caller.userName ?? '').slice(0, NAME_BYTES_MAX),
    protocol,
  };
}

function idOf({ protocol, host, name, user }: TrafficClient): string {
  return `${protocol} ${host} ${name} ${user}`;
}
