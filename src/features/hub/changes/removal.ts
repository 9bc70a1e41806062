/** Removes the objects of commits and uploads. */
import { eachBounded } from '../../../base/async/promises.ts';
import { isCopysetError } from '../../../base/errors.ts';
import {
  commitKey,
  folderOf,
  hashMetadata,
  listKey,
  type RepositoryPlace,
  repositoryFile,
  repositoryKey,
  revisionPrefix,
  sharedPrefix,
} from '../../../contracts/hub/layout.ts';
import { isQuotaError } from '../../../store/catalog/quotas.ts';
import type { UploadInfo, VersionInfo } from '../../../store/object/store.ts';
import { type HubBucket, orMissing, type Repository } from '../hub-bucket.ts';
import { objectsBelow, sharedFolders, uploadsBelow, versionsBelow } from '../listings.ts';
import { changeRepository, namedCommits, type Writer } from './repository.ts';
import { findUses } from './uses.ts';

/** What a removal needs. Its caller has checked the permissions. */
export type Cleaner = Pick<Writer, 'bucket' | 'clock' | 'random'>;

/** The bounds for calls of the store that carry no data. */
export const inParallel = { atOnce: 16, maxBytes: 16, bytesOf: () => 1 };

/** Deletes as an S3 client would, so a bucket with versioning keeps the old versions. */
export async function deleteBelow(bucket: HubBucket, prefix: string, keptKey?: string): Promise<void> {
  const { store, name, options } = bucket;
  const remove = async ({ key }: { readonly key: string }) => {
    if (key !== keptKey) await store.delete(name, key, options);
  };
  await eachBounded(objectsBelow(bucket, prefix), inParallel, remove, options);
}

/**
 * Removes the versions that `isDue` accepts for good. This is only for data that was never part of a visible commit. A
 * version that object lock protects stays, but gets a delete marker.
 */
export async function purgeBelow(
  bucket: HubBucket,
  prefix: string,
  isDue?: (version: VersionInfo) => boolean,
): Promise<void> {
  const { store, name, options } = bucket;
  const purge = async (version: VersionInfo) => {
    const { key, versionId, isLatest, isDeleteMarker } = version;
    if (isDeleteMarker || isDue?.(version) === false) return;
    try {
      await store.delete(name, key, { ...options, versionId });
    } catch (error) {
      if (!isCopysetError(error, 'object.locked')) throw error;
      if (isLatest) await store.delete(name, key, options);
    }
  };
  await eachBounded(versionsBelow(bucket, prefix), inParallel, purge, options);
}

type Remove = (bucket: HubBucket, prefix: string) => Promise<void>;

/** The document goes first, so that no client finds a commit whose files are missing. Only mirrors have uploads. */
export async function removeCommit(
  bucket: HubBucket,
  place: RepositoryPlace,
  id: string,
  remove: Remove = deleteBelow,
) {
  await remove(bucket, commitKey(place, id));
  for await (const upload of uploadsBelow(bucket, revisionPrefix(place, id))) await abortUpload(bucket, upload);
  await remove(bucket, revisionPrefix(place, id));
}

/** Takes commits off the list `unlisted`, after their objects have been removed. */
export function forgetCommits(writer: Cleaner, place: RepositoryPlace, ids: ReadonlySet<string>): Promise<void> {
  return changeRepository(writer, place, ({ document: { unlisted = [] } }) => {
    const others = unlisted.filter(({ commit }) => !ids.has(commit));
    return others.length === unlisted.length ? undefined : { unlisted: others };
  });
}

/**
 * Removes the discarded commits of a repository, the shared files that only they have used, and then the repository
 * itself if it is deleted. With `hasUnmarked`, commits may have been removed without an entry in the list.
 */
