/** Like `rolling.test.ts`, from older releases. */
import { test } from 'vitest';
import { PreviousRelease } from './release.ts';
import { upgrade } from './run.ts';

const TIMEOUT_MS = 300_000;

test.each(['0.1.0', '0.4.0'] as const)(
  'a cluster of release %s under load is upgraded, rolled back, upgraded again and finalized',
  {
    timeout: TIMEOUT_MS,
  },
  async (release) => {
    await using before = await PreviousRelease.checkOut(release);
    await upgrade({ before, leader: 'first', load: 'checked' });
  },
);
