/** Loses, delays and replaces single messages of two-phase commit. All times are virtual. */
import { describe, expect, test } from 'vitest';
import { PENDING_BYTES_MAX } from '../../../src/server/engine/admission.ts';
import { callsOf, NODE_CLIENT } from '../../../src/server/engine/request.ts';
import { BUFFERED_REPLY_BYTES_MAX } from '../../../src/server/routing/leader.ts';
import { Operator } from '../../../src/server/shards/admin/operator.ts';
import { type ParticipantParts, ShardParticipants } from '../../../src/server/shards/proxy/participants.ts';
import { readHead } from '../../../src/server/transactions/participants.ts';
import { encode } from '../../../src/server/transactions/split-replies.ts';
import { ByteReader } from '../../../src/store/base/bytes.ts';
import { callOfMessage, messageOf, prepareOf } from '../../../src/store/commands/two-phase-commit.ts';
import type { Message } from '../../../src/store/transactions/messages.ts';
import type { RequestFactory } from './caller.ts';
import { A, B, counters, finished, INCREMENT, KEYED, multi, piece, planOf, READ, run } from './plans.ts';
import { runSharded, type Story, UPPER_HALF } from './scripted.ts';

/** A type of request and its destination, such as `commit s2`. */
type Step = `${Message['type'] | 'prepare' | 'read'} ${string}`;
/** Null if the request was not run. */
type Reply = Uint8Array | null;
type Handler = (send: () => Promise<Reply>, message: Message | null) => Reply | Promise<Reply>;
type Handlers = Partial<Record<Step, Handler>>;

/** Passes the requests that the node sends to their handlers, until the returned function is called. */
function intercept(story: Story, name: string, handlers: Handlers): () => void {
  const { shardClient } = story.node(name).shards;
  const original = shardClient.send.bind(shardClient);
  shardClient.send = async (shard, request, channel, limit) => {
    const message = request.kind === 'command' ? messageOf(request) : null;
    const other = prepareOf(callsOf(request)) ? 'prepare' : 'read';
    const send = (): Promise<Reply> => original(shard, request, channel, limit);
    const handler = handlers[`${message?.type ?? other} ${shard}`];
    return handler === undefined ? send() : handler(send, message);
  };
  return () => void (shardClient.send = original);
}

const error = (code: string): Uint8Array => encode((reply) => reply.error(`${code} from the test`));
const notRun: Handler = () => null;
const replyLost: Handler = (send) => send().then(() => error('UNKNOWN'));
const after =
  (work: () => Promise<unknown>): Handler =>
  (send) =>
    work().then(send);
const conflict: Handler = () =>
  encode((reply) => {
    reply.array(2);
    reply.bulk('{"kind":"conflict"}');
    reply.bulk(null);
  });

function once(handler: Handler): Handler {
  let count = 0;
  return (send, message) => (count++ === 0 ? handler(send, message) : send());
}

const tableOf = (story: Story, name: string) => story.group(name).witness.shard.transactions;
const prepares = (story: Story): number[] => ['main', 's2'].map((name) => tableOf(story, name).size);
const manage = (story: Story, plan = INCREMENT): Promise<unknown> => run(story.node('s3'), plan);
const LOCKING_READ = { ...READ, isVersionedRead: false };

describe('a decide', () => {
  test.for(['UNKNOWN', 'TOOLONG'])('whose replies are all %s aborts no participant', (code) =>
    runSharded(3, async (story) => {
      const resume = intercept(story, 's2', { 'resolve main': notRun });
      intercept(story, 's3', { 'decide main': (send) => send().then(() => error(code)) });
      expect(await manage(story)).toMatch(/^-UNKNOWN/);
      await story.sleep(100);
      resume();
      await finished(story);
      expect(await counters(story)).toEqual([1, 1]);
    }),
  );

  test('that was forgotten is not taken for an abort', () =>
    runSharded(3, async (story) => {
      const late: Handler = async (send) => {
        await send();
        await finished(story);
        return error('UNKNOWN');
      };
      intercept(story, 's3', { 'decide main': once(late) });
      story.node('s3').shards.shardClient.backOff = () => Promise.resolve(true);
      expect(await manage(story)).toMatch(/^-UNKNOWN/);
      expect(await counters(story)).toEqual([1, 1]);
    }));

  test('may have recorded an idempotent request that changes nothing', () =>
    runSharded(3, async (story) => {
      const lost: Handler = (send, message) => {
        intercept(story, 's3', { 'prepare main': notRun });
        return replyLost(send, message);
      };
      intercept(story, 's3', { 'decide main': lost });
      expect(await run(story.node('s3'), READ, KEYED)).toMatch(/^-UNKNOWN/);
    }));

  test('is repeated after BUSY and after a lost reply', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'decide main': once(replyLost) });
      intercept(story, 's3', { 'decide main': once(() => error('BUSY')) });
      expect(await manage(story)).toEqual([1, 1]);
    }));

  test('fails if a resolver came first, even for a read', () =>
    runSharded(3, async (story) => {
      const write = (): Promise<unknown> => story.sleep(3000).then(() => run(story.node('s2'), INCREMENT));
      intercept(story, 's3', { 'prepare s2': once(after(write)) });
      expect(await manage(story, LOCKING_READ)).toEqual(['1', '1']);
    }));
});

