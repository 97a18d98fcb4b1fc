/**
 * Backups in a bucket of S3, or of a server that speaks its protocol. Credentials, region and endpoint come
 * from variables alone: the client never searches for them, so it asks no metadata service.
 */
import { subtle } from 'node:crypto';
import { Readable } from 'node:stream';
import {
  type CompletedPart,
  NoSuchKey,
  S3,
  type S3ClientConfig,
  S3ServiceException,
} from '@aws-sdk/client-s3';
import { Chunks } from '../store/encoding/chunks.ts';
import { BackupError, messageOf } from './errors.ts';
import { bufferOf, type Pieces } from './file.ts';
import type { Environment, Target } from './target.ts';

/**
 * Larger files go in parts of this size. S3 takes 10,000 parts, which makes 156 GiB. Parts do not grow,
 * because some servers want all of one size.
 */
export const PART_BYTES: number = 16 * 1024 * 1024;
const PARTS_MAX = 10_000;
const CONNECT_MS_MAX = 5_000;
/** A request fails when nothing moves on its connection for so long. */
const SILENT_MS_MAX = 30_000;

interface Place {
  readonly Bucket: string;
  readonly Key: string;
}

export class S3Target implements Target {
  readonly #client: S3;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #closed = new AbortController();
  readonly #untilClosed = { abortSignal: this.#closed.signal };

  /** `prefix`: empty, or ends with `/`. Throws a {@link BackupError} if variables are missing or wrong. */
  constructor(bucket: string, prefix: string, environment: Environment) {
    this.#client = new S3(settingsOf(environment));
    hashInBackground(this.#client);
    this.#bucket = bucket;
    this.#prefix = prefix;
  }

  pathOf(name: string): string {
    return `s3://${this.#bucket}/${this.#prefix}${name}`;
  }

  list(folder: string): Promise<string[]> {
    return this.#at(folder, async ({ Bucket, Key: Prefix }) => {
      const names: string[] = [];
      let ContinuationToken: string | undefined;
      do {
        const question = { Bucket, Prefix, Delimiter: '/', ContinuationToken };
        const page = await this.#client.listObjectsV2(question, this.#untilClosed);
        for (const { Key = '' } of page.Contents ?? []) names.push(Key);
        for (const inner of page.CommonPrefixes ?? []) names.push((inner.Prefix ?? '').replace(/\/$/, ''));
        ContinuationToken = page.IsTruncated === true ? page.NextContinuationToken : undefined;
      } while (ContinuationToken !== undefined);
      return names.map((name) => name.slice(name.lastIndexOf('/') + 1));
    });
  }

  read(name: string): Promise<Pieces | null> {
    return this.#at(name, async (place) => {
      try {
        const { Body } = await this.#client.getObject(place, this.#untilClosed);
        return Body instanceof Readable ? this.#download(name, Body) : [];
      } catch (error) {
        if (error instanceof NoSuchKey) return null;
        throw error;
      }
    });
  }

  /** Names the object when its download fails or stalls. */
  async *#download(name: string, body: Readable): AsyncGenerator<Buffer, void, void> {
    const silence = setTimeout(
      () => body.destroy(new Error(`no data for ${SILENT_MS_MAX} ms`)),
      SILENT_MS_MAX,
    );
    try {
      for await (const piece of body as AsyncIterable<Buffer>) {
        yield piece;
        silence.refresh();
      }
    } catch (error) {
      throw this.#failure(name, error);
    } finally {
      clearTimeout(silence);
    }
  }

  write(name: string, content: Pieces): Promise<void> {
    return this.#at(name, async (place) => {
      const [client, options] = [this.#client, this.#untilClosed];
      const Parts: CompletedPart[] = [];
      let UploadId: string | undefined;
      try {
        for await (const Body of partsOf(content)) {
          if (UploadId === undefined && Body.length < PART_BYTES) {
            await client.putObject({ ...place, Body }, options);
            return;
          }
          const PartNumber = Parts.length + 1;
          if (PartNumber > PARTS_MAX)
            throw new Error(`is larger than ${PARTS_MAX * PART_BYTES} bytes; write it to a directory`);
          UploadId ??= (await client.createMultipartUpload(place, options)).UploadId;
          const { ETag } = await client.uploadPart({ ...place, UploadId, PartNumber, Body }, options);
          Parts.push({ PartNumber, ETag });
        }
        const done = await client.completeMultipartUpload(
          { ...place, UploadId, MultipartUpload: { Parts } },
          options,
        );
        // This request can fail under the status 200, which the client does not always notice.
        if (done.ETag === undefined) throw new Error('the server did not confirm the upload; see its log');
      } catch (error) {
        // An error while aborting is a consequence; report the original one.
        if (UploadId !== undefined)
          await client.abortMultipartUpload({ ...place, UploadId }, options).catch(() => {});
        throw error;
      }
    });
  }

  async remove(name: string): Promise<void> {
    await this.#at(name, (place) => this.#client.deleteObject(place, this.#untilClosed));
  }

  /** Unfinished uploads are left to the lifecycle rules of the bucket. */
  async tidy(): Promise<void> {}

  close(): void {
    this.#closed.abort();
    this.#client.destroy();
  }

  /** Runs requests for one name, and adds the name to their errors. */
  async #at<T>(name: string, run: (place: Place) => Promise<T>): Promise<T> {
    try {
      return await run({ Bucket: this.#bucket, Key: this.#prefix + name });
    } catch (error) {
      throw error instanceof BackupError ? error : this.#failure(name, error);
    }
  }

  #failure(name: string, error: unknown): BackupError {
    const code = error instanceof S3ServiceException ? `${error.name}: ` : '';
    return new BackupError(`${this.pathOf(name)}: ${code}${messageOf(error)}`, { cause: error });
  }
}