export async function finishRemovals(writer: Cleaner, place: RepositoryPlace, hasUnmarked = false): Promise<void> {
  const { bucket } = writer;
  const repository = await bucket.readRepository(place);
  if (repository === undefined) return;
  const { unlisted = [], isDeleted = false, movedFrom } = repository.document;
  if (isDeleted && movedFrom !== undefined) {
    // This is the placeholder of a move, which may still be running. After this write, the move cannot publish it.
    // The document only shrinks, because the move may have failed by filling the quota.
    const cancelled = { ...repository.document, movedFrom: undefined };
    return (await bucket.writeRepository(repository, cancelled)) ? await finishRemovals(writer, place) : undefined;
  }
  const ids = new Set(unlisted.filter((each) => isDeleted || each.isDiscarded === true).map((each) => each.commit));
  const unfinished = new Set<string>();
  // A mirror may have fetched a discarded commit again.
  for (const id of ids.difference(new Set(namedCommits(repository.document)))) {
    // If another removal has finished first, a move may have brought the same commits back.
    if (isDeleted && (await bucket.readRepository(place))?.etag !== repository.etag) return;
    // The list can be forged over S3, so it must not be enough to destroy the versions of a finished commit,
    // or objects that the hub has not written.
    const wasFinished = (await versionsBelow(bucket, commitKey(place, id)).next()).done !== true;
    await removeCommit(bucket, place, id, wasFinished ? deleteBelow : purgeHubFiles);
    if (!wasFinished) unfinished.add(folderOf(id));
  }
  if (isDeleted || hasUnmarked || ids.size > 0) await removeUnused(bucket, repository, unfinished);
  // With versioning, the delete markers may have filled the quota. A later removal then shortens the list.
  const unlessFull = (error: unknown) => (isQuotaError(error) ? undefined : Promise.reject(error));
  if (!isDeleted) return await forgetCommits(writer, place, ids).catch(unlessFull);
  const condition = { ifMatch: [repository.etag] };
  try {
    await orMissing(bucket.store.delete(bucket.name, repositoryKey(place), { ...bucket.options, condition }));
  } catch (error) {
    // Another deletion has finished first, and the name is in use again.
    if (!isCopysetError(error, 'precondition_failed')) throw error;
  }
}

/** Removes the shared files and the lists that no commit uses. The folders `unfinished` were never visible. */
async function removeUnused(bucket: HubBucket, repository: Repository, unfinished: ReadonlySet<string>): Promise<void> {
  const { store, name, options } = bucket;
  const { isDeleted = false, movedFrom, changes } = repository.document;
  // A move may still be bringing this repository up to date, and it copies the files before their commits.
  const source = changes === undefined && movedFrom !== undefined ? movedFrom.prefix + repositoryFile : undefined;
  if (source !== undefined && (await orMissing(store.head(name, source, options))) !== undefined) return;
  // The folders are listed first, so that each belongs to a commit that had begun when the uses were found.
  const folders = await sharedFolders(bucket, repository);
  if (folders.size === 0) return;
  const uses = isDeleted ? undefined : await findUses(bucket, repository);
  if (!isDeleted && uses === undefined) return;
  for (const folder of folders.difference(uses?.running ?? new Set())) {
    // If another removal has finished first, a move may have brought the same folders back.
    if (isDeleted && (await bucket.readRepository(repository))?.etag !== repository.etag) return;
    const [prefix, used] = [sharedPrefix(repository, folder), uses?.paths.get(folder)];
    if (uses?.lists.has(folder) !== true) await deleteBelow(bucket, listKey(repository, folder));
    const remove = async ({ key }: { readonly key: string }) => {
      if (used?.has(key.slice(prefix.length)) !== true) await store.delete(name, key, options);
    };
    if (used === undefined && unfinished.has(folder)) await purgeHubFiles(bucket, prefix);
    else await eachBounded(objectsBelow(bucket, prefix), inParallel, remove, options);
  }
}

function purgeHubFiles(bucket: HubBucket, prefix: string): Promise<void> {
  return purgeBelow(bucket, prefix, ({ headers }) => headers.metadata[hashMetadata] !== undefined);
}

/** It is no error if the upload has just ended. */
export async function abortUpload({ store, name, options }: HubBucket, { key, id }: UploadInfo): Promise<void> {
  try {
    await store.abortUpload({ bucket: name, key, id }, options);
  } catch (error) {
    if (!isCopysetError(error, 'not_found')) throw error;
  }
}
