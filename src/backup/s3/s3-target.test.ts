/** The S3 target against the documented behaviour and the faults of object stores. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Archive } from '../archive.ts';
import { OutageError } from '../errors.ts';
import { Bucket, type Call, md5Of, reject, respond, respondWithListing } from '../testing/bucket.ts';
import { RETRY_DELAYS_MS } from './retries.ts';
import { PART_BYTES, S3Target } from './s3-target.ts';

async function start(variables: Record<string, string> = {}): Promise<{ bucket: Bucket; target: S3Target }> {
  const bucket = await Bucket.start();
  const noDelays = RETRY_DELAYS_MS.map(() => 0);
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  const target = new S3Target('bucket', '', noDelays);
  onTestFinished(() => target.close());
  return { bucket, target };
}

async function textOf(target: S3Target, name: string, onChunk = (): void => {}): Promise<string> {
  let text = '';
  for await (const chunk of (await target.read(name))!) {
    text += Buffer.from(chunk).toString();
    onChunk();
  }
  return text;
}

/** Responds to the next requests with these faults, one each. */
function inTurn(...faults: (((call: Call) => boolean) | null)[]): (call: Call) => boolean {
  return (call) => faults.shift()?.(call) ?? false;
}

const slowDown = (call: Call): boolean => reject(call, 503, 'SlowDown');
const hangUp = ({ response }: Call): boolean => Boolean(response.destroy());

test('objects and parts carry the Content-MD5 that Object Lock requires', async () => {
  const { bucket, target } = await start();
  bucket.intercept = (call) =>
    call.method === 'PUT' &&
    call.headers['content-md5'] !== md5Of(call.body) &&
    reject(call, 400, 'InvalidRequest');
  await target.write('empty', []);
  await target.write('large', [Buffer.alloc(PART_BYTES + 1, 'abc')]);
  expect([...bucket.objects.values()].map(({ length }) => length)).toEqual([0, PART_BYTES + 1]);
});

test.each([
  'Throttling',
  'ThrottlingException',
  'ThrottledException',
  'RequestThrottledException',
  'KMS.ThrottlingException',
  'TooManyRequestsException',
  'RequestLimitExceeded',
  'SlowDown',
  'BandwidthLimitExceeded',
  'LimitExceededException',
  'ProvisionedThroughputExceededException',
  'OperationAborted',
  'ConditionalRequestConflict',
  'PriorRequestNotComplete',
  'TransactionInProgressException',
  'RequestTimeoutException',
  'IncompleteBody',
  'IDPCommunicationError',
])('a write is retried after %s, although its status blames the client', async (code) => {
  const { bucket, target } = await start();
  bucket.intercept = inTurn((call) => reject(call, 400, code));
  await target.write('file', [Buffer.from('text')]);
  expect(String(bucket.objects.get('file'))).toBe('text');
});

test('a multipart upload survives a series of transient errors, and repeats no finished part', async () => {
  const { bucket, target } = await start();
  const tooMany = (call: Call): boolean => reject(call, 429, 'TooManyRequests');
  const failsLate = (call: Call): boolean => reject(call, 200, 'InternalError');
  bucket.intercept = inTurn(null, null, slowDown, hangUp, tooMany, slowDown, slowDown, null, failsLate);
  const content = Buffer.alloc(PART_BYTES + 1, 'abc');
  await target.write('large', [content]);
  expect(bucket.objects.get('large')?.equals(content)).toBe(true);
  expect(bucket.calls.filter(({ query }) => query.get('partNumber') === '1')).toHaveLength(1);
});

test('if the server no longer knows an upload, the write succeeds only if the object is complete', async () => {
  const { bucket, target } = await start();
  const content = Buffer.alloc(PART_BYTES + 1, 'abc');
  bucket.intercept = (call) =>
    call.method === 'POST' && call.query.has('uploadId') && reject(call, 404, 'NoSuchUpload');
  await expect(target.write('large', [content])).rejects.toThrow('NoSuchUpload');
  bucket.objects.set('large', content);
  await expect(target.write('large', [content])).resolves.toBeUndefined();
});

