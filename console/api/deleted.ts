/** Finds what deletions have hidden in a bucket with versioning, and brings it back. */
import { type CopyResult, copyInOrder } from '../../src/contracts/checkpoints/last-files/copy-order.ts';
import { type Cursor, type Listing, listObjects, restoreVersion } from './objects.ts';
import { ApiError } from './request.ts';
import { s3 } from './s3.ts';
import { can } from './session.ts';

/** An object that is deleted now. `markers` are the ids of the delete markers above its version. */
export type Hidden = {
  readonly key: string;
  readonly versionId: string;
  readonly markers: readonly string[];
  readonly deletedAtMs: number;
};

const maxPages = 200;
/** S3 does not record which deletes belong together, so a pause of this length separates two deletions. */
const pauseMs = 10_000;
const atOnce = 4;

/** The result is sorted by key. */
export async function listHidden(bucket: string, prefix: string, signal: AbortSignal): Promise<Hidden[]> {
  const hidden: Hidden[] = [];
  let open: Omit<Hidden, 'versionId'> | undefined;
  for (let after: Cursor | undefined = {}, pages = 0; after !== undefined; pages++) {
    if (pages === maxPages)
      throw new ApiError(400, 'too_large', 'This folder has too many versions', 'restore its subfolders one by one');
    const page: Listing = await listObjects({ bucket, prefix, withVersions: true, after }, signal);
    for (const { key, versionId, isLatest, isDeleteMarker, modifiedAtMs: deletedAtMs } of page.objects) {
      const markers = isLatest ? [] : open?.markers;
      if (!isDeleteMarker && open?.key === key) hidden.push({ ...open, versionId });
      // While versioning is suspended, a delete removes the object, so the version below its marker is an older one.
      const hides = isDeleteMarker && versionId !== 'null' && markers !== undefined;
      open = hides ? { key, markers: [...markers, versionId], deletedAtMs } : undefined;
    }
    after = page.next;
  }
  return hidden;
}

/** Returns the time at which each deletion began, the latest first, and how many objects were deleted since. */
export function deletionsOf(hidden: readonly Hidden[]): { readonly sinceMs: number; readonly objects: number }[] {
  const times = hidden.map(({ deletedAtMs }) => deletedAtMs).toSorted((left, right) => right - left);
  return times.flatMap((sinceMs, at) => (sinceMs - (times[at + 1] ?? 0) > pauseMs ? { sinceMs, objects: at + 1 } : []));
}

type Restoring = { readonly signal: AbortSignal; readonly restored: Set<string>; readonly onRestored: () => void };

/**
 * Removing the markers keeps the ids and times of the versions, and cannot hide a newer write. A user who may not do
 * that gets copies. Last files return after the rest of their folders. `restored` has the keys that earlier attempts
 * have brought back, and gets those of this one. Resolves with the number of objects that were not copied: `written`
 * since, or `heldBack` because they would mark such a folder as complete.
 */
export async function restoreHidden(
  bucket: string,
  hidden: readonly Hidden[],
  { signal, restored, onRestored }: Restoring,
): Promise<{ readonly written: number; readonly heldBack: number }> {
  const left = { written: 0, heldBack: 0 };
  const copy = async ({ key, versionId, markers }: Hidden, heldBack: Error | undefined): Promise<CopyResult> => {
    if (restored.has(key)) return 'done';
    if (heldBack !== undefined) {
      left.heldBack += 1;
      return 'failed';
    }
    try {
      if (await can({ action: 's3:DeleteObjectVersion', bucket, key }))
        for (const marker of markers) await s3('DELETE', { bucket, key, versionId: marker, signal });
      else await restoreVersion({ bucket, key, versionId }, { 'if-none-match': '*' });
      restored.add(key);
      onRestored();
      return 'done';
    } catch (error) {
      if (!(error instanceof ApiError && error.code === 'PreconditionFailed')) throw error;
      left.written += 1;
      return 'failed';
    }
  };
  await copyInOrder(hidden, { atOnce, keyOf: ({ key }) => key, copy, signal });
  return left;
}
