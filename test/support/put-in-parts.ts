import { MiB } from '../../src/base/units.ts';
import type { S3Client, S3Path, S3UploadChecksum } from '../../src/clients/s3/client.ts';
import { checksumOf } from '../../src/clients/transfer/checksums.ts';

/** Uploads more than 11 MiB in three parts of different sizes, with a checksum as other clients send it. */
export async function putInParts(
  client: S3Client,
  path: S3Path,
  { content, announced }: { readonly content: Uint8Array; readonly announced?: S3UploadChecksum | undefined },
): Promise<void> {
  const upload = { ...path, uploadId: await client.createUpload(path, { checksum: announced }) };
  const bodies = [content.subarray(0, 6 * MiB), content.subarray(6 * MiB, 11 * MiB), content.subarray(11 * MiB)];
  const parts = bodies.map(async (body, at) => {
    const checksum = announced && (await checksumOf(announced.kind, [body]));
    return { number: at + 1, checksum, etag: await client.uploadPart(upload, at + 1, body, { checksum }) };
  });
  await client.completeUpload(upload, await Promise.all(parts));
}