describe('a commit', () => {
  test('that is lost keeps the locks and the decision until the coordinator is reachable', () =>
    runSharded(3, async (story) => {
      const resumes = [
        intercept(story, 's3', { 'commit s2': notRun }),
        intercept(story, 'main', { 'commit s2': notRun }),
        intercept(story, 's2', { 'resolve main': notRun }),
      ];
      expect(await manage(story)).toEqual([1, 1]);
      await story.sleep(17_000);
      expect([tableOf(story, 's2').size, tableOf(story, 'main').decisions.size]).toEqual([1, 1]);
      resumes[2]?.();
      while (tableOf(story, 's2').size > 0) await story.sleep(100);
      resumes[1]?.();
      await finished(story);
      expect(await counters(story)).toEqual([1, 1]);
    }));

  test.for(['main', 's2'])('is not given up while the shard %s is down', (name) =>
    runSharded(3, async (story) => {
      let isBack = (): Promise<void> => Promise.resolve();
      const crash: Handler = () => {
        story.stop('s3', 1000);
        isBack = story.stop(name, 12_000);
        return new Promise(() => {});
      };
      intercept(story, 's3', { 'commit s2': crash });
      await manage(story);
      await story.sleep(10);
      await isBack();
      await finished(story);
      expect(await counters(story)).toEqual([1, 1]);
    }),
  );

  test('and the other messages carry the highest timestamp so far', () =>
    runSharded(3, async (story) => {
      const s2 = story.group('s2');
      const times: number[] = [];
      const record: Handler = async (send, message) => {
        times.push(message !== null && 'time' in message ? message.time : 0);
        await story.sleep(50);
        return send().finally(() => times.push(tableOf(story, 's2').time));
      };
      s2.clockOffsetMs += 60_000;
      intercept(story, 's3', { 'decide main': record, 'commit s2': record, 'forget main': record });
      await manage(story);
      await finished(story);
      const [decide, prepared, commit, committed, forget] = times;
      expect([decide, commit, forget]).toEqual([prepared, prepared, committed]);
    }));
});

