/**
 * No client may get a reply that violates the ACL rules in force, on any node in any state. `rules.ts`
 * defines "in force".
 *
 * Each round is a trial, which uses a new user and `default`, and clients of all kinds that
 * act as these users, mostly on one node. That node has the round's fault, while an administrator
 * changes both users on another node. Clients send requests before and after each
 * change. Then every reply with data and every completed write is checked against the rules. Finally, once
 * the node has recovered, every client that has permission must succeed on it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Source } from '../../differential/group.ts';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import type { PlannedFault } from '../injector.ts';
import type { SoakWorkload } from '../run.ts';
import { send } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { ADMIN, Administrator } from './administrator.ts';
import { type Ask, KINDS, listen, type Success, type Task } from './clients.ts';
import { type Account, admits, commandFor, type Action, History, permits, type Rules } from './rules.ts';

/** The password from the nodes' configuration. From the first trial on, the log contains a different one. */
const CONFIGURED = 'configured';
/** Amount of data in MB that a node must read or receive before it knows the current rules. */
const FILLER_MB = 20;
const PASSWORDS = ['first', 'second'];
const PREFIXES = ['a', 'b'];
const CLIENTS = 12;
/** Time between two rounds of requests, in ms, so that some are sent while a node receives the change. */
const PAUSE_MS = 20;

export const permissions: SoakWorkload = {
  defaults: { faults: 'kill,pause,partition,learner,idle', victims: 'follower' },
  nodes: {
    // A long heartbeat, so that a busy machine causes no leader change.
    args: `--proxy --fsync never --cluster-secret acl --password ${CONFIGURED} --heartbeat 200`.split(' '),
    login: [['AUTH', CONFIGURED], ADMIN],
  },
  migratedKeys: PREFIXES.map((prefix) => `${prefix}:key`),
  async run(soak) {
    const leader = await soak.machines.sharded.leader('main');
    const rules = ['on', `>${ADMIN[2]}`, 'allkeys', 'allchannels', 'allcommands'];
    await send(leader, ['AUTH', CONFIGURED], ['ACL', 'SETUSER', ADMIN[1], ...rules]);
    const administrator = new Administrator(leader);
    for (let at = 0; at < FILLER_MB; at += 1)
      await administrator.run('SET', `filling:${at}`, 'x'.repeat(1_000_000));
    administrator.close();
    let replies = 0;
    await soak.inRounds(async (fault) => {
      replies += await attempt(fault, new Source(soak.options.seed * 100_003 + soak.round), `u${soak.round}`);
    });
    return replies;
  },
};

/** Runs one trial. Resolves to the number of successful replies, all of which the rules allowed. */
async function attempt(fault: PlannedFault, source: Source, user: string): Promise<number> {
  const other = await fault.cluster.leader();
  const victim = fault.newcomer ?? fault.victims[0]!;
  const administrator = new Administrator(other);
  const log: string[] = [];
  const note = (what: string): void => void log.push(`${performance.now().toFixed(1)} ms: ${what}`);
  const set = async (name: string, rules: Rules): Promise<void> => {
    const command = commandFor(name, rules.get(name));
    note(`sent ${command.join(' ')}`);
    await administrator.run(...command);
    note('acknowledged');
  };
  const first = new Map([
    ['default', randomAccount(source, 0.9)],
    [user, randomAccount(source, 0.9)],
  ]);
  for (const name of first.keys()) await set(name, first);
  for (const prefix of PREFIXES) await administrator.run('SET', `${prefix}:key`, `of ${user}`);

  const history = new History(first);
  const crowd = new ClientGroup(source, first, victim, other, administrator);
  const change = async (): Promise<void> => {
    crowd.ask(0.3);
    const [name, rules] = changed(history.now, source, user);
    const acknowledged = history.change(rules);
    await set(name, rules);
    acknowledged();
  };
  // Some later requests use connections from before the changes.
  crowd.ask(0.7);
  await crowd.replied();
  if (fault.blocksWrites === true) await change();
  await fault.begin();
  note(`${victim.id} has the fault ${fault.name}`);
  for (let left = 1 + source.below(3); left > 0; left -= 1) {
    if (fault.blocksWrites !== true) await change();
    crowd.ask(0.5);
    if (fault.blocksWrites !== true) await crowd.publish();
    await sleep(PAUSE_MS);
  }
  crowd.ask(0.5);
  await fault.end();
  const knowsLeader = async () => typeof (await fault.cluster.status(victim))?.leader === 'string';
  // A resumed node must get the next requests before it has caught up.
  if (fault.name !== 'freeze') await until(`${victim.id} to know a leader`, knowsLeader);
  note(`${victim.id} has its fault removed`);
  crowd.ask(1);
  await crowd.publish();
  await crowd.replied();
  crowd.close();

  for (const success of crowd.successes) {
    const { deed, who, login, request } = success;
    if (history.allows(deed, who, login, request)) continue;
    throw new Error(`ACL violation: ${JSON.stringify(success)}\n${log.join('\n')}`);
  }
  await waitForAccess(history.now, user, victim, log);
  await administrator.run('ACL', 'DELUSER', user);
  administrator.close();
  return crowd.successes.length;
}

