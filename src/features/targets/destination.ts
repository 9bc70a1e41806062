/**
 * The contract of the destination to which a target copies: a bucket of an S3 service, or a directory, which may be in
 * HDFS.
 *
 * - An object is visible only when it is complete and verified, and it is durable when `write` resolves.
 * - `write` and `remove` reject with `precondition_failed` if they notice that the object is no longer as it was found.
 * - Errors are CopysetErrors. A full destination rejects with `disk.full`, and one that refuses writes with `read_only`
 *   or `access.denied`. Messages contain no secrets.
 * - Disposing a destination, or aborting the signal with which it was opened, cancels its calls.
 */
import type { Content } from '../../clients/transfer/copy-version.ts';
import type { TransferContext } from '../../clients/transfer/transfer.ts';

/** What a destination has under a key. */
export type Found = {
  /**
   * A text that Copyset determines before it writes an object, and that changes when another program writes it. It is
   * a digest of a metadata field in S3, and the size and modification time of a file.
   */
  readonly origin: string;
  /** The ETag, which is empty for a file. */
  readonly etag: string;
  /** Whether the object itself says that it is a copy from this bucket. Its origin then names exactly one version. */
  readonly isSigned?: boolean;
  /** Why nothing can be written under this key, for example because it is the name of a directory. */
  readonly conflict?: string;
};

export type Write = {
  readonly content: Content;
  readonly replaces: Found | undefined;
  /** This must resolve before the object can become visible. */
  readonly announce: (origin: string) => Promise<void>;
  /** Remembers an unfinished multipart upload of the key. */
  readonly uploads: TransferContext['states'];
};

export type Destination = Disposable & {
  /** Whether it can store the copy of an encrypted object encrypted. */
  readonly canEncrypt: boolean;
  /** Prepares the destination for a new target. */
  create(): Promise<void>;
  /** Call this once before any change. Where the destination allows it, earlier users of the target are locked out. */
  begin(): Promise<void>;
  /** Rejects unless the destination answers and is the right one. */
  checkReachable(): Promise<void>;
  /** Rejects unless the destination accepts writes. It leaves no object behind. */
  checkWritable(): Promise<void>;
  /** `content` is the current version, if there is one. */
  find(key: string, content: Content | undefined): Promise<Found | undefined>;
  /** Yields the keys that begin with the prefix, in any order. Directories that may not be read are left out. */
  list(prefix: string): AsyncIterable<string>;
  /** Returns the origin that a copy of the version normally has. */
  originOf(content: Content): Promise<string>;
  write(write: Write): Promise<Found>;
  /**
   * Deletes the object if it was found, and the directories that are then empty. A directory stays if `isInBucket`
   * accepts its key, which ends with a slash.
   */
  remove(key: string, found: Found | undefined, isInBucket: (key: string) => Promise<boolean>): Promise<void>;
  abandonUpload(key: string, uploadId: string): Promise<void>;
};
