/**
 * The clients that test transactions across shards, in the simulator (`../../sim/shards/transactions.ts`) and
 * on real processes (`run.ts`).
 *
 * | invariant | | checked in |
 * |---|---|---|
 * | SS | the history is strictly serializable | `appends.ts`, `probes.ts` |
 * | AT | no read sees a part of a transaction | `bank.ts`, `probes.ts` |
 * | EO | an idempotent transaction runs once, and every retry gets the same reply | `appends.ts` |
 * | RP | a transaction commits exactly what its reply reports | `probes.ts` |
 */
import { Appends } from './appends.ts';
import { Bank } from './bank.ts';
import { type Connection, type Environment, insist } from './environment.ts';
import { Probes } from './probes.ts';

export const TASKS = [
  'transact',
  'single',
  'read',
  'pipeline',
  'appendWatched',
  'appendConditionally',
  'session',
  'idempotencyKey',
  'transfer',
  'transferWatched',
  'transferConditionally',
  'moveItem',
  'audit',
  'group',
  'race',
  'expiry',
  'replay',
  'count',
] as const;
export type Task = (typeof TASKS)[number];

export class Workload {
  readonly appends: Appends;
  readonly bank: Bank;
  readonly #environment: Environment;
  readonly #probes: Probes;
  #idempotencyKeys = 0;

  /** `size` is the number of accounts, and of the lists that are in use at a time. */
  constructor(environment: Environment, size: number) {
    this.#environment = environment;
    this.appends = new Appends(environment, size);
    this.bank = new Bank(environment, size);
    this.#probes = new Probes(environment);
  }

  /** Creates the accounts. */
  async open(): Promise<void> {
    const request = { commands: this.bank.opening, identity: { key: 'opening' } };
    await insist(this.#environment, this.#environment.connect(), request);
  }

  /** Runs one client, which does random tasks for as long as `proceed` resolves to true. */
  async run(tasks: readonly Task[], proceed: () => Promise<boolean>): Promise<void> {
    const [environment, { appends, bank }, probes] = [this.#environment, this, this.#probes];
    const connection = environment.connect();
    let [session, sequence] = [0, 0];
    const all: Record<Task, () => Promise<void>> = {
      transact: () => appends.transact(connection),
      single: () => appends.single(connection),
      read: () => appends.read(connection),
      pipeline: () => appends.pipeline(connection),
      appendWatched: () => appends.ifUnchanged(connection, 'watch'),
      appendConditionally: () => appends.ifUnchanged(connection, 'condition'),
      session: async () => {
        session ||= await this.#openSession(connection);
        await appends.once(connection, { session, sequence: ++sequence });
      },
      idempotencyKey: () => appends.once(connection, { key: `write ${++this.#idempotencyKeys}` }),
      transfer: () => bank.transfer(connection, 'increment'),
      transferWatched: () => bank.transfer(connection, 'watch'),
      transferConditionally: () => bank.transfer(connection, 'condition'),
      moveItem: () => bank.moveItem(connection),
      audit: () => bank.audit(connection),
      group: () => probes.group(connection),
      race: () => probes.race(connection),
      expiry: () => probes.expiry(connection),
      replay: () => probes.replay(connection),
      count: () => probes.count(connection),
    };
    while (await proceed()) await all[environment.random.pick(tasks)]();
  }

  /** Final checks, after all clients have ended. */
  async finish(): Promise<void> {
    const environment = this.#environment;
    await this.appends.finish(environment.connect());
    this.bank.check(await insist(environment, environment.connect(), { commands: this.bank.inventory }));
  }

  async #openSession(connection: Connection): Promise<number> {
    return Number(
      (await insist(this.#environment, connection, { commands: [['kvorum.session', 'open']] }))[0],
    );
  }
}