test.each([
  ['', false],
  ['<Prefix></Prefix>', false],
  ['<Prefix>other/</Prefix>', true],
  ['<Tag><Key>a</Key><Value>b</Value></Tag>', true],
  ['<And><Prefix></Prefix><ObjectSizeGreaterThan>9</ObjectSizeGreaterThan></And>', true],
])(
  'detects whether a versioned bucket with the lifecycle filter %j keeps removed files: %s',
  async (filter, keeps) => {
    const { bucket, target } = await start();
    const expiration =
      '<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>';
    const rule = `<Rule><Status>Enabled</Status><Filter>${filter}</Filter>${expiration}</Rule>`;
    bucket.intercept = (call) =>
      call.query.has('versioning')
        ? respond(call, 'VersioningConfiguration', '<Status>Enabled</Status>')
        : respond(call, 'LifecycleConfiguration', rule);
    expect(await target.keepsRemovedFiles()).toBe(keeps);
  },
);

test('removing an object succeeds if the server reports it missing', async () => {
  const { bucket, target } = await start();
  bucket.intercept = inTurn(hangUp, (call) => reject(call, 404, 'NoSuchKey'));
  await expect(target.remove('old')).resolves.toBeUndefined();
});

test('retries fewer times if the previous request also failed with an outage, and never after a permanent error', async () => {
  const { bucket, target } = await start();
  const attempts = async (fault: (call: Call) => boolean): Promise<[number, boolean]> => {
    bucket.calls.length = 0;
    bucket.intercept = fault;
    const error = await target.list('').catch((thrown: unknown) => thrown);
    return [bucket.calls.length, error instanceof OutageError];
  };
  expect(await attempts(slowDown)).toEqual([3, true]);
  expect(await attempts(() => false)).toEqual([1, false]);
  expect(await attempts((call) => reject(call, 403, 'AccessDenied'))).toEqual([1, false]);
  expect(await attempts(slowDown)).toEqual([7, true]);
  expect(await attempts(slowDown)).toEqual([3, true]);
});

test.each([
  ['honours', true],
  ['ignores', false],
])(
  'a download resumes after repeated disconnects if the server %s the Range header',
  async (_, honoursRange) => {
    const { bucket, target } = await start();
    const text = 'abcdefghijkl';
    let sent = 0;
    bucket.intercept = ({ response }) => {
      const from = honoursRange ? sent : 0;
      const range = from === 0 ? {} : { 'content-range': `bytes ${from}-11/12` };
      response.writeHead(from === 0 ? 200 : 206, { etag: '"1"', 'content-length': 12 - from, ...range });
      response.write(text.slice(from, ++sent));
      return true;
    };
    expect(await textOf(target, 'file', () => bucket.calls.at(-1)!.response.destroy())).toBe(text);
    expect(bucket.calls.map(({ headers }) => headers.range).slice(0, 2)).toEqual([undefined, 'bytes=1-']);
  },
);

test('a download fails instead of resuming if the object was replaced', async () => {
  const { bucket, target } = await start();
  bucket.objects.set('file', Buffer.from('new'));
  bucket.intercept = inTurn(({ response }) => {
    response.writeHead(200, { etag: '"old"', 'content-length': 3 }).write('o');
    return true;
  });
  await expect(textOf(target, 'file', () => bucket.calls[0]!.response.destroy())).rejects.toThrow(
    'was replaced during the download',
  );
});

test.each(['NextContinuationToken', 'NextMarker', 'Nothing'])(
  'a truncated listing with %s is continued',
  async (field) => {
    const { bucket, target } = await start();
    const parameter = field === 'NextContinuationToken' ? 'continuation-token' : 'marker';
    bucket.intercept = (call) => {
      const rest = ['a/', 'b', 'c', 'd/', 'e'].filter((key) => key > (call.query.get(parameter) ?? ''));
      const more = `<IsTruncated>${rest.length > 2}</IsTruncated><${field}>${rest[1]}</${field}>`;
      return respondWithListing(call, rest.slice(0, 2), more);
    };
    expect((await target.list('')).sort()).toEqual(['a', 'b', 'c', 'd', 'e']);
  },
);

test.each([[[]], [['a']]])(
  'a truncated listing whose next page makes no progress is an error: %j',
  async (keys) => {
    const { bucket, target } = await start();
    bucket.intercept = (call) => respondWithListing(call, keys, '<IsTruncated>true</IsTruncated>');
    await expect(target.list('')).rejects.toThrow('truncates the listing');
  },
);

test('an object in cold storage is reported as such, and a writer.json there counts as missing', async () => {
  const { bucket, target } = await start();
  bucket.intercept = (call) => reject(call, 403, 'InvalidObjectState');
  await expect(target.read('file')).rejects.toThrow('restore the object from cold storage');
  expect(await new Archive(target, null).readWriterStatus()).toBeNull();
});
