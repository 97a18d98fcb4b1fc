/** Each source of credentials in the SDK's chain, against mocks on loopback. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { temporaryDirectory } from '../../../test/support/temporary.ts';
import { Bucket, type Call, reject, respond } from '../testing/bucket.ts';
import { RETRY_DELAYS_MS } from './retries.ts';
import { PART_BYTES, S3Target } from './s3-target.ts';

const HOUR_MS = 3_600_000;

function fileWith(text: string): string {
  const file = join(temporaryDirectory(), 'file');
  writeFileSync(file, text);
  return file;
}

const signerOf = ({ headers }: Call) => /Credential=(\w+)/.exec(headers.authorization ?? '')?.[1];
const profileOf = (id: string) => `[shop]\r\naws_access_key_id = ${id}\r\naws_secret_access_key=s\r\n`;

/** The bucket's server also plays the services that issue credentials. It accepts only the current key. */
async function start(variablesFor: (url: string) => Record<string, string>) {
  const bucket = await Bucket.start();
  const url = process.env['AWS_ENDPOINT_URL_S3']!;
  const variables = { AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '', ...variablesFor(url) };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  const issuer = { key: 'first', rejection: 'ExpiredToken' };
  bucket.intercept = (call) => {
    const Expiration = new Date(Date.now() + HOUR_MS).toISOString();
    const send = (text: string) => Boolean(call.response.end(text));
    if (call.key.endsWith('/api/token') || call.key.endsWith('/security-credentials/')) return send('role');
    if (call.key.endsWith('/role'))
      return send(JSON.stringify({ AccessKeyId: issuer.key, SecretAccessKey: 's', Token: 't', Expiration }));
    if (call.body.subarray(0, 1000).includes('WebIdentityToken=jwt'))
      return respond(
        call,
        'AssumeRoleWithWebIdentityResponse',
        `<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>${issuer.key}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>${Expiration}</Expiration></Credentials></AssumeRoleWithWebIdentityResult>`,
      );
    return signerOf(call) !== issuer.key && reject(call, 403, issuer.rejection);
  };
  const target = new S3Target(
    'bucket',
    '',
    RETRY_DELAYS_MS.map(() => 0),
  );
  onTestFinished(() => target.close());
  return { bucket, target, issuer };
}

/** Uploads three parts, and calls `expire` after the first. Resolves to the keys that signed them. */
async function signersOfUpload({ bucket, target }: Awaited<ReturnType<typeof start>>, expire: () => void) {
  function* content() {
    yield Buffer.alloc(PART_BYTES + 1);
    expire();
    yield Buffer.alloc(PART_BYTES);
  }
  await target.write('large', content());
  expect(bucket.objects.get('large')).toHaveLength(2 * PART_BYTES + 1);
  return bucket.calls
    .filter(({ query, response }) => query.has('partNumber') && response.statusCode === 200)
    .map(signerOf);
}

test.each<[string, (url: string) => Record<string, string>]>([
  ['a container', (url) => ({ AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/role` })],
  ['an instance', (url) => ({ AWS_EC2_METADATA_SERVICE_ENDPOINT: url, AWS_EC2_METADATA_DISABLED: 'false' })],
  [
    'web identity',
    (url) => ({
      AWS_ENDPOINT_URL_STS: url,
      AWS_ROLE_ARN: 'arn:aws:iam::123456789012:role/kvorum',
      AWS_WEB_IDENTITY_TOKEN_FILE: fileWith('jwt'),
    }),
  ],
])('the credentials of %s are renewed when they expire during an upload', async (_, variablesFor) => {
  const started = await start(variablesFor);
  expect(await signersOfUpload(started, () => (started.issuer.key = 'second'))).toEqual([
    'first',
    'second',
    'second',
  ]);
});

test('credential_process runs again when its credentials expire during an upload', async () => {
  const outputOf = (AccessKeyId: string) =>
    JSON.stringify({
      Version: 1,
      AccessKeyId,
      SecretAccessKey: 's',
      Expiration: new Date(Date.now() + HOUR_MS),
    });
  const output = fileWith(outputOf('first'));
  const started = await start(() => ({
    AWS_CONFIG_FILE: fileWith(`[default]\ncredential_process = cat ${output}\n`),
  }));
  const expire = () => writeFileSync(output, outputOf((started.issuer.key = 'second')));
  expect(await signersOfUpload(started, expire)).toEqual(['first', 'second', 'second']);
});

test.each(['ExpiredToken', 'Unauthorized'])(
  'a credentials file is read again after %s',
  async (rejection) => {
    const file = fileWith(`\ufeff${profileOf('first')}`);
    const started = await start(() => ({ AWS_SHARED_CREDENTIALS_FILE: file, AWS_PROFILE: 'shop' }));
    started.issuer.rejection = rejection;
    const expire = () => writeFileSync(file, profileOf((started.issuer.key = 'second')));
    expect(await signersOfUpload(started, expire)).toEqual(['first', 'second', 'second']);
  },
);

test('missing credentials are an error with a remedy, and are used as soon as they exist', async () => {
  const file = join(temporaryDirectory(), 'credentials');
  const { target } = await start(() => ({ AWS_SHARED_CREDENTIALS_FILE: file, AWS_PROFILE: 'shop' }));
  await expect(target.list('')).rejects.toThrow(/AWS_SHARED_CREDENTIALS_FILE.*ENOENT/);
  writeFileSync(file, '');
  await expect(target.list('')).rejects.toThrow('set AWS_ACCESS_KEY_ID');
  writeFileSync(file, profileOf('first'));
  expect(await target.list('')).toEqual([]);
});

test('keys in variables may end with a line break', async () => {
  const { target } = await start(() => ({ AWS_ACCESS_KEY_ID: 'first\n', AWS_SECRET_ACCESS_KEY: 's\r\n' }));
  expect(await target.list('')).toEqual([]);
});

test("a credentials file that appears late replaces the container's role", async () => {
  const file = fileWith('');
  const { bucket, target } = await start((url) => ({
    AWS_SHARED_CREDENTIALS_FILE: file,
    AWS_PROFILE: 'shop',
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/role`,
  }));
  await target.list('');
  const { intercept } = bucket;
  bucket.intercept = (call) =>
    call.key.endsWith('/role')
      ? intercept(call)
      : signerOf(call) !== 'late' && reject(call, 403, 'AccessDenied');
  writeFileSync(file, profileOf('late'));
  expect(await target.list('')).toEqual([]);
});
