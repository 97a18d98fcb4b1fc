import { expect, test } from 'vitest';
import { servesWithDefaultMemory } from './own-process.ts';

test.each([
  ['serve --port 1', {}, true],
  ['serve a.conf', {}, false],
  ['serve --proxy a.conf', {}, false],
  ['serve --port=1 a.conf', {}, false],
  ['serve --config=a.conf', {}, false],
  ['status', {}, false],
  ['serve --memory 1gb', {}, false],
  ['serve --memory=1gb', {}, false],
  ['serve', { KVORUM_MEMORY: '1gb' }, false],
])(
  'only serve without a memory setting restarts its process before parsing options: "%s" with %j: %s',
  (line, env, early) => {
    expect(servesWithDefaultMemory({ argv: ['node', 'kvorum', ...line.split(' ')], env })).toBe(early);
  },
);
