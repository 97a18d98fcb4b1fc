import { expect, onTestFinished, test, vi } from 'vitest';
import { folder } from '../../../test/support/resources.ts';
import { httpUrlOf } from '../addresses.ts';
import { readConfig } from '../config/read.ts';
import { startServer } from '../server.ts';
import { KeyOrder } from '../watch/key-order.ts';

test('while keys are being sorted, a request with a cursor gets an empty page that keeps its place', async () => {
  const dataDir = folder();
  const node = await startServer(readConfig({ dataDir, port: '0', httpPort: '0', logLevel: 'silent' }, {}));
  onTestFinished(() => node.stop());
  const url = `${httpUrlOf(node.httpAddress)}/v1/kv`;
  for (const key of ['a', 'b']) await fetch(`${url}/${key}`, { method: 'PUT', body: 'v' });
  const list = async (query: string) =>
    (await (await fetch(`${url}?limit=1&${query}`)).json()) as { next: string };
  for (const [reverse, keys] of [
    [false, 'ab'],
    [true, 'ba'],
  ] as const) {
    let cursor = '';
    for (const key of keys) {
      const sorting = vi.spyOn(KeyOrder.prototype, 'visit').mockReturnValue(false);
      const empty = await list(`reverse=${reverse}&cursor=${cursor}`).finally(() => sorting.mockRestore());
      expect(empty).toEqual({ items: [], next: expect.stringMatching(/./), eventId: 'none' });
      const page = await list(`reverse=${reverse}&cursor=${empty.next}`);
      expect(page).toMatchObject({ items: [{ key }] });
      cursor = page.next;
    }
  }
});
