/** A short version of `npm run soak -- upgrade`. */
import { test } from 'vitest';
import { PreviousRelease } from './release.ts';
import { upgrade } from './run.ts';

const TIMEOUT_MS = 300_000;

test('a cluster under load is upgraded, rolled back, upgraded again and finalized', {
  timeout: TIMEOUT_MS,
}, async () => {
  await using before = await PreviousRelease.checkOut('0.5.0');
  await upgrade({ before, leader: 'first', load: 'checked' });
});
