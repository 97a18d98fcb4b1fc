import { expect, test, vi } from 'vitest';
import { open, type Store } from '../../embedded/store.ts';
import { withFooter } from '../../formats/rdb/parts.ts';
import { type Reply, ReplyError } from '../../resp-client/replies.ts';
import { offlineOrigin } from './origin.ts';
import type { Read } from './scan.ts';
import { buildingCommands, readKeys } from './stored-keys.ts';

const UNKNOWN = withFooter([Buffer.of(48, 0)], 15).toString('latin1');

function replyOf(value: unknown): Reply {
  if (Array.isArray(value)) return value.map(replyOf);
  return Buffer.isBuffer(value) ? value.toString('latin1') : (value as Reply);
}

/** Imitates a server whose dumps all have an unknown encoding. */
function newerServer(store: Store, before: (name: string) => void = () => {}, memberExpiry?: number): Read {
  return async (requests) =>
    requests.map(([name = '', ...args]) => {
      before(name);
      if (name === 'SPEXPIRETIME')
        return memberExpiry === undefined ? new ReplyError('ERR unknown command') : [memberExpiry];
      if (name === 'MEMORY' && args[1] === 'large') return 2 ** 30;
      const reply = replyOf(store.execute([name, ...args], { buffers: true }));
      // In RESP2, members and scores are one list of strings.
      if (name === 'ZRANGE') return (reply as (string | number)[][]).flat().map(String);
      return name === 'DUMP' && reply !== null ? UNKNOWN : reply;
    });
}

async function exportInto(target: Store, read: Read): Promise<string[]> {
  const leftOut: string[] = [];
  for await (const run of (await offlineOrigin(read)).entries(null, (what) => void leftOut.push(what)))
    for (const entry of run)
      if (entry.kind === 'dump')
        target.execute([
          'RESTORE',
          entry.key,
          entry.expiresAt ?? 0,
          Buffer.from(entry.dump, 'latin1'),
          'ABSTTL',
        ]);
  return leftOut;
}

test('an export reads values in unknown encodings with commands', async () => {
  await using source = await open();
  await using target = await open();
  const execute = (store: Store, line: string): unknown => store.execute(line.split(' ') as [string]);
  const writes =
    'HSET h a 1 b 2,HEXPIRE h 900 FIELDS 1 a,EXPIRE h 999,RPUSH l a b,SADD s a,ZADD z 1.5 a,SET t a';
  for (const line of writes.split(',')) execute(source, line);
  expect(await exportInto(target, newerServer(source))).toContain(
    'any new properties of "h", which has an encoding of a newer server',
  );
  const reads =
    'HMGET h a b,HPEXPIRETIME h FIELDS 2 a b,PEXPIRETIME h,LRANGE l 0 -1,SMEMBERS s,ZSCORE z a,GET t';
  for (const line of reads.split(',')) expect(execute(target, line)).toEqual(execute(source, line));
});

test('a key that is deleted while it is read is left out', async () => {
  await using source = await open();
  await using target = await open();
  source.execute(['HSET', 'h', 'a', '1']);
  await exportInto(
    target,
    newerServer(source, (name) => name === 'HSCAN' && source.execute(['DEL', 'h'])),
  );
  expect(target.size).toBe(0);
});

test('a live transfer reads them in pieces too', async () => {
  await using source = await open();
  source.execute(['HSET', 'h', 'a', '1']);
  const leaveOut = vi.fn();
  const { value: group } = await readKeys(newerServer(source), ['h'], 'absolute', 'copy', leaveOut).next();
  expect(group?.found.get('h')?.content).toMatchObject({ type: 'hash' });
  expect(leaveOut).toHaveBeenCalledWith(expect.stringContaining('an encoding of a newer server'));
});

test.each([
  [4102444800000, ['the expiry times of the members of "large"']],
  [-1, []],
  [undefined, []],
])('a set that is too large for a dump, whose members expire at %s, lacks %j', async (time, expected) => {
  await using source = await open();
  source.execute(['SADD', 'large', 'a']);
  const leftOut: string[] = [];
  const read = newerServer(source, undefined, time);
  for await (const { found } of readKeys(
    read,
    ['large'],
    'absolute',
    'copy',
    (what) => void leftOut.push(what),
  ))
    for await (const command of buildingCommands('large', found.get('large')!))
      expect(command).toEqual(['SADD', 'large', 'a']);
  expect(leftOut).toEqual(expected);
});
