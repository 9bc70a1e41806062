/** Writes a repository directly into a bucket, for tests that do not depend on uploads. */
import { hash } from 'node:crypto';
import type { S3 } from '@aws-sdk/client-s3';
import { type Commit, hashOf, lfsPointer, type RepositoryDocument } from '../../../src/contracts/hub/documents.ts';
import {
  commitKey,
  hashMetadata,
  type RepositoryPlace,
  repositoryKey,
  revisionPrefix,
} from '../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';

function blobId(content: Buffer): string {
  return hash('sha1', Buffer.concat([Buffer.from(`blob ${content.byteLength}\0`), content]));
}

/**
 * Makes the files the branch `main` of a repository in the bucket `bucket`. Files above 1 KiB count as large. The
 * `parent` becomes the tag `previous`.
 */
export async function storeRepository(
  store: ObjectStore | S3,
  place: RepositoryPlace,
  contents: Readonly<Record<string, string | Uint8Array>>,
  parent?: string,
): Promise<Commit> {
  const put = (key: string, bytes: Buffer, metadata = {}) =>
    'putObject' in store
      ? store.putObject({ Bucket: 'bucket', Key: key, Body: bytes, Metadata: metadata })
      : store.put('bucket', key, { body: bodyOf(bytes), headers: { metadata } });
  const id = hash('sha1', JSON.stringify([place, Object.keys(contents), parent]));
  const createdAt = new Date(0).toISOString();
  const commit: Commit = { format: 1, id, ...(parent && { parent }), title: 'Upload', createdAt, files: [] };
  for (const path of Object.keys(contents).toSorted()) {
    const content = Buffer.from(contents[path] ?? '');
    const size = content.byteLength;
    const sha256 = size > 1024 ? hash('sha256', content) : undefined;
    const file = { path, size, sha256, oid: blobId(sha256 ? Buffer.from(lfsPointer({ sha256, size })) : content) };
    await put(revisionPrefix(place, id) + path, content, { [hashMetadata]: hashOf(file) });
    commit.files.push(file);
  }
  const tags = parent === undefined ? [] : [{ name: 'previous', commit: parent }];
  const document: RepositoryDocument = { format: 1, createdAt, branches: [{ name: 'main', commit: id }], tags };
  await put(commitKey(place, id), Buffer.from(JSON.stringify(commit)));
  await put(repositoryKey(place), Buffer.from(JSON.stringify(document)));
  return commit;
}
