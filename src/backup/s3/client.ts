/**
 * Sets up the S3 client. Its credentials come from the SDK's own chain: variables, profiles, a process, web
 * identity, a container's endpoint, and last the instance's role.
 */
import { createHash, getFips, subtle } from 'node:crypto';
import { access, constants } from 'node:fs/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { S3, type S3ServiceException } from '@aws-sdk/client-s3';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { messageOf } from '../../common/errors.ts';
import { BackupError, OutageError } from '../errors.ts';
import { within } from '../within.ts';

const CONNECT_MS_MAX = 5_000;
/** A request fails when its connection is idle for this long. */
export const IDLE_MS_MAX = 30_000;
/** Bytes that are hashed in one turn of the event loop, in about 2 ms. */
const MD5_SLICE_BYTES = 1024 * 1024;
/** Servers reject credentials with any of these, under many names. */
const REJECTION_STATUSES: ReadonlySet<number | undefined> = new Set([400, 401, 403]);
/** The SDK takes them as they are, but a secret that was made from a file often ends with a line break. */
const TRIMMED_VARIABLES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_SESSION_TOKEN',
  'AWS_PROFILE',
  'AWS_SHARED_CREDENTIALS_FILE',
];

type Chain = ReturnType<typeof defaultProvider>;
type Credentials = Awaited<ReturnType<Chain>>;

/** Returns the first of these variables that is not blank. */
function variableOf(...names: readonly string[]): string | undefined {
  return names.map((name) => process.env[name]?.trim()).find(Boolean);
}

/** Throws a {@link BackupError} if a variable is invalid. */
export function newClient(): S3 {
  const endpoint = variableOf('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL');
  if (endpoint !== undefined && !/^https?:$/.test(URL.parse(endpoint)?.protocol ?? ''))
    throw new BackupError(
      `AWS_ENDPOINT_URL: ${endpoint.includes('@') ? 'the value' : JSON.stringify(endpoint)} is not a URL; use for example https://s3.example.com:9000`,
    );
  for (const name of TRIMMED_VARIABLES) process.env[name] &&= process.env[name].trim();
  let chain = defaultProvider({ ignoreCache: true });
  const client = new S3({
    credentials: Object.assign((...args: Parameters<Chain>) => chain(...args), { memoized: true }),
    region: variableOf('AWS_REGION', 'AWS_DEFAULT_REGION') ?? 'us-east-1',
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
  // The SDK has no time limit for a `credential_process`.
  const currentCredentials = (): Promise<Credentials> => within(IDLE_MS_MAX, client.config.credentials());
  // A chain keeps its first source, and renews only credentials that have an expiry time, unlike a file's.
  client.middlewareStack.add(
    (next) => async (args) => {
      const used = await currentCredentials().catch((error: unknown) => {
        chain = defaultProvider({ ignoreCache: true });
        return rejectWithoutCredentials(error);
      });
      try {
        return await next(args);
      } catch (error) {
        if (!REJECTION_STATUSES.has((error as Partial<S3ServiceException>).$metadata?.httpStatusCode))
          throw error;
        chain = defaultProvider({ ignoreCache: true });
        const renewed = await currentCredentials().catch(() => used);
        if (textOf(renewed) === textOf(used)) throw error;
        return next(args);
      }
    },
    { step: 'initialize' },
  );
  return client;
}

function textOf({ accessKeyId, secretAccessKey, sessionToken }: Credentials): string {
  return [accessKeyId, secretAccessKey, sessionToken].join();
}

async function rejectWithoutCredentials(error: unknown): Promise<never> {
  // The SDK takes a file that it can't read for an empty one.
  const file = variableOf('AWS_SHARED_CREDENTIALS_FILE');
  try {
    if (file !== undefined) await access(file, constants.R_OK);
  } catch (cause) {
    throw new OutageError(`AWS_SHARED_CREDENTIALS_FILE can't be used: ${messageOf(cause)}`);
  }
  const remedy = `set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, give the machine a role, or check the profile "${variableOf('AWS_PROFILE') ?? 'default'}" and its credential_process`;
  throw new Error(`there are no credentials (${messageOf(error)}); ${remedy}`);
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
