import { expect, test } from 'vitest';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { Links } from './links.ts';
import { FRAME, FrameWriter } from './protocol.ts';

test.each([
  ['runs in the term of its attempt', 0, true],
  ['does not run in a later term', 1, false],
])('a write that has waited %s', async (_, elections, runs) => {
  const engine = new FakeEngine();
  const port = await openPort(engine);
  port.links = new Links(port);
  const first = await connectTo(port);
  first.socket.write('SET format 15\r\n');
  await expect.poll(() => engine.store.size).toBe(1);
  const { socket } = await connectTo(port);
  socket.write('KVORUM.LINK 1 0123456789abcdef\r\n');
  await expect.poll(() => port.links?.size).toBe(1);

  engine.holding = true;
  const frames = new FrameWriter(queueMicrotask, (bytes) => socket.write(Buffer.from(bytes)));
  const positions = { start: 0, replied: 0, resent: 0 };
  frames.addJson(FRAME.open, 1, {
    ...positions,
    slot: 0,
    term: engine.term,
    since: 1,
    waitedMs: 0,
    messages: '',
    host: '',
    port: 1,
  });
  frames.addInput(1, 0, 0, 'INCR n\r\n');
  await engine.whenOpen(1);
  engine.term += elections;
  engine.settle();
  expect(engine.store.peek('n', 0) !== undefined).toBe(runs);
});
