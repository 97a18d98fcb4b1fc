/** Pub/Sub beside Redis, in CPU time of the server for each delivery. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { Redis } from 'ioredis';
import { HOST } from '../processes.ts';
import { encode } from '../resp-load.ts';
import { redisOf, type Running, startKvorumSystem } from '../systems.ts';
import { untilSteady } from '../steady.ts';
import { valueOf } from '../workloads.ts';
import { type Case, concurrently, type Measurement, repeated } from './case.ts';

const MESSAGE = valueOf(0);

async function subscribe(
  { leader, stop }: Running,
  subscribers: number,
  depth: number,
  seconds: number,
): Promise<{ measure: Measurement; close: () => Promise<void> }> {
  const roundBytes = subscribers * depth * encode(['message', 'news', MESSAGE]).length;
  let [missing, delivered] = [0, Promise.withResolvers<void>()];
  const sockets = await concurrently(subscribers, async () => {
    const socket = connect(leader.port, HOST);
    socket.write(encode(['SUBSCRIBE', 'news']));
    await once(socket, 'data');
    return socket.on('data', ({ length }: Buffer) => (missing -= length) === 0 && delivered.resolve());
  });
  const publisher = new Redis({ host: HOST, port: leader.port, retryStrategy: null });
  const round = (): Promise<unknown> => {
    [missing, delivered] = [roundBytes, Promise.withResolvers()];
    return Promise.all([delivered.promise, concurrently(depth, () => publisher.publish('news', MESSAGE))]);
  };
  await untilSteady((window) => repeated([leader.process.pid], window, 1, round)(), seconds);
  return {
    measure: repeated([leader.process.pid], seconds, subscribers * depth, round),
    close() {
      publisher.disconnect();
      for (const socket of sockets) socket.destroy();
      return stop();
    },
  };
}

export function pubSubCases(seconds: number, redisProgram: string | undefined): Case[] {
  return [1, 20].map((depth) => ({
    name: `Pub/Sub, ${depth} at once`,
    unit: 'subscribers',
    smallSize: 10,
    async open(size) {
      const kvorum = await subscribe(
        await startKvorumSystem(1, { flags: ['--proxy'] }),
        size,
        depth,
        seconds,
      );
      const redis = redisProgram === undefined ? undefined : await redisOf('redis', redisProgram).start();
      const peer = redis && (await subscribe(redis, size, depth, seconds));
      return {
        kvorum: kvorum.measure,
        peer: peer?.measure,
        close: () => Promise.all([kvorum.close(), peer?.close()]),
      };
    },
  }));
}
