/**
 * Backups in a bucket of S3, or of a server that speaks its protocol. `client.ts` sets up
 * the SDK, `retries.ts` repeats failed requests, and `download.ts` resumes broken downloads.
 */
import {
  type CompletedPart,
  type ListObjectsCommandOutput,
  type ListObjectsV2CommandOutput,
  NoSuchKey,
  type S3,
  S3ServiceException,
} from '@aws-sdk/client-s3';
import { Chunks } from '../../store/encoding/chunks.ts';
import { BackupError, BucketFullError, ColdStorageError, OutageError } from '../errors.ts';
import { messageOf } from '../../common/errors.ts';
import { bufferOf, type ByteStream } from '../file.ts';
import type { BackupTarget } from '../target.ts';
import { newClient } from './client.ts';
import { Download } from './download.ts';
import { isTransient, Retries, RETRY_DELAYS_MS } from './retries.ts';

/** S3 itself has no such error, so each compatible server names its own. */
const FULL_BUCKET = /QuotaExceeded|StorageFull|InsufficientStorage/;
/**
 * Larger files are uploaded in parts of this size. S3 allows 10,000 parts, which makes 156 GiB. The size is
 * fixed, because some servers require all parts to be equally large.
 */
export const PART_BYTES: number = 16 * 1024 * 1024;
const PARTS_MAX = 10_000;

interface ObjectLocation {
  readonly Bucket: string;
  readonly Key: string;
}

type Page = ListObjectsV2CommandOutput & ListObjectsCommandOutput;

export class S3Target implements BackupTarget {
  /** Cloudflare R2 and Google Cloud Storage accept one write per second and object. */
  readonly overwriteIntervalMs: number = 1000;
  /** The SDK opens at most 50 connections. */
  readonly parallelReads: number = 48;
  readonly #client: S3;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #closed = new AbortController();
  readonly #untilClosed = { abortSignal: this.#closed.signal };
  readonly #retries: Retries;

  /** `prefix`: empty, or ends with `/`. Throws a {@link BackupError} if a variable is invalid. */
  constructor(bucket: string, prefix: string, retryDelaysMs: readonly number[] = RETRY_DELAYS_MS) {
    this.#client = newClient();
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#retries = new Retries(retryDelaysMs, this.#closed.signal);
  }

  pathOf(name: string): string {
    return `s3://${this.#bucket}/${this.#prefix}${name}`;
  }

