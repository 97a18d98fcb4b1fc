import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { RespWriter } from './writer.ts';

/** Returns the bytes that `write` sends in the given protocol. */
function bytes(protocol: 2 | 3, write: (reply: RespWriter) => void): string {
  const writer = new RespWriter();
  writer.protocol = protocol;
  write(writer);
  return writer.take().latin1Slice();
}

describe('replies on the wire', () => {
  const cases: [string, (reply: RespWriter) => void, string, string][] = [
    ['ok', (reply) => reply.ok(), '+OK\r\n', '+OK\r\n'],
    ['simple', (reply) => reply.simple('PONG'), '+PONG\r\n', '+PONG\r\n'],
    ['error', (reply) => reply.error('ERR no'), '-ERR no\r\n', '-ERR no\r\n'],
    ['error with a line break', (reply) => reply.error('ERR a\r\nb'), '-ERR a  b\r\n', '-ERR a  b\r\n'],
    ['bulk', (reply) => reply.bulk('hello'), '$5\r\nhello\r\n', '$5\r\nhello\r\n'],
    ['empty bulk', (reply) => reply.bulk(''), '$0\r\n\r\n', '$0\r\n\r\n'],
    ['binary bulk', (reply) => reply.bulk('\0\r\n\xff'), '$4\r\n\0\r\n\xff\r\n', '$4\r\n\0\r\n\xff\r\n'],
    ['null bulk', (reply) => reply.bulk(null), '$-1\r\n', '_\r\n'],
    ['null array', (reply) => reply.nullArray(), '*-1\r\n', '_\r\n'],
    ['array', (reply) => reply.array(3), '*3\r\n', '*3\r\n'],
    ['map', (reply) => reply.map(3), '*6\r\n', '%3\r\n'],
    ['set', (reply) => reply.set(12), '*12\r\n', '~12\r\n'],
    ['true', (reply) => reply.boolean(true), ':1\r\n', '#t\r\n'],
    ['false', (reply) => reply.boolean(false), ':0\r\n', '#f\r\n'],
    ['double', (reply) => reply.double(0.1), '$3\r\n0.1\r\n', ',0.1\r\n'],
    ['double with digits', (reply) => reply.double(0.1, '0.10'), '$4\r\n0.10\r\n', ',0.10\r\n'],
    ['whole double', (reply) => reply.double(3), '$1\r\n3\r\n', ',3\r\n'],
    ['inf', (reply) => reply.double(Infinity), '$3\r\ninf\r\n', ',inf\r\n'],
    ['-inf', (reply) => reply.double(-Infinity), '$4\r\n-inf\r\n', ',-inf\r\n'],
    ['nan', (reply) => reply.double(NaN), '$3\r\nnan\r\n', ',nan\r\n'],
    ['minus zero', (reply) => reply.double(-0), '$2\r\n-0\r\n', ',-0\r\n'],
    ['big number', (reply) => reply.bigNumber('-12'), '$3\r\n-12\r\n', '(-12\r\n'],
    ['verbatim', (reply) => reply.verbatim('txt', 'hi'), '$2\r\nhi\r\n', '=6\r\ntxt:hi\r\n'],
    [
      'a 64-bit integer',
      (reply) => reply.integer(2n ** 63n - 1n),
      ':9223372036854775807\r\n',
      ':9223372036854775807\r\n',
    ],
  ];
  test.each(cases)('encodes in RESP2 and RESP3: %s', (_name, write, resp2, resp3) => {
    expect(bytes(2, write)).toBe(resp2);
    expect(bytes(3, write)).toBe(resp3);
  });

  test('encodes integers of every length', () => {
    for (const value of [
      0,
      9,
      10,
      99,
      100,
      101,
      110,
      999,
      1000,
      65_536,
      2 ** 53 - 1,
      -1,
      -100,
      -(2 ** 53 - 1),
    ]) {
      expect(bytes(2, (reply) => reply.integer(value))).toBe(`:${value}\r\n`);
    }
  });
});

function moved(writer: RespWriter, bytesMax: number): string {
  let text = '';
  writer.moveTo(
    { put: (from, start, length) => void (text += from.latin1Slice(start, start + length)) },
    bytesMax,
  );
  return text;
}

