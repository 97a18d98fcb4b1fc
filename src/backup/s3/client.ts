/**
 * Sets up the S3 client. Credentials, region and endpoint are always passed to it, so it never searches for
 * them and never contacts a metadata service.
 */
import { createHash, getFips, subtle } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { BackupError } from '../errors.ts';
import type { Environment } from '../target.ts';
import { credentialsOf, variableOf } from './credentials.ts';

const CONNECT_MS_MAX = 5_000;
/** A request fails when its connection is idle for this long. */
export const IDLE_MS_MAX = 30_000;
/** Bytes that are hashed in one turn of the event loop, in about 2 ms. */
const MD5_SLICE_BYTES = 1024 * 1024;

/** Throws a {@link BackupError} if variables are missing or invalid. */
export function newClient(environment: Environment): S3 {
  const credentials = credentialsOf(environment);
  const endpoint = variableOf(environment, 'AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL');
  if (endpoint !== undefined && !/^https?:$/.test(URL.parse(endpoint)?.protocol ?? ''))
    throw new BackupError(
      `AWS_ENDPOINT_URL: ${endpoint.includes('@') ? 'the value' : JSON.stringify(endpoint)} is not a URL; use for example https://s3.example.com:9000`,
    );
  const client = new S3({
    credentials,
    region: variableOf(environment, 'AWS_REGION', 'AWS_DEFAULT_REGION') ?? 'us-east-1',
    ...(endpoint === undefined ? { followRegionRedirects: true } : { endpoint, forcePathStyle: true }),
    ignoreConfiguredEndpointUrls: true,
    // The mode `auto`, which a profile could choose, contacts the metadata service.
    defaultsMode: 'standard',
    // Not all servers know the newer checksums; all know Content-MD5.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    // Disables the SDK's own retries, because `retries.ts` retries requests.
    maxAttempts: 1,
    requestHandler: { connectionTimeout: CONNECT_MS_MAX, socketTimeout: IDLE_MS_MAX },
  });
  client.middlewareStack.add(
    (next) => async (args) => {
      const { body, headers } = args.request as { body: unknown; headers: Record<string, string> };
      if (Buffer.isBuffer(body)) await addDigests(headers, body as Buffer<ArrayBuffer>);
      return next(args);
    },
    { step: 'build' },
  );
  return client;
}

/**
 * Adds the SHA-256 that is signed, and the MD5 that buckets with Object Lock require. The SDK would hash a
 * whole part on the event loop.
 */
async function addDigests(headers: Record<string, string>, body: Buffer<ArrayBuffer>): Promise<void> {
  headers['x-amz-content-sha256'] = Buffer.from(await subtle.digest('SHA-256', body)).toString('hex');
  if (getFips() === 1) return;
  const md5 = createHash('md5');
  for (let at = 0; at < body.length; at += MD5_SLICE_BYTES) {
    md5.update(body.subarray(at, at + MD5_SLICE_BYTES));
    await nextTurn();
  }
  headers['content-md5'] = md5.digest('base64');
}
