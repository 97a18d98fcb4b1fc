/**
 * Messages go through the log, so all subscribers see the same messages in the same order, whichever node
 * they are connected to.
 */
import { expect, test } from 'vitest';
import { ioredisOf, RECONNECTING, startCluster } from '../../support/resources.ts';

test('subscribers on different nodes see the same order of messages published on all nodes, while the leader is killed', async () => {
  const cluster = await startCluster(3);
  const leader = await cluster.leader();
  const followers = cluster.nodes.filter((node) => node !== leader);
  const received: string[][] = [];
  for (const node of followers) {
    const messages: string[] = [];
    received.push(messages);
    const subscriber = ioredisOf(node, RECONNECTING);
    await subscriber.subscribe('news');
    await subscriber.psubscribe('n?ws');
    subscriber.on('message', (_channel, message) => messages.push(message));
    subscriber.on('pmessage', (pattern, _channel, message) => messages.push(`${pattern} ${message}`));
  }
  const publishers = cluster.nodes.map((node) => ioredisOf(node, RECONNECTING));
  const acknowledged: string[] = [];
  const publish = (from: number, to: number): Promise<void[]> =>
    Promise.all(
      publishers.map(async (publisher, who) => {
        for (let at = from; at < to; at += 1) {
          const message = `${who}:${at}`;
          // Without a reply the message may not have been published, so its absence does not count as a loss.
          const reply = await publisher.publish('news', message).catch(() => null);
          if (reply !== null) acknowledged.push(message);
        }
      }),
    );
  await publish(0, 100);
  await Promise.all([publish(100, 200), cluster.restart(leader)]);
  await publish(200, 300);
  const last = acknowledged.at(-1) ?? '';
  for (const messages of received)
    await expect.poll(() => messages.includes(last), { timeout: 30_000 }).toBe(true);
  const [one = [], other = []] = received;
  await expect.poll(() => one.length - other.length, { timeout: 30_000 }).toBe(0);
  expect(other).toEqual(one);
  expect(acknowledged.length).toBeGreaterThan(600);
  for (const message of acknowledged) {
    expect(one).toContain(message);
    expect(one).toContain(`n?ws ${message}`);
  }
});
