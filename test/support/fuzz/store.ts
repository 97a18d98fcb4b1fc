/** The store that fuzzers send their inputs to, and the checks of a value that it has accepted. */
import assert from 'node:assert/strict';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import type { Meta } from '../../../src/store/replicated/meta.ts';
import { Harness, type Reply, restored, snapshotOf } from '../../../src/store/testing/harness.ts';

export const KEY = 'k';
const COMMANDS_SHOWN = 25;

/** Reads and then writes for each type. They may reply with errors, but must not throw. */
const USES: Readonly<Record<string, string>> = {
  string: 'GET k, BITCOUNT k, PFCOUNT k, PFCOUNT k k, PFMERGE other k, PFADD k a b c, PFCOUNT k, INCR k',
  list: 'LRANGE k 0 -1, SORT k ALPHA, LINSERT k AFTER a b, RPOP k, LPUSH k a',
  set: 'SMEMBERS k, SSCAN k 0, SRANDMEMBER k -3, SUNIONSTORE other k k, SPOP k, SADD k 1 a',
  hash: 'HGETALL k, HSCAN k 0, HRANDFIELD k -3 WITHVALUES, HPTTL k FIELDS 1 a, HSET k a 1, HEXPIRE k 9 FIELDS 1 a',
  zset: 'ZRANGE k 0 -1 WITHSCORES, ZSCAN k 0, GEOPOS k a, GEORADIUS k 0 0 20000 km, ZUNIONSTORE other 2 k k, ZPOPMIN k',
  stream:
    'XRANGE k - +, XREVRANGE k + -, XINFO STREAM k FULL, XINFO STREAM k, XINFO GROUPS k, XINFO CONSUMERS k g, ' +
    'XPENDING k g, XPENDING k g - + 9, XREADGROUP GROUP g c STREAMS k 0, XREADGROUP GROUP g c STREAMS k >, ' +
    'XAUTOCLAIM k g d 0 0, XADD k * a 1, XDEL k 1-1, XACK k g 1-1, XTRIM k MAXLEN ~ 1, XTRIM k MAXLEN 1, ' +
    'XGROUP DELCONSUMER k g c',
  'MBbloom--': 'BF.INFO k, BF.CARD k, BF.EXISTS k a, BF.SCANDUMP k 0, BF.SCANDUMP k 1, BF.MADD k a b c d e f',
  'ReJSON-RL': 'JSON.GET k, JSON.GET k $..*, JSON.RESP k, JSON.NUMINCRBY k $..* 1, JSON.ARRAPPEND k $..* 1',
};

export class FuzzedStore {
  readonly #harness = new Harness(FORMAT_MAX);
  #recent: (readonly string[])[] = [];

  get meta(): Meta {
    return this.#harness.store.meta;
  }

  lastCommands(): string {
    return this.#recent.map((args) => JSON.stringify(args).slice(0, 2000)).join('\n');
  }

  run(...args: string[]): Reply {
    this.#recent = [...this.#recent.slice(-COMMANDS_SHOWN), args];
    this.#harness.payloads.length = 0;
    return this.#harness.run(...args);
  }

  /** Runs commands that are separated by commas, and whose arguments are separated by spaces. */
  runAll(commands: string): void {
    for (const command of commands.split(', ')) this.run(...command.split(' '));
  }

  accepts(...args: string[]): boolean {
    return !(this.run(...args) instanceof Error);
  }

  /** Checks that the value of {@link KEY} survives a snapshot, before and after commands have used it. */
  checkValue(): void {
    const type = this.run('TYPE', KEY) as string;
    if (type === 'none') return;
    this.checkSnapshot();
    this.runAll(`MEMORY USAGE k, OBJECT ENCODING k, DUMP k, COPY k other REPLACE, ${USES[type]}, DUMP k`);
    this.checkSnapshot();
    this.run('DEL', KEY, 'other');
  }

  checkSnapshot(): void {
    const { store } = this.#harness;
    assert.equal(restored(snapshotOf(store, 64 * 1024)).digest(), store.digest(), 'digest after a snapshot');
  }
}
