/** The types and limits that all transfers share. */

import type { Semaphore } from '../../base/async/semaphore.ts';
import { maxSmallBytes, type S3Client, type S3ClientOptions, type S3NewObject } from '../s3/client.ts';
import type { UploadStates } from './upload-states.ts';

export type TransferContext = {
  readonly client: Connection;
  /** Limits how many objects and parts are transferred in parallel. Small objects are limited by `shareOf`. */
  readonly pieces: Semaphore;
  readonly partBytes: number;
  readonly states: Pick<UploadStates, 'find' | 'keep' | 'forget'>;
  /** Reports that this many more bytes have been copied. */
  readonly onBytes: (bytes: number) => void;
};

/**
 * How much of one of the `parallel` places an object takes. Batches need hundreds of small objects at once, and 4 MiB
 * of them count like one part. With a single place, objects are copied strictly one after the other.
 */
export function shareOf(bytes: number, parallel: number): number {
  return parallel === 1 || bytes > maxSmallBytes ? 1 : bytes / (4 * 2 ** 20);
}

/** The byte range [from, to). */
export type ByteRange = { readonly from: number; readonly to: number };

export type Outcome = {
  readonly bytes: number;
  /** The part of `bytes` that an earlier run had already copied. */
  readonly resumedBytes: number;
  readonly etag: string;
};

export type Protection = Pick<S3NewObject, 'tags' | 'encryption' | 'kmsKeyId'>;

/** The copy of one object. */
export type Transfer = {
  readonly from: string;
  readonly to: string;
  readonly bytes: number;
  /** In a recursive transfer, the name relative to the source directory or prefix. */
  readonly name?: string;
  /** A check that runs before the copy, even in a dry run. It rejects if this object cannot be copied. */
  readonly check?: () => Promise<unknown>;
  /** Checks whether the target already has the same content. Without this function, the object is always copied. */
  readonly isUnchanged?: (() => Promise<boolean>) | undefined;
  /** The same comparison, which is also there if the copy must be written anyway. */
  readonly isSame?: (() => Promise<boolean>) | undefined;
  /** Whether the target has the name already. This may reuse what `isUnchanged` has read. */
  readonly replaces?: () => Promise<boolean>;
  /** A last file gets the protection of the object that was removed for the time of the copy. */
  readonly run: (protection?: Protection) => Promise<Outcome>;
  /** The state that JSON output reports for the finished transfer. The default is `copied`. */
  readonly endState?: string | undefined;
};

/**
 * S3's limits on the size of one PUT or copy, and on the number of parts:
 * https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html
 */
export const maxPutBytes = 5 * 2 ** 30;
export const maxParts = 10_000;

export type Connection = S3Client & {
  /** URL of the S3 service. */
  readonly endpoint: string;
  /** The fences that writes carry under `copyset lock`, by bucket. */
  readonly fences?: S3ClientOptions['fences'];
  [Symbol.dispose](): void;
};
