/** Sends the parts of a multipart upload, and finds the parts that an interrupted run has already sent. */
import { mapBounded } from '../../base/async/promises.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { S3CompletedPart, S3UploadPath } from '../s3/client.ts';
import { unlessDenied } from './denied.ts';
import type { ByteRange, TransferContext } from './transfer.ts';

/** Splits an object into parts of `partBytes` each. The last part may be smaller. */
export function cutParts(bytes: number, partBytes: number): readonly ByteRange[] {
  return Array.from({ length: Math.ceil(bytes / partBytes) }, (_, at) => ({
    from: at * partBytes,
    to: Math.min(bytes, (at + 1) * partBytes),
  }));
}

/** Parts by their number. The first part has number 1. */
export type UploadedParts = ReadonlyMap<number, S3CompletedPart>;

/**
 * Returns the complete parts that the endpoint already has. Returns undefined if the upload is gone or the access key
 * may not list its parts.
 */
export async function findUploadedParts(
  upload: S3UploadPath,
  ranges: readonly ByteRange[],
  { client }: TransferContext,
): Promise<UploadedParts | undefined> {
  const found = new Map<number, S3CompletedPart>();
  try {
    for await (const page of client.listParts(upload)) {
      for (const part of page) {
        const range = ranges[part.number - 1];
        if (range !== undefined && range.to - range.from === part.bytes) found.set(part.number, part);
      }
    }
    return found;
  } catch (error) {
    return unlessMissingOrDenied(error);
  }
}

/** Deletes the parts of an upload, if it still exists and the access key is allowed to abort it. */
export async function abandonUpload(upload: S3UploadPath, { client }: TransferContext): Promise<void> {
  await client.abortUpload(upload).catch(unlessMissingOrDenied);
}

/** Uploads one part. `isResumed` means that an earlier run had uploaded it. */
export type SendPart<Range = ByteRange> = (
  number: number,
  range: Range,
) => Promise<Omit<S3CompletedPart, 'number'> & { readonly isResumed?: boolean }>;

/** Sends the parts in parallel, and returns what `completeUpload` needs. */
export async function uploadParts<Range extends ByteRange>(
  ranges: readonly Range[],
  send: SendPart<Range>,
  { pieces, onBytes }: TransferContext,
): Promise<{ readonly parts: readonly S3CompletedPart[]; readonly resumedBytes: number }> {
  let resumedBytes = 0;
  const parts = await mapBounded(ranges, pieces.capacity, async (range, at) => {
    const { etag, checksum, isResumed } = await pieces.use(1, () => send(at + 1, range));
    if (isResumed) resumedBytes += range.to - range.from;
    onBytes(range.to - range.from);
    return { number: at + 1, etag, checksum };
  });
  return { parts, resumedBytes };
}

/**
 * Returns undefined if the error is "not found" or "denied", and rethrows other errors. S3 answers "denied" for a
 * missing object if the access key may not list the bucket.
 */
export function unlessMissingOrDenied(error: unknown): undefined {
  return isCopysetError(error, 'not_found') ? undefined : unlessDenied(error);
}
