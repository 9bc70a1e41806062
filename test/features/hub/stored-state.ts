/** Checks what a bucket holds for the model `team/model`, as an S3 client would see it. */
import { expect } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { commitOfRevision, fileKey, hasPrefix } from '../../../src/contracts/hub/documents.ts';
import {
  commitKey,
  listKey,
  type RepositoryPlace,
  repositoryKey,
  revisionPrefix,
  sharedPrefix,
} from '../../../src/contracts/hub/layout.ts';
import { nameAlgorithm } from '../../../src/contracts/storage/block-name.ts';
import { supportedFormatLevel } from '../../../src/contracts/storage/format-level.ts';
import { newId, type StoreId } from '../../../src/contracts/storage/ids.ts';
import { graceMs, removeLeftovers } from '../../../src/features/hub/changes/leftovers.ts';
import { DocumentCache } from '../../../src/features/hub/document-cache.ts';
import { HubBucket, readBytes } from '../../../src/features/hub/hub-bucket.ts';
import { commitIds, objectsBelow, uploadsBelow } from '../../../src/features/hub/listings.ts';
import { storeCodec, storeKey } from '../../../src/store/catalog/records/store-entry.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { model } from './read-requests.ts';

/** Where the tests of moves put the model. */
export const movedModel = { ...model, isPrivate: true };

export type Files = Record<string, string>;

export function bucketOf(store: ObjectStore, signal = new AbortController().signal): HubBucket {
  return new HubBucket({ store, name: 'bucket', documents: new DocumentCache() }, { signal });
}

/** A store in memory has no record of itself, but a large commit asks for its format level. */
export async function setFormatLevel(kv: Kv, formatLevel = supportedFormatLevel): Promise<void> {
  const store = {
    id: newId<StoreId>(systemRandom),
    createdAtMs: 0,
    hashAlgorithm: nameAlgorithm,
    copies: 1,
    formatLevel,
  };
  await kv.commit({ put: [{ key: storeKey, value: storeCodec.encode(store) }] });
}

/** Runs the cleanup as it would run after the grace period, or after `laterMs`. */
export async function cleanUp(store: ObjectStore, laterMs = graceMs + 60_000): Promise<void> {
  const clock = { ...systemClock, wallMs: () => systemClock.wallMs() + laterMs };
  const errors: Error[] = [];
  const onSkipped = (error: Error) => errors.push(error);
  await removeLeftovers({ store, clock, random: systemRandom, signal: new AbortController().signal, onSkipped });
  if (errors[0] !== undefined) throw errors[0];
}

/** Returns the files of all visible commits by their ids. Fails if one is incomplete, or if a ref names none. */
export async function visibleCommits(store: ObjectStore, place: RepositoryPlace = model) {
  const bucket = bucketOf(store);
  const document = (await bucket.readRepository(place))?.document;
  const commits = new Map<string, Files>();
  if (document === undefined || document.isDeleted) return { commits, main: undefined };
  for await (const id of commitIds(bucket, place)) {
    if (commitOfRevision(document, id) === undefined) continue;
    const prefix = revisionPrefix(place, id);
    const files: Files = {};
    const read = async (key: string) => String(await readBytes((await store.get('bucket', key)).buffers, 2 ** 20, key));
    const commit = (await bucket.readCommit(place, id)) ?? expect.unreachable();
    if (hasPrefix(commit))
      for await (const { key } of objectsBelow(bucket, prefix)) files[key.slice(prefix.length)] = await read(key);
    else for (const file of commit.files) files[file.path] = await read(fileKey(place, commit, file));
    const listed = commit.files.map(({ path, size }) => [path, size]);
    const stored = Object.entries(files).map(([path, content]) => [path, Buffer.byteLength(content)]);
    expect(Object.fromEntries(stored)).toEqual(Object.fromEntries(listed));
    commits.set(id, files);
  }
  for (const { commit } of [...document.branches, ...document.tags]) expect([...commits.keys()]).toContain(commit);
  return { commits, main: commits.get(commitOfRevision(document, 'main') ?? '') };
}

/** Returns the keys of the open uploads, and of the objects that belong to no visible commit. */
export async function leftoversIn(store: ObjectStore): Promise<string[]> {
  const needed = new Set<string>();
  for (const place of [model, movedModel]) {
    for (const [id, files] of (await visibleCommits(store, place)).commits) {
      needed.add(repositoryKey(place)).add(commitKey(place, id));
      for (const path of Object.keys(files)) needed.add(revisionPrefix(place, id) + path);
      const commit = await bucketOf(store).readCommit(place, id);
      for (const { folder } of commit?.lists ?? []) needed.add(listKey(place, folder));
      for (const { folder, path } of commit?.files ?? []) if (folder) needed.add(sharedPrefix(place, folder) + path);
    }
  }
  const objects = await Array.fromAsync(objectsBelow(bucketOf(store), ''));
  const uploads = await Array.fromAsync(uploadsBelow(bucketOf(store), ''));
  return [...objects.filter(({ key }) => !needed.has(key)), ...uploads].map(({ key }) => key);
}
