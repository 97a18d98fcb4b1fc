/** Generates the conversation of a seed. */
import { Source } from '../group.ts';
import type { Conversation, Step, Topic } from './conversation.ts';
import { LOCAL_CASES } from './local-cases.ts';
import { ROLES } from './roles.ts';

const CONNECTIONS = ['a', 'b', 'c', 'd', 'e'];
const TURNS = 24;
/** Exclusive conversations run one after the other, so they are shorter. */
const EXCLUSIVE_TURNS = 4;
const CHOICE = /\(([^()]*\|[^()]*)\)/;

const TOPICS = Object.keys(ROLES) as readonly Topic[];

export function generate(seed: number): Conversation {
  return new Generator(seed).conversation();
}

class Generator {
  readonly #seed: number;
  readonly #source: Source;
  readonly #steps: Step[] = [];
  /** The pairs of a connection and a topic whose `entry` was sent. */
  readonly #entered = new Set<string>();
  #counter = 0;

  constructor(seed: number) {
    this.#seed = seed;
    this.#source = new Source(seed);
  }

  conversation(): Conversation {
    const source = this.#source;
    const topics = Array.from({ length: source.pick([1, 1, 2, 3]) }, () => source.pick(TOPICS));
    // Consecutive seeds cover all local commands.
    const local = [...LOCAL_CASES.values()][this.#seed % LOCAL_CASES.size]!;
    const resp3 = new Set([...CONNECTIONS, 'x', 'y'].filter(() => source.chance(0.7)));
    const turns = local.isExclusive ? EXCLUSIVE_TURNS : TURNS;
    const localTurn = source.below(turns);
    for (let turn = 0; turn < turns; turn++) {
      if (turn === localTurn) this.#steps.push(...local.steps);
      this.#turn(topics);
    }
    return { steps: this.#steps, resp3, isExclusive: local.isExclusive };
  }

  #turn(topics: readonly Topic[]): void {
    const source = this.#source;
    // `a` only writes, so that one connection is never blocked.
    const connection = source.chance(0.25) ? 'a' : source.pick(CONNECTIONS);
    const usual = topics[CONNECTIONS.indexOf(connection) % topics.length]!;
    const topic = connection === 'a' || source.chance(0.2) ? source.pick(topics) : usual;
    const { writer, receiver, entry, scenes } = ROLES[topic];
    if (connection !== 'a' && source.chance(0.08)) this.#leave(connection);
    else if (connection !== 'a' && scenes !== undefined && source.chance(0.4)) {
      const scene = source.pick(scenes);
      for (const request of scene) {
        const sender = request === scene.at(-1) ? connection : source.pick(['a', connection]);
        this.#send(sender, topic, request);
        this.#steps.push({ kind: 'await', connection: sender });
      }
    } else {
      const writes = connection === 'a' || source.chance(0.2);
      if (!writes && entry !== undefined && !this.#entered.has(connection + topic)) {
        this.#entered.add(connection + topic);
        this.#send(connection, topic, entry);
      }
      do this.#send(connection, topic, source.pick(writes ? writer : receiver));
      while (source.chance(0.25));
    }
    if (source.chance(0.3))
      this.#steps.push({ kind: 'await', connection: source.pick([connection, source.pick(CONNECTIONS)]) });
  }

  /** Ends the roles of a connection. */
  #leave(connection: string): void {
    const source = this.#source;
    if (source.chance(0.2)) this.#steps.push({ kind: 'close', connection });
    else if (source.chance(0.4)) this.#send(connection, null, '(RESET|RESET|QUIT)');
    else if (source.chance(0.7))
      this.#send(connection.toUpperCase(), null, `CLIENT UNBLOCK #${connection}(| ERROR)`);
    else this.#send(connection.toUpperCase(), null, `CLIENT KILL ID #${connection}`);
  }

  #send(connection: string, topic: Topic | null, template: string): void {
    let request = template;
    while (CHOICE.test(request))
      request = request.replace(CHOICE, (_, choices: string) => this.#source.pick(choices.split('|')));
    request = request.replaceAll('^', () => String(++this.#counter)).replaceAll('~', String(this.#counter));
    if (request.startsWith('!'))
      this.#steps.push({ kind: 'send', connection, topic: null, request: request.slice(1) });
    else this.#steps.push({ kind: 'send', connection, topic, request });
  }
}