/** Yields at least one part. Only the last one is short. */
async function* partsOf(content: Pieces): AsyncGenerator<Buffer, void, void> {
  const waiting = new Chunks();
  for await (const piece of content) {
    waiting.push(bufferOf(piece));
    while (waiting.length > PART_BYTES) yield waiting.take(PART_BYTES);
  }
  yield waiting.take(waiting.length);
}

/**
 * Has the hash of a body, which is signed, worked out in the thread pool: a part would hold the event loop.
 */
function hashInBackground(client: S3): void {
  client.middlewareStack.add(
    (next) => async (args) => {
      const { body, headers } = args.request as { body: unknown; headers: Record<string, string> };
      if (Buffer.isBuffer(body))
        headers['x-amz-content-sha256'] = Buffer.from(
          await subtle.digest('SHA-256', body as Buffer<ArrayBuffer>),
        ).toString('hex');
      return next(args);
    },
    { step: 'build' },
  );
}

function settingsOf(environment: Environment): S3ClientConfig {
  const given = (...names: readonly string[]): string | undefined =>
    names.map((name) => environment[name]?.trim()).find(Boolean);
  const [accessKeyId, secretAccessKey] = [given('AWS_ACCESS_KEY_ID'), given('AWS_SECRET_ACCESS_KEY')];
  if (accessKeyId === undefined || secretAccessKey === undefined)
    throw new BackupError(
      's3:// needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (profiles and roles of machines are not used)',
    );
  const sessionToken = given('AWS_SESSION_TOKEN');
  const endpoint = given('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL');
  if (endpoint !== undefined && !/^https?:$/.test(URL.parse(endpoint)?.protocol ?? ''))
    throw new BackupError(
      `AWS_ENDPOINT_URL: ${JSON.stringify(endpoint)} is no URL; use for example https://s3.example.com:9000`,
    );
  return {
    credentials: { accessKeyId, secretAccessKey, ...(sessionToken === undefined ? {} : { sessionToken }) },
    region: given('AWS_REGION', 'AWS_DEFAULT_REGION') ?? 'us-east-1',
    ...(endpoint === undefined ? { followRegionRedirects: true } : { endpoint, forcePathStyle: true }),
    ignoreConfiguredEndpointUrls: true,
    // The mode `auto`, which a profile could choose, asks the metadata service.
    defaultsMode: 'standard',
    // Not all servers know the newer checksums. The signature covers the content.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    requestHandler: { connectionTimeout: CONNECT_MS_MAX, socketTimeout: SILENT_MS_MAX },
  };
}
