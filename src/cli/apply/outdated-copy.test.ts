import { expect, test } from 'vitest';
import { hashOf } from '../init/revision.ts';
import { rejectUnrecordedChanges } from './outdated-copy.ts';
import type { SurveyedNode } from './survey.ts';

test.each([
  ['kvorum.env', 'KEY=new', 'KEY=old'],
  ['kvorum.env', 'KEY=new', undefined],
  ['sentinel-password', 'new', 'old'],
  ['cluster-secret', 'new', 'old'],
  ['kvorum.conf', 'user a', 'user a\nuser b'],
  ['node.conf', 'peers a,b', 'peers a'],
])('%s with %j is replaced by %j only if it is from this copy or a revision', (file, text, desired) => {
  const check = (isOwn: boolean, expected: string[]) => () => {
    const installed = { files: { [file]: text }, revision: JSON.stringify({ planId: 'id', expected }) };
    rejectUnrecordedChanges({ hasGenerated: () => isOwn }, 'id', {
      files: { [file]: desired },
      installed,
    } as SurveyedNode);
  };
  expect(check(false, [])).toThrow(`got its ${file} from another copy`);
  expect(check(true, [])).not.toThrow();
  expect(check(false, [hashOf(text)])).not.toThrow();
});
