import { expect, onTestFinished, test, vi } from 'vitest';
import type { ReplyWriter } from '../../store/reply.ts';
import { ClientMemory } from '../client-memory.ts';
import { type Clock, systemClock } from '../clock.ts';
import { writeCopiedReply } from '../engine/outcome.ts';
import { RespWriter } from '../resp/writer.ts';
import { PieceEncoder } from './piece-encoder.ts';
import { ReplyFetcher } from './reply-fetcher.ts';
import { REPLY_CHUNK_BYTES, ReplyStreams, STREAM_IDLE_MS_MAX } from './reply-streams.ts';

type Write = (reply: ReplyWriter) => void;

const clock: Clock = {
  ...systemClock,
  every(ms, callback) {
    const timer = setInterval(callback, ms);
    return () => clearInterval(timer);
  },
};
const long =
  (bytes: number): Write =>
  (reply) =>
    reply.bulk('abcdefg'.repeat(bytes / 6).slice(0, bytes));
const many: Write = (reply) => {
  reply.map(2000);
  for (let at = 0; at < 2000; at++) {
    reply.integer(at);
    reply.bulk(at === 7 ? null : 'x'.repeat(at));
  }
};

function setUp(writes: readonly Write[], memory = new ClientMemory()) {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const streams = new ReplyStreams({ clock, memory, warn: () => {} });
  const stream = streams.open();
  const replies = writes.map((write) => {
    const encoder = new PieceEncoder();
    write(encoder);
    stream.add(encoder.takePieces(), encoder.length, 0);
    return { stream: stream.id, bytes: encoder.length };
  });
  const ask = vi.fn(async (body: Uint8Array) => streams.respond(body));
  const fetcher = new ReplyFetcher(replies, { clock, ask, assembling: { last: Promise.resolve() } });
  const sink = {
    writer: new RespWriter(),
    isWithinReply: false,
    whenReady: vi.fn(async () => true),
    written: () => {},
    disconnect: vi.fn(),
  };
  return { streams, stream, ask, fetcher, sink, sizes: replies.map(({ bytes }) => bytes) };
}

test.for(['piped', 'assembled'])('%s replies equal direct ones, wherever a chunk ends', async (how) => {
  for (const before of [3, 4, 5, 8, 9]) {
    const writes = [long(REPLY_CHUNK_BYTES - before), long(REPLY_CHUNK_BYTES), long(0), many, long(2000)];
    const { streams, fetcher, sink, sizes } = setUp(writes);
    for (const bytes of sizes) {
      if (how === 'piped') await fetcher.pipe(bytes, sink);
      else writeCopiedReply(sink.writer, (await fetcher.assemble(bytes, sink))!, false);
    }
    const direct = new RespWriter();
    for (const write of writes) write(direct);
    expect([sink.writer.take().equals(direct.take()), streams.size]).toEqual([true, 0]);
  }
});

test('the leader keeps a stream for as long as the proxy wants it', async () => {
  const { streams, ask } = setUp([many]);
  await vi.advanceTimersByTimeAsync(3 * STREAM_IDLE_MS_MAX);
  expect(streams.size).toBe(1);
  ask.mockRejectedValue(new Error('cut off'));
  await vi.advanceTimersByTimeAsync(STREAM_IDLE_MS_MAX);
  expect(streams.size).toBe(0);
});

test('the leader drops the stream of a client that has gone', async () => {
  const { streams, fetcher, sink, sizes } = setUp([many]);
  sink.whenReady.mockResolvedValue(false);
  expect([await fetcher.pipe(sizes[0]!, sink), streams.size]).toEqual([false, 0]);
});

test('a stream counts its copies as client memory, and is evicted if it stalls', () => {
  expect(setUp([long(REPLY_CHUNK_BYTES)]).stream.countedBytes).toBe(0);
  const memory = new ClientMemory(REPLY_CHUNK_BYTES);
  const { stream, streams, sizes } = setUp([many], memory);
  expect(stream.countedBytes).toBe(sizes[0]);
  vi.advanceTimersByTime(STREAM_IDLE_MS_MAX / 2);
  memory.recheck();
  expect([streams.size, memory.evicted, memory.isWithinLimit]).toEqual([0, 1, true]);
});

test('a node that stops waits for its streams', async () => {
  const { streams, fetcher, sink, sizes } = setUp([many]);
  const [, isDelivered] = await Promise.all([streams.drain(), fetcher.pipe(sizes[0]!, sink)]);
  expect(isDelivered).toBe(true);
});
