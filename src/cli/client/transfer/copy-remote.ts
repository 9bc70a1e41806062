/**
 * Copies objects within an endpoint, without downloading them. If the endpoint refuses to copy a large object with one
 * request, it is copied in ranges. The copy fails if the source is replaced meanwhile.
 */
import { isCopysetError } from '../../../base/errors.ts';
import { maxSmallBytes, type S3Encryption, type S3ObjectInfo, type S3Path } from '../../../clients/s3/client.ts';
import { partsOf, type StoredObject } from '../../../clients/transfer/checksums.ts';
import { maxPutBytes, type Outcome, type TransferContext } from '../../../clients/transfer/transfer.ts';
import { cutParts, type SendPart, uploadParts } from '../../../clients/transfer/uploaded-parts.ts';

/** A copy must ask for the encryption of its source. Otherwise it gets the default of its bucket, which may be none. */
export function encryptionOf({ encryption, kmsKeyId }: S3ObjectInfo): S3Encryption {
  return { encryption, kmsKeyId };
}

/** A copy that does not ask for the class of a cold source is written anew in the ordinary placement. */
function storedLike(info: S3ObjectInfo) {
  return { ...encryptionOf(info), isCold: info.isCold };
}

export async function copyWithinEndpoint(source: StoredObject, to: S3Path, context: TransferContext): Promise<Outcome> {
  const { client, pieces, onBytes } = context;
  const { bytes, etag } = source.info;
  try {
    const copy = () => client.copy({ ...source.path, etag, bytes }, to, storedLike(source.info));
    const copied = await (bytes <= maxSmallBytes ? copy() : pieces.use(1, copy));
    onBytes(bytes);
    return { bytes, resumedBytes: 0, etag: copied };
  } catch (error) {
    if (bytes <= maxPutBytes || !isCopysetError(error, 'request.invalid', 'request.too_large')) throw error;
    return { bytes, resumedBytes: 0, etag: await copyRanges(source, to, context) };
  }
}

const rangeBytes = 2 ** 30;

/**
 * Copies an object as a multipart upload and returns the ETag. If the source has parts, the copy uses the same
 * boundaries, so that the ETag can stay the same.
 */
export async function copyRanges({ path, info }: StoredObject, to: S3Path, context: TransferContext): Promise<string> {
  const { client } = context;
  const ranges = (await partsOf(client, path, info)) ?? cutParts(info.bytes, rangeBytes);
  const tags = info.tagCount === 0 ? {} : await client.getTags(path);
  const object = { headers: info.headers, tags, ...storedLike(info) };
  const upload = { ...to, uploadId: await client.createUpload(to, object) };
  try {
    const send: SendPart = async (number, range) => ({
      etag: await client.copyPart(upload, number, { ...path, etag: info.etag, range }),
    });
    const { parts } = await uploadParts(ranges, send, context);
    return await client.completeUpload(upload, parts);
  } catch (error) {
    // A failed abort is ignored, so that the original error is reported.
    await client.abortUpload(upload).catch(() => undefined);
    throw error;
  }
}