describe('a prepare', () => {
  test('whose reply is lost is aborted by its manager', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'prepare s2': once(replyLost) });
      expect(await manage(story)).toEqual([1, 1]);
      expect(story.node('s2').shards.transactions.resolved).toBe(0);
      expect(story.node('s3').shards.transactions.statistics.aborted.timeout).toBe(0);
    }));

  test.for([
    [1000, 0],
    [3000, 1],
  ] as const)('that always takes %i ms succeeds after %i timeouts', ([ms, timeouts]) =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'prepare s2': after(() => story.sleep(ms)) });
      expect(await manage(story)).toEqual([1, 1]);
      expect(story.node('s3').shards.transactions.statistics.aborted.timeout).toBe(timeouts);
    }),
  );

  test('of a slow command that takes several timeouts is repeated only once', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'prepare s2': after(() => story.sleep(9000)) });
      expect(await manage(story, multi(`incr ${A}`, `incr ${B}`, `smembers ${B}set`))).toEqual([1, 1, []]);
      expect(story.node('s3').shards.transactions.statistics.aborted.timeout).toBe(1);
    }));

  test('waits for locks in one shard after the other, in the order of their names', () =>
    runSharded(3, async (story) => {
      const seen: number[][] = [];
      const look: Handler = async (send) => {
        await story.sleep(50);
        seen.push(prepares(story));
        return send();
      };
      intercept(story, 's3', { 'prepare main': look });
      intercept(story, 's3', { 'prepare main': once(conflict) });
      expect(await manage(story, multi(`incr ${B}`, `incr ${A}`))).toEqual([1, 1]);
      expect(seen).toEqual([[0, 0]]);
    }));

  test('with an old epoch is retried once', () =>
    runSharded(3, async (story) => {
      const call = callOfMessage({ type: 'resolve', id: 'other', epoch: 0 });
      const request = { kind: 'command', client: NODE_CLIENT, ...call, once: null } as const;
      await story.node('s2').shards.shardClient.send('main', request, 'priority');
      let count = 0;
      intercept(story, 's3', { 'prepare main': (send) => (++count > 2 ? error('ERR') : send()) });
      expect([await manage(story), count]).toEqual([[1, 1], 2]);
    }));

  test('that always conflicts ends with an error', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'prepare main': conflict });
      expect(await manage(story)).toMatch(/^-TRYAGAIN/);
    }));

  test('is replaced if only an argument or the database of a piece differs', () =>
    runSharded(3, async (story) => {
      const first = [piece(`incrby ${A} 1`), piece(`incr ${B}`, 1)];
      await manage(story, planOf([first, [piece(`incrby ${A} 2`), piece(`incr ${B}`)]]));
      expect(await counters(story)).toEqual([2, 1]);
    }));

  test('whose trial has run out of memory is not the outcome of an idempotent write', () =>
    runSharded(3, async (story) => {
      const outOfMemory: Handler = async (send) => {
        const reply = (await send())!;
        const reader = new ByteReader(reply);
        // Keep the array header and the vote.
        for (let count = 0; count < 2; count++) readHead(reader);
        return Buffer.concat([reply.subarray(0, reader.offset), error('OOM')]);
      };
      intercept(story, 's3', { 'prepare s2': once(outOfMemory) });
      expect(await run(story.node('s3'), INCREMENT, KEYED)).toMatch(/^-OOM/);
      expect(await run(story.node('s3'), INCREMENT, KEYED)).toEqual([1, 1]);
    }));

  test('with a reply that is too long applies nothing, and counts as memory until it ends', () =>
    runSharded(3, async (story) => {
      const padding = Buffer.alloc(Math.max(PENDING_BYTES_MAX, BUFFERED_REPLY_BYTES_MAX));
      let other: unknown;
      intercept(story, 's3', {
        'prepare main': once(async (send) => Buffer.concat([(await send())!, padding])),
        'prepare s2': once(after(() => story.sleep(50).then(async () => (other = await manage(story))))),
      });
      expect(await manage(story)).toMatch(/^-ERR the reply .* nothing was applied/);
      expect(other).toMatch(/^-BUSY/);
      expect(await manage(story)).toEqual([1, 1]);
    }));

  test('is not sent if another shard is down, or if the manager may have a stale slot map', () =>
    runSharded(3, async (story) => {
      const { shard } = story.node('s3').store;
      const { time } = tableOf(story, 'main');
      shard.isFenced = true;
      const fenced = manage(story);
      shard.isFenced = false;
      expect(await fenced).toMatch(/^-CLUSTERDOWN this shard was restored/);
      story.stop('s2', 20_000);
      await story.sleep(500);
      expect(await manage(story)).toBe('-refused');
      expect(tableOf(story, 'main').time).toBe(time);
    }));
});

describe('a read without locks', () => {
  test.for(['arrive', 'fail'])('never sees half of a transaction (the versions %s)', (versions) =>
    runSharded(3, async (story) => {
      const { shardClient } = story.node('s3').shards;
      if (versions === 'fail') shardClient.versions = () => Promise.resolve(null);
      const write = (): Promise<unknown> => story.sleep(50).then(() => run(story.node('s2'), INCREMENT));
      intercept(story, 's3', { 'read s2': once(after(write)) });
      expect(await manage(story, READ)).toEqual(versions === 'fail' ? [null, null] : ['1', '1']);
    }),
  );

  test('runs as a transaction if a shard has not replied', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'read s2': notRun });
      expect(await manage(story, READ)).toEqual([null, null]);
    }));

  test('is not used for an idempotent request', () =>
    runSharded(3, async (story) => {
      await run(story.node('s3'), READ, KEYED);
      await manage(story);
      expect(await run(story.node('s3'), READ, KEYED)).toEqual([null, null]);
    }));
});

describe('a WATCH across shards', () => {
  /** `failure`: the result of the first attempt at the shard s2. */
  async function watch(story: Story, failure: string | null): Promise<unknown[]> {
    const keys: string[] = [];
    const request: RequestFactory = (client) => ({
      kind: 'watch',
      client: {
        ...client,
        reply: client.reply,
        complete(completed, outcome) {
          if (outcome.kind === 'watched') keys.push(...outcome.watches.map(({ key }) => key));
          client.complete(completed, outcome);
        },
      },
      keys: [A, B],
    });
    const { shardClient } = story.node('s3').shards;
    const versions = shardClient.versions.bind(shardClient);
    let attempts = 0;
    shardClient.versions = async (shard, ...rest) =>
      shard === 's2' && attempts++ === 0 ? failure : versions(shard, ...rest);
    return [...(await story.send('s3', request)), ...keys.sort()];
  }

  test('gets the versions of a shard that has not run it at first', () =>
    runSharded(3, async (story) => expect(await watch(story, null)).toEqual(['OK', B, A])));

  test('fails as a whole if one shard rejects it', () =>
    runSharded(3, async (story) =>
      expect(await watch(story, 'NOPERM from the test')).toEqual(['-NOPERM from the test']),
    ));
});

