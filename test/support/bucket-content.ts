/** Everything that an import must keep: to compare two buckets, oldest version first. */
import { createHash } from 'node:crypto';
import { isImportRecord } from '../../src/cli/client/import/import-record.ts';
import type { S3Client } from '../../src/clients/s3/client.ts';

export async function contentOf(client: S3Client, bucket: string): Promise<readonly unknown[]> {
  const listed = (await Array.fromAsync(client.listVersions(bucket)))
    .flatMap(({ objects }) => objects)
    .filter(({ key }) => !isImportRecord(key));
  const hasVersions = listed.some(({ versionId }) => versionId !== 'null');
  const versions = await Promise.all(
    listed.map(async ({ key, versionId, isDeleteMarker }) => {
      if (isDeleteMarker) return { key, isDeleteMarker };
      const options = hasVersions ? { versionId } : {};
      const { info, chunks } = await client.get({ bucket, key }, options);
      const hash = createHash('sha256');
      for await (const chunk of chunks) hash.update(chunk);
      const { 'copyset-source': _, ...metadata } = info.headers.metadata ?? {};
      const tags = await client.getTags({ bucket, key }, options);
      return { key, bytes: info.bytes, content: hash.digest('hex'), headers: { ...info.headers, metadata }, tags };
    }),
  );
  return versions.reverse();
}
