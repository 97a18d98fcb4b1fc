/** The console of a node that is cut off from the others. */
import { expect, test } from 'vitest';
import type { TestNode } from '../../../src/test-server/index.ts';
import type { HttpAddress } from '../../support/nodes/cluster.ts';
import { followerOf, sharedCluster } from '../../support/test-server.ts';
import {
  click,
  confirm,
  expectAccessible,
  fieldOf,
  insist,
  openKey,
  send,
  visit,
  waitForText,
} from './browser.ts';

const cluster = sharedCluster();

const addressOf = ({ httpUrl }: TestNode): HttpAddress => ({ httpPort: Number(new URL(httpUrl).port) });

test('an element that was submitted at an isolated leader is added once after the partition', async () => {
  const leader = await cluster().leader();
  await send(addressOf(leader), 'RPUSH', 'k', 'a');
  const page = await visit(addressOf(leader), '#keys?key=k');
  await click(page, 'Add element');
  await fieldOf(page, 'Value').fill('mine');
  await page.route(
    /v1\/transaction/,
    async (route) => {
      await cluster().isolate(leader);
      await route.continue();
    },
    { times: 1 },
  );
  await click(page.getByRole('dialog'), 'Add');
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await expectAccessible(page);
  const successor = addressOf(await cluster().leader());
  await send(successor, 'RPUSH', 'k', 'theirs');
  await cluster().heal();
  await confirm(page);
  expect(await send(successor, 'LRANGE', 'k', 0, -1)).toEqual(['a', 'theirs', 'mine']);
});

test('an isolated follower marks a value as out of date, and its edit does not overwrite the newer one', async () => {
  const [leader, follower] = [addressOf(await cluster().leader()), await followerOf(cluster())];
  await send(leader, 'HSET', 'k', 'f', 'old');
  const page = await visit(addressOf(follower), '#keys?key=k');
  await waitForText(openKey(page), /^old$/);
  await cluster().isolate(follower);
  await send(leader, 'HSET', 'k', 'f', 'theirs');
  await waitForText(openKey(page), 'Out of date');
  await click(page, 'Edit f');
  await fieldOf(page, 'Value').fill('mine');
  await click(page, 'Save');
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await cluster().heal();
  await confirm(page, {}, 'Another client has changed this value');
  expect(await send(leader, 'HGET', 'k', 'f')).toBe('theirs');
  await insist(page);
  expect(await send(leader, 'HGET', 'k', 'f')).toBe('mine');
});