describe('the output buffer', () => {
  test('keeps the bytes of writers apart while they exchange slabs', () => {
    let seed = 1;
    const below = (end: number): number => (seed = (seed * 48_271) % 0x7fff_ffff) % end;
    const source = randomBytes(2 ** 20 + 100);
    const clients = [0, 1, 2].map(() => ({
      writer: new RespWriter(),
      sent: '',
      got: [] as (Buffer | string)[],
    }));
    for (let round = 0; round < 1500; round++) {
      const client = clients[below(3)]!;
      const { writer, got } = client;
      const [action, from, length] = [below(7), below(100), below(2 ** (6 + below(15)) + 1)];
      const value = source.latin1Slice(from, from + length);
      const raw = `$${length}\r\n${value}\r\n`;
      if (action < 3) client.sent += raw;
      if (action === 0) writer.bulk(value);
      else if (action === 1) writer.bulkOf(source, from, length);
      else if (action === 2) writer.raw(raw);
      else got.push(action === 3 ? writer.take() : moved(writer, 4 * length));
    }
    for (const { writer, sent, got } of clients) {
      const pieces = [...got, writer.take()].map((each) =>
        typeof each === 'string' ? each : each.latin1Slice(),
      );
      expect([pieces.join('') === sent, writer.sharedBytes]).toEqual([true, 0]);
    }
  });

  test('reports a copied long value immediately, and counts all of it until its last byte is taken', () => {
    const reported: number[] = [];
    const writer: RespWriter = new RespWriter(Infinity, null, () =>
      reported.push(writer.length - writer.sharedBytes),
    );
    writer.bulkOf(Buffer.alloc(1_000_000), 0, 1_000_000);
    expect(reported).toEqual([1_000_012]);
    moved(writer, 900_000);
    expect(writer.length + writer.spentBytes).toBe(1_000_012);
    moved(writer, Infinity);
    expect(writer.length + writer.spentBytes).toBe(0);
  });

  test('keeps every reply whole and in order while slabs fill up', () => {
    const writer = new RespWriter();
    let expected = '';
    for (let at = 0; at < 5_000; at += 1) {
      const value = String.fromCharCode(at % 256).repeat((at * 37) % 1_500);
      writer.bulk(value);
      expected += `$${value.length}\r\n${value}\r\n`;
    }
    expect(writer.length).toBe(expected.length);
    expect(writer.take().latin1Slice() === expected).toBe(true);
    expect(writer.length).toBe(0);
    expect(writer.take()).toHaveLength(0);
  });

  test('never overwrites bytes that were already taken', () => {
    const writer = new RespWriter();
    const taken: Buffer[] = [];
    for (let at = 0; at < 3_000; at += 1) {
      writer.integer(at);
      taken.push(writer.take());
    }
    expect(taken.map((piece) => piece.latin1Slice())).toEqual(taken.map((_piece, at) => `:${at}\r\n`));
  });

  test('accepts a value larger than a slab', () => {
    const value = 'x'.repeat(1_000_000);
    expect(bytes(3, (reply) => reply.bulk(value)) === `$1000000\r\n${value}\r\n`).toBe(true);
  });

  test('returns long values in chunks', () => {
    const writer = new RespWriter();
    const value = Array.from({ length: 300_000 }, (_, at) => String.fromCharCode(at % 251)).join('');
    for (let at = 0; at < 3; at += 1) {
      writer.integer(at);
      writer.bulk(value);
    }
    const expected = [0, 1, 2].map((at) => `:${at}\r\n$300000\r\n${value}\r\n`).join('');
    let taken = '';
    while (writer.length > 0) {
      expect(writer.length).toBe(expected.length - taken.length);
      const piece = moved(writer, 100_000);
      expect(piece.length).toBeLessThan(110_000);
      taken += piece;
    }
    expect(taken === expected).toBe(true);
  });

  test('stops buffering at its limit and reports the overflow', () => {
    const writer = new RespWriter(100_000);
    for (let at = 0; at < 50; at += 1) writer.bulk('x'.repeat(10_000));
    expect(writer.overflowed).toBe(true);
    expect(writer.length).toBeLessThan(200_000);
    const long = new RespWriter(100_000);
    for (let at = 0; at < 5; at += 1) long.bulk('x'.repeat(70_000));
    expect([long.overflowed, long.length < 100_000]).toEqual([true, true]);
  });
});

test('deferred strings keep their order, and count as memory of the client until they are taken', () => {
  let grown = 0;
  const writer = new RespWriter(undefined, null, () => grown++);
  const values = [40_000, 5, 70_000, 60_000].map((length, at) => `${at}`.repeat(length));
  const encoded = values.map((value) => `$${value.length}\r\n${value}\r\n`).join('');
  for (const value of values) writer.bulk(value);
  expect([writer.length, writer.sharedBytes, grown]).toEqual([encoded.length, 70_000, 2]);
  let sent = '';
  const sink = {
    put: (bytes: Buffer, start: number, length: number) =>
      void (sent += bytes.latin1Slice(start, start + length)),
  };
  writer.moveTo(sink, 9000);
  expect(writer.sharedBytes).toBe(70_000);
  writer.moveTo(sink, Infinity);
  expect([sent === encoded, writer.length, writer.sharedBytes]).toEqual([true, 0, 0]);
});
