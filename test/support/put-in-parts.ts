import { MiB } from '../../src/base/units.ts';
import type { S3Client, S3Path, S3UploadChecksum } from '../../src/clients/s3/client.ts';
import { checksumOf } from '../../src/clients/transfer/checksums.ts';

type Upload = {
  readonly content: Uint8Array;
  readonly announced?: S3UploadChecksum | undefined;
  /** The default is 1 MiB. Only a store in memory accepts the parts of a smaller unit. */
  readonly unitBytes?: number;
};

/** Uploads more than 11 units in three parts of different sizes, with a checksum as other clients send it. */
export async function putInParts(
  client: S3Client,
  path: S3Path,
  { content, announced, unitBytes = MiB }: Upload,
): Promise<void> {
  const upload = { ...path, uploadId: await client.createUpload(path, { checksum: announced }) };
  const bodies = [
    content.subarray(0, 6 * unitBytes),
    content.subarray(6 * unitBytes, 11 * unitBytes),
    content.subarray(11 * unitBytes),
  ];
  const parts = bodies.map(async (body, at) => {
    const checksum = announced && (await checksumOf(announced.kind, [body]));
    return { number: at + 1, checksum, etag: await client.uploadPart(upload, at + 1, body, { checksum }) };
  });
  await client.completeUpload(upload, await Promise.all(parts));
}