describe('a coordinator that gives up its last slot with an undelivered decision', () => {
  /** Resolves to a function that lets the decision through. */
  async function emptyS2(story: Story): Promise<() => void> {
    intercept(story, 's3', { 'commit main': notRun });
    intercept(story, 'main', { 'resolve s2': notRun });
    const resume = intercept(story, 's2', { 'commit main': notRun });
    expect(await manage(story, multi(`incr ${B}`, `incr ${A}`))).toEqual([1, 1]);
    await story.beginMove(UPPER_HALF, 'main');
    await story.sleep(1000);
    return resume;
  }

  test('can be lost once the migration is done', () =>
    runSharded(3, async (story) => {
      const resume = await emptyS2(story);
      expect(await story.send('main', `get ${B}`)).toEqual(['1']);
      resume();
      while (story.group('main').witness.shard.state!.arrivals.length > 0) await story.sleep(20);
      story.group('s2').end();
      expect(await counters(story)).toEqual([1, 1]);
    }));

  test('is named by a recovery without it', () =>
    runSharded(3, async (story) => {
      await emptyS2(story);
      story.group('s2').end();
      const urls = ['main', 's3'].map((name) => story.node(name).url);
      expect(await new Operator(story.node('main').shards).recover(urls, false)).toMatchObject({
        lost: [],
        inDoubt: [{ shard: 'main', coordinator: 's2' }],
      });
    }));
});

describe('a shard that was removed', () => {
  async function removeS2(story: Story): Promise<void> {
    await story.move(UPPER_HALF, 'main');
    await new Operator(story.node('main').shards).remove('s2');
    story.stop('s2', 100_000);
  }

  test('is not needed to forget a decision', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'commit s2': replyLost });
      const resume = intercept(story, 'main', { 'commit s2': notRun });
      expect(await manage(story)).toEqual([1, 1]);
      await removeS2(story);
      expect(tableOf(story, 'main').decisions.size).toBe(1);
      resume();
      await finished(story);
    }));

  test('is not needed to abort a prepare that it coordinates', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'prepare s2': () => error('ERR'), 'abort main': notRun });
      const resume = intercept(story, 'main', { 'resolve s2': notRun });
      expect(await manage(story, multi(`incr ${B}`, `incr ${A}`))).toMatch(/^-ERR/);
      await removeS2(story);
      expect(prepares(story)).toEqual([1, 0]);
      resume();
      await finished(story);
      expect(await counters(story)).toEqual([0, 0]);
    }));

  test('while it is down has no decision that a participant still needs', () =>
    runSharded(3, async (story) => {
      const resumes = [
        intercept(story, 's3', { 'commit main': notRun }),
        intercept(story, 's2', { 'commit main': notRun }),
        intercept(story, 'main', { 'resolve s2': notRun }),
      ];
      expect(await manage(story, multi(`incr ${B}`, `incr ${A}`))).toEqual([1, 1]);
      await story.beginMove(UPPER_HALF, 'main');
      await story.sleep(1000);
      const isBack = story.stop('s2', 10_000);
      const removal = new Operator(story.node('main').shards).remove('s2');
      await expect(removal).rejects.toThrow(/coordinates unfinished transactions/);
      await isBack();
      for (const resume of resumes) resume();
      await finished(story);
      expect(await counters(story)).toEqual([1, 1]);
    }));

  test('right after its last transaction first finishes it', () =>
    runSharded(3, async (story) => {
      intercept(story, 's3', { 'forget s2': after(() => story.sleep(1500)) });
      await manage(story, multi(`incr ${B}`, `incr ${A}`));
      await removeS2(story);
      expect(story.group('s2').witness.shard.state?.isRetired).toBe(true);
    }));

  test.for(['main', 's2'])('is not assumed because only the shard %s does not list it', (name) =>
    runSharded(3, async (story) => {
      const { node, remoteShards } = story.node('s2').shards;
      const state = story.node(name).store.shard.state!;
      state.shards = state.shards.filter((each) => each.name !== 's3');
      const participants = new ShardParticipants(node, { remoteShards } as ParticipantParts);
      expect(await participants.isRemoved('s3')).toBe(false);
    }),
  );
});

test('more requests than may wait for locks at the same time all complete', () =>
  runSharded(3, async (story) => {
    await Promise.all(Array.from({ length: 140 }, () => manage(story)));
    expect(await counters(story)).toEqual([140, 140]);
  }));