  list(folder: string): Promise<string[]> {
    return this.#at(folder, async ({ Bucket, Key: Prefix }) => {
      const [client, options] = [this.#client, this.#untilClosed];
      const query = { Bucket, Prefix, Delimiter: '/' };
      const names = new Set<string>();
      const cursors = new Set<string>();
      let request = (): Promise<Page> => client.listObjectsV2(query, options);
      for (;;) {
        const page = await this.#retries.run(request);
        const keys = (page.Contents ?? []).map(({ Key = '' }) => Key);
        const folders = (page.CommonPrefixes ?? []).map((inner) => inner.Prefix ?? '');
        for (const key of keys) names.add(lastSegmentOf(key));
        for (const inner of folders) names.add(lastSegmentOf(inner.replace(/\/$/, '')));
        const token = page.NextContinuationToken ?? '';
        if (!(page.IsTruncated ?? token !== '')) return [...names];
        // A server that knows only the first version of ListObjects sends no token, and expects a marker.
        const cursor = token || (page.NextMarker ?? '') || ([...keys, ...folders].sort().at(-1) ?? '');
        if (cursor === '' || cursors.has(cursor))
          throw new BackupError(
            `${this.pathOf(folder)}: the server truncates the listing after ${names.size} names and does not continue it; use a server that supports ListObjectsV2`,
          );
        cursors.add(cursor);
        request =
          token === ''
            ? () => client.listObjects({ ...query, Marker: cursor }, options)
            : () => client.listObjectsV2({ ...query, ContinuationToken: token }, options);
      }
    });
  }

  read(name: string): Promise<ByteStream | null> {
    return this.#at(name, async (place) => {
      const download = new Download(
        this.pathOf(name),
        (range) => this.#client.getObject({ ...place, ...range }, this.#untilClosed),
        this.#retries,
      );
      try {
        return this.#chunksOf(name, download, await download.next());
      } catch (error) {
        if (error instanceof NoSuchKey) return null;
        throw error;
      }
    });
  }

  async *#chunksOf(name: string, download: Download, first: Buffer | null): AsyncGenerator<Buffer> {
    try {
      for (let chunk = first; chunk !== null; chunk = await this.#at(name, () => download.next()))
        yield chunk;
    } finally {
      download.close();
    }
  }

  write(name: string, content: ByteStream): Promise<void> {
    return this.#at(name, async (place) => {
      const [client, options, retries] = [this.#client, this.#untilClosed, this.#retries];
      const Parts: CompletedPart[] = [];
      let UploadId: string | undefined;
      let bytes = 0;
      let isSent = false;
      try {
        for await (const Body of partsOf(content)) {
          if (UploadId === undefined && Body.length < PART_BYTES) {
            await retries.run(() => client.putObject({ ...place, Body }, options));
            return;
          }
          const PartNumber = Parts.length + 1;
          if (PartNumber > PARTS_MAX)
            throw new Error(`is larger than ${PARTS_MAX * PART_BYTES} bytes; write it to a directory`);
          UploadId ??= (await retries.run(() => client.createMultipartUpload(place, options))).UploadId;
          const part = { ...place, UploadId, PartNumber, Body };
          const { ETag } = await retries.run(() => client.uploadPart(part, options));
          Parts.push({ PartNumber, ETag });
          bytes += Body.length;
        }
        isSent = true;
        const upload = { ...place, UploadId, MultipartUpload: { Parts } };
        await retries.run(async () => {
          const { ETag } = await client.completeMultipartUpload(upload, options);
          // CompleteMultipartUpload can fail with HTTP status 200, which the SDK does not always notice.
          if (ETag === undefined) throw new Error('the server did not confirm the upload; see its log');
        });
      } catch (error) {
        // If the response to the last request was lost, some servers no longer know the upload at the retry.
        const isForgotten = error instanceof Error && error.name === 'NoSuchUpload';
        if (isForgotten && isSent && (await this.#sizeOf(place)) === bytes) return;
        // An error while aborting is a consequence; report the original one.
        if (UploadId !== undefined)
          await client.abortMultipartUpload({ ...place, UploadId }, options).catch(() => {});
        throw error;
      }
    });
  }

  /** Returns `undefined` if the object is missing or can't be read. */
  async #sizeOf(place: ObjectLocation): Promise<number | undefined> {
    const head = this.#retries.run(() => this.#client.headObject(place, this.#untilClosed));
    return (await head.catch(() => null))?.ContentLength;
  }

  async remove(name: string): Promise<void> {
    await this.#at(name, (place) =>
      this.#retries
        .run(() => this.#client.deleteObject(place, this.#untilClosed))
        .catch((error: unknown) => {
          // Unlike S3, Google Cloud Storage rejects the deletion of a missing object, for example when a
          // request is retried.
          if (!(error instanceof Error && error.name === 'NoSuchKey')) throw error;
        }),
    );
  }

  /** Unfinished uploads are left to the lifecycle rules of the bucket. */
  async tidy(): Promise<void> {}

  async keepsRemovedFiles(): Promise<boolean | null> {
    const [client, bucket, options] = [this.#client, { Bucket: this.#bucket }, this.#untilClosed];
    try {
      if ((await client.getBucketVersioning(bucket, options)).Status !== 'Enabled') return false;
      const { Rules = [] } = await client.getBucketLifecycleConfiguration(bucket, options);
      return !Rules.some(
        ({ Status, NoncurrentVersionExpiration, Filter, Prefix }) =>
          Status === 'Enabled' &&
          NoncurrentVersionExpiration !== undefined &&
          // A lifecycle rule that filters by tag or size does not cover all files.
          Object.keys(Filter?.And ?? Filter ?? {}).every((condition) => condition === 'Prefix') &&
          this.#prefix.startsWith(Filter?.Prefix ?? Filter?.And?.Prefix ?? Prefix ?? ''),
      );
    } catch (error) {
      return error instanceof Error && error.name === 'NoSuchLifecycleConfiguration' ? true : null;
    }
  }

  close(): void {
    this.#closed.abort();
    this.#client.destroy();
  }

  /** Runs requests for one name, and adds the name to their errors. */
  async #at<T>(name: string, run: (place: ObjectLocation) => Promise<T>): Promise<T> {
    try {
      return await run({ Bucket: this.#bucket, Key: this.#prefix + name });
    } catch (error) {
      if (error instanceof BackupError) throw error;
      const code = error instanceof S3ServiceException ? `${error.name}: ` : '';
      const message = `${this.pathOf(name)}: ${code}${messageOf(error)}`;
      if (error instanceof S3ServiceException && error.name === 'InvalidObjectState')
        throw new ColdStorageError(`${message}; restore the object from cold storage first`, {
          cause: error,
        });
      if (error instanceof S3ServiceException && FULL_BUCKET.test(error.name))
        throw new BucketFullError(message, { cause: error });
      throw new (isTransient(error) ? OutageError : BackupError)(message, { cause: error });
    }
  }
}

function lastSegmentOf(key: string): string {
  return key.slice(key.lastIndexOf('/') + 1);
}

/** Yields at least one part. Only the last one is short. */
async function* partsOf(content: ByteStream): AsyncGenerator<Buffer, void, void> {
  const waiting = new Chunks();
  for await (const piece of content) {
    waiting.push(bufferOf(piece));
    while (waiting.length > PART_BYTES) yield waiting.take(PART_BYTES);
  }
  yield waiting.take(waiting.length);
}
