/** Writes a repository directly into a bucket, for tests that do not depend on uploads. */
import { hash } from 'node:crypto';
import { bodyOf, CommitCache, HubBucket } from '../../src/hub/hub-bucket.ts';
import { type Commit, hashOf, lfsPointer } from '../../src/hub-format/documents.ts';
import { hashMetadata, type RepositoryPlace, revisionPrefix } from '../../src/hub-format/layout.ts';
import type { ObjectStore } from '../../src/object/store.ts';

function blobId(content: Buffer): string {
  return hash('sha1', Buffer.concat([Buffer.from(`blob ${content.byteLength}\0`), content]));
}

/** Makes the files the branch `main` of a new repository in the bucket `bucket`. Files above 1 KiB count as large. */
export async function storeRepository(
  store: ObjectStore,
  place: RepositoryPlace,
  contents: Readonly<Record<string, string | Uint8Array>>,
): Promise<Commit> {
  const id = hash('sha1', JSON.stringify([place, Object.keys(contents)]));
  const createdAt = new Date(0).toISOString();
  const commit: Commit = { format: 1, id, title: 'Upload', createdAt, files: [] };
  for (const path of Object.keys(contents).toSorted()) {
    const content = Buffer.from(contents[path] ?? '');
    const size = content.byteLength;
    const sha256 = size > 1024 ? hash('sha256', content) : undefined;
    const file = { path, size, sha256, oid: blobId(sha256 ? Buffer.from(lfsPointer({ sha256, size })) : content) };
    const headers = { metadata: { [hashMetadata]: hashOf(file) } };
    await store.put('bucket', revisionPrefix(place, id) + path, { body: bodyOf(content), headers });
    commit.files.push(file);
  }
  const { signal } = new AbortController();
  const bucket = new HubBucket({ store, name: 'bucket', commits: new CommitCache() }, { signal });
  await bucket.writeCommit(place, commit);
  await bucket.writeRepository(place, { format: 1, createdAt, branches: [{ name: 'main', commit: id }], tags: [] });
  return commit;
}
