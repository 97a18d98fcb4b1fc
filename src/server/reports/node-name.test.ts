import { expect, test } from 'vitest';
import { asNodeId } from '../../raft/types.ts';
import { freshId, idsNamed, peerUrls, withNodeNames } from './node-name.ts';

const IDS = ['n1-5be0c27a', 'n10-00000000', 'n2-11111111', 'n2-22222222', 'n3', 'n3-33333333'];

test.each([
  ['n1', ['n1-5be0c27a']],
  ['n2', ['n2-11111111', 'n2-22222222']],
  ['n2-22222222', ['n2-22222222']],
  ['n3', ['n3']],
  ['n', []],
])('%s means the members %j', (text, ids) => expect(idsNamed(text, IDS)).toEqual(ids));

test('a text shows the name only if that leads back to the member', () => {
  expect(withNodeNames(IDS.join(', '), IDS)).toBe('n1, n10, n2-11111111, n2-22222222, n3, n3-33333333');
});

test('an entry of --peers gives the address of every member with its name', () => {
  const urls = peerUrls([{ id: asNodeId('n1'), url: 'http://new' }]);
  expect([urls.get(freshId('n1')), urls.get(freshId('n10'))]).toEqual(['http://new', undefined]);
});
