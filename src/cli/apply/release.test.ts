import { expect, test } from 'vitest';
import type { StatusReply } from '../node-report.ts';
import { checkDowngrade } from './release.ts';

test.for([
  ['0.9.0', '0.10.0', true],
  ['0.9.0-1a2b3c4d', '0.10.0', true],
  ['0.10.0', '0.9.0', false],
  ['0.10.0-1a2b3c4d', '0.9.0', false],
  ['0.10.0', '0.10.1', false],
] as const)('release %s is rejected on a finalized %s: %s', ([release, version, isRejected]) => {
  const check = (): void => checkDowngrade(release, { version, upgrade: null } as StatusReply);
  if (isRejected) expect(check).toThrow(`the upgrade to ${version} is finalized`);
  else expect(check).not.toThrow();
});
