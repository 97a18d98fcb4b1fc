import { expect, test } from 'vitest';
import { checkOwner, LIBRARY_GROUP } from './identity.ts';

test("a server on the library's directory is told how to take its data over", () => {
  const open = () =>
    checkOwner('data', { nodeId: 'store', group: LIBRARY_GROUP }, { nodeId: 'n1', group: 'main' });
  expect(open).toThrow(/written by the library.*kvorum export data.rdb --from data,/);
});
