/**
 * Batches, which read, write or copy many objects with one request (docs/batches.md). Each entry stands for one
 * ordinary S3 request, and gets the status and the headers of that request's response.
 */
import { MiB } from '../../base/units.ts';

export const maxBatchEntries = 1000;
/** The maximum size of an uploaded archive, including its headers and after decompression. */
export const maxArchiveBytes = 16 * MiB;

/** The names are in lower case, and the values are text. */
type Headers = Readonly<Record<string, string>>;

export type BatchEntry = {
  readonly key: string;
  readonly versionId?: string | undefined;
  readonly headers?: Headers | undefined;
};

export type BatchResult =
  | { readonly key: string; readonly status: number; readonly headers: Headers }
  | { readonly key: string; readonly status: number; readonly code: string; readonly message: string };

export type BatchIndex = {
  /** The number of entries. */
  readonly count: number;
  /** The number of results that have an error code. */
  readonly failed: number;
  /** The results, in the order of the entries. */
  readonly objects: readonly BatchResult[];
};

/** The last member of a download, which has the `BatchIndex`. No bucket's name begins with an underscore. */
export const indexMemberName = '_index.json';
/** In a download, an entry without content is a member in this folder, which has the `BatchResult`. */
export const errorsFolder = '_errors/';
/** In an upload, a PAX record whose name has this prefix is a request header. That is MinIO's convention. */
export const paxHeaderPrefix = 'minio.metadata.';
