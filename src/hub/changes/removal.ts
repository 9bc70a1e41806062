/** Removes the objects of commits and uploads. */
import { eachBounded } from '../../base/async/promises.ts';
import { isCopysetError } from '../../base/errors.ts';
import { commitKey, type RepositoryPlace, revisionPrefix } from '../../hub-format/layout.ts';
import type { VersionInfo } from '../../object/store.ts';
import type { HubBucket } from '../hub-bucket.ts';
import { objectsBelow, versionsBelow } from '../listings.ts';
import { changeRepository, type Writer } from './repository.ts';

/** The bounds for calls of the store that carry no data. */
export const inParallel = { atOnce: 16, maxBytes: 16, bytesOf: () => 1 };

/** Deletes as an S3 client would, so a bucket with versioning keeps the old versions. */
export async function deleteBelow(bucket: HubBucket, prefix: string): Promise<void> {
  const { store, name, options } = bucket;
  const remove = async ({ key }: { readonly key: string }) => void (await store.delete(name, key, options));
  await eachBounded(objectsBelow(bucket, prefix), inParallel, remove, options);
}

/**
 * Removes the versions that `isDue` accepts for good. This is only for data that was never part of a visible commit. A
 * version that object lock protects stays, but gets a delete marker.
 */
export async function purgeBelow(bucket: HubBucket, prefix: string, isDue = (_: VersionInfo) => true): Promise<void> {
  const { store, name, options } = bucket;
  const purge = async (version: VersionInfo) => {
    const { key, versionId, isLatest, isDeleteMarker } = version;
    if (isDeleteMarker || !isDue(version)) return;
    try {
      await store.delete(name, key, { ...options, versionId });
    } catch (error) {
      if (!isCopysetError(error, 'object.locked')) throw error;
      if (isLatest) await store.delete(name, key, options);
    }
  };
  await eachBounded(versionsBelow(bucket, prefix), inParallel, purge, options);
}

/** The document goes first, so that no client finds a commit whose files are missing. */
export async function removeCommit(bucket: HubBucket, place: RepositoryPlace, id: string, remove = deleteBelow) {
  await remove(bucket, commitKey(place, id));
  await remove(bucket, revisionPrefix(place, id));
}

/** Takes commits off the list `unlisted`, after their objects have been removed. */
export function forgetCommits(
  writer: Pick<Writer, 'bucket' | 'clock' | 'random'>,
  place: RepositoryPlace,
  ids: ReadonlySet<string>,
): Promise<void> {
  return changeRepository(writer, place, ({ document: { unlisted = [] } }) => {
    const others = unlisted.filter(({ commit }) => !ids.has(commit));
    return others.length === unlisted.length ? undefined : { unlisted: others };
  });
}
