/** A short version of `npm run soak -- upgrade`. */
import { testReleases } from './each-release.ts';
import { upgrade } from '../../soak/upgrade/run.ts';

testReleases('a cluster under load is upgraded, rolled back, upgraded again and finalized', (before) =>
  upgrade({ before, leader: 'first', load: 'checked' }),
);