/** Returns a random account. `generous` is the probability of granting each permission. */
function randomAccount(source: Source, generous: number): Account {
  return {
    password: source.chance(0.2) ? null : source.pick(PASSWORDS),
    enabled: source.chance(generous),
    prefixes: PREFIXES.filter(() => source.chance(generous)),
    commands: (['get', 'set'] as const).filter(() => source.chance(generous)),
  };
}

function changed(rules: Rules, source: Source, user: string): readonly [string, Rules] {
  const name = source.chance(0.3) ? 'default' : user;
  const next = new Map(rules);
  if (name === user && source.chance(0.2)) next.delete(name);
  else next.set(name, randomAccount(source, 0.6));
  return [name, next];
}

function randomTask(source: Source, rules: Rules, victim: NodeProcess, other: NodeProcess): Task {
  const user = source.pick([...rules.keys()]);
  const right = rules.get(user)?.password ?? null;
  const others = user === 'default' ? [null, CONFIGURED, ...PASSWORDS] : PASSWORDS;
  const password = source.chance(0.8) ? right : source.pick(others);
  return {
    node: source.chance(0.8) ? victim : other,
    // A client that does not log in can only act as `default`.
    who: { user, password: password ?? (user === 'default' ? null : 'any') },
    deed: { command: source.pick(['get', 'get', 'set']), name: `${source.pick(PREFIXES)}:key` },
  };
}

/** The clients of a trial: a subscriber, and others that send one request at a time. */
class ClientGroup {
  readonly successes: Success[] = [];
  readonly #source: Source;
  readonly #administrator: Administrator;
  readonly #asks: readonly Ask[];
  readonly #open = new Map<Ask, Promise<void>>();
  readonly #published: number[] = [];
  readonly #closers: (() => void)[] = [];

  constructor(
    source: Source,
    rules: Rules,
    victim: NodeProcess,
    other: NodeProcess,
    administrator: Administrator,
  ) {
    this.#source = source;
    this.#administrator = administrator;
    const task = (): Task => randomTask(source, rules, victim, other);
    this.#asks = Array.from({ length: CLIENTS }, () => source.pick(KINDS)(task(), this.#closers));
    const listener: Task = { ...task(), deed: { command: 'hear', name: `${source.pick(PREFIXES)}:news` } };
    const socket = listen(listener, this.#published, (success) => this.successes.push(success));
    this.#closers.push(() => socket.destroy());
  }

  /** Sends a request from each idle client with this probability. */
  ask(chance: number): void {
    for (const ask of this.#asks) {
      // Draw a number for every client, so that later random numbers do not depend on the replies.
      if (!this.#source.chance(chance) || this.#open.has(ask)) continue;
      const open = ask()
        .catch(() => null)
        .then((success) => {
          if (success !== null) this.successes.push(success);
          this.#open.delete(ask);
        });
      this.#open.set(ask, open);
    }
  }

  async replied(): Promise<void> {
    await Promise.all(this.#open.values());
  }

  async publish(): Promise<void> {
    const number = this.#published.push(performance.now()) - 1;
    for (const prefix of PREFIXES) await this.#administrator.run('PUBLISH', `${prefix}:news`, `<${number}>`);
  }

  close(): void {
    for (const close of this.#closers) close();
  }
}

/** Waits until every kind of client succeeds for each user that has permission. */
async function waitForAccess(
  rules: Rules,
  user: string,
  node: NodeProcess,
  log: readonly string[],
): Promise<void> {
  for (const name of [user, 'default']) {
    const who = { user: name, password: rules.get(name)?.password ?? 'any' };
    const deed: Action = { command: 'get', name: 'a:key' };
    if (!admits(rules, who) || !permits(rules, name, deed)) continue;
    const closers: (() => void)[] = [];
    for (const [at, kind] of KINDS.entries()) {
      // Only the user `default` can use Bearer.
      if (at === KINDS.length - 1 && name !== 'default') continue;
      const ask = kind({ node, who, deed }, closers);
      await until(
        `${name} with ${who.password} to read a:key at ${node.id}, client ${at}\n${log.join('\n')}`,
        async () => (await ask().catch(() => null)) !== null,
      );
    }
    for (const close of closers) close();
  }
}
