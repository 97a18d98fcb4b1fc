import { expect, test } from 'vitest';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { Links } from './links.ts';
import { FRAME, FrameReader, FrameWriter } from './protocol.ts';

async function openLink() {
  const engine = new FakeEngine();
  const port = await openPort(engine);
  port.links = new Links(port);
  const first = await connectTo(port);
  first.socket.write('SET n 1\r\n');
  await expect.poll(() => engine.store.size).toBe(1);
  const { socket } = await connectTo(port);
  const outputs = new Map<number, string>();
  const reader = new FrameReader(({ attempt, payload }) =>
    outputs.set(attempt, (outputs.get(attempt) ?? '') + payload.toString()),
  );
  socket.on('data', (chunk: Buffer | string) => {
    const bytes = typeof chunk === 'string' ? Buffer.from(chunk, 'latin1') : chunk;
    reader.push(bytes, bytes.length);
  });
  socket.write('KVORUM.LINK 1 0123456789abcdef\r\n');
  await expect.poll(() => port.links?.size).toBe(1);
  const frames = new FrameWriter(queueMicrotask, (bytes) => socket.write(Buffer.from(bytes)));
  const client = { slot: 0, term: engine.term, since: 1, waitedMs: 0, messages: '', host: '', port: 1 };
  const open = (attempt: number, resent: number) =>
    frames.addJson(FRAME.open, attempt, { ...client, start: 0, replied: 0, resent });
  return { engine, frames, outputs, open };
}

test.each([
  ['runs in the term of its attempt', 0, true],
  ['does not run in a later term', 1, false],
])('a write that has waited %s', async (_, elections, runs) => {
  const { engine, frames, open } = await openLink();
  engine.holding = true;
  open(1, 0);
  frames.addInput(1, 0, 0, 'INCR new\r\n');
  await engine.whenOpen(1);
  engine.term += elections;
  engine.settle();
  expect(engine.store.peek('new', 0) !== undefined).toBe(runs);
});

test('a read gets its kept reply, even if it is sent again without the write after it', async () => {
  const { frames, outputs, open } = await openLink();
  const [read, write] = ['GET n\r\n', 'INCR n\r\n'];
  open(1, 0);
  frames.addInput(1, 0, 0, read + write);
  await expect.poll(() => outputs.get(1)).toBe('$1\r\n1\r\n:2\r\n');
  open(2, read.length + write.length);
  frames.addInput(2, 0, 0, read);
  await expect.poll(() => outputs.get(2)).toMatch(/^\$1/);
  expect(outputs.get(2)).toBe('$1\r\n1\r\n');
});
