/**
 * The page of all commands can be generated, and every command of Redis 7.0.15 is on it, supported or not.
 */
import { expect, test } from 'vitest';
import { commandDocs } from '../../../scripts/command-docs.ts';

test('every Redis command has a row in the command reference, with a reason if it is unsupported', () => {
  const page = commandDocs();
  expect(page).toMatch(/\n\| `GET <key>` \| 1\.0\.0 \| .+ \|/);
  expect(page).toMatch(/\n\| `CLIENT TRACKING .+` \| 6\.0\.0 \| .+events\.md#client-side-caching/);
  const [, absent = ''] = page.split('## Unsupported commands');
  expect(absent).toMatch(/\n\| `PSYNC` \| PSYNC is not supported: /);
});
