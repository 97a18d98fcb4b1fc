import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Bucket, type Call, reject, respond, respondWithListing } from '../../backup/testing/bucket.ts';
import { examineBackupTarget } from './backup-target.ts';
import { temporaryDirectory } from '../../../test/support/temporary.ts';

async function findingsWith(intercept: (call: Call) => boolean): Promise<string[]> {
  const bucket = await Bucket.start();
  bucket.intercept = intercept;
  const findings = await examineBackupTarget('s3://bucket/shop');
  return findings.map(({ level, message }) => `${level}: ${message}`);
}

test('probing a directory neither creates it nor leaves a file behind', async () => {
  const root = temporaryDirectory();
  expect(await examineBackupTarget(join(root, 'new/backups'))).toMatchObject([{ level: 'ok' }]);
  expect(readdirSync(root)).toEqual([]);
  writeFileSync(join(root, 'file'), '');
  expect(await examineBackupTarget(join(root, 'file/backups'))).toMatchObject([{ level: 'error' }]);
});

test.each<[string, (call: Call) => boolean]>([
  ['AccessDenied', (call) => call.method === 'DELETE' && reject(call, 403, 'AccessDenied')],
  ['different contents', (call) => respond(call, 'html', 'Welcome')],
  ['missing from the listing', (call) => call.key === '' && respondWithListing(call, [])],
])('probing a bucket that does not work reports an error: %s', async (reason, intercept) => {
  expect(await findingsWith(intercept)).toEqual([expect.stringMatching(`^error: .*${reason}`)]);
});

const expiry = (prefix: string) => (call: Call) =>
  respond(
    call,
    'LifecycleConfiguration',
    `<Rule><Status>Enabled</Status><Filter><Prefix>${prefix}</Prefix></Filter><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>`,
  );

test.each<[string, (call: Call) => boolean, string[]]>([
  ['no lifecycle rule', (call) => reject(call, 404, 'NoSuchLifecycleConfiguration'), ['^warning.*frees no']],
  ['a rule for another prefix', expiry('other/'), ['^warning.*frees no']],
  ['a rule for old versions', expiry('shop/'), []],
  ['rules that may not be read', (call) => reject(call, 403, 'AccessDenied'), ['^ok.*not checked']],
])('the check of a versioned bucket depends on its lifecycle rules: %s', async (_, lifecycle, expected) => {
  const findings = await findingsWith((call) =>
    call.query.has('versioning')
      ? respond(call, 'VersioningConfiguration', '<Status>Enabled</Status>')
      : call.query.has('lifecycle') && lifecycle(call),
  );
  expect(findings).toEqual(['^ok', ...expected].map((pattern) => expect.stringMatching(pattern)));
});
