/**
 * A site cannot see in its own catalog that it was restored from an old copy. Other sites reveal it, because they have
 * read more of its log than it remembers writing, or because it has forgotten what it once confirmed to them.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { LogHead } from '../../catalog/records/bucket-log.ts';
import type { LogPosition } from '../../catalog/records/log-position.ts';
import { isWriter, type ReplicatedBucket, readLink } from '../../catalog/replicated.ts';
import { rolesChanged } from '../link/problems.ts';
import { judgePosition } from '../log/read-log.ts';
import type { SiteParts } from '../parts.ts';
import { noteRestored } from './store-roles.ts';

type Position = { readonly bucket: ReplicatedBucket; readonly head: LogHead; readonly position: LogPosition };

/**
 * Judges the position of a site that has the same roles. `head` must have been read after the position arrived. If the
 * position is foreign, this site gives up its part, and the function rejects with `conflict`.
 */
export async function checkPosition(parts: SiteParts, { bucket, head, position }: Position, options: CallOptions) {
  const verdict = await judgePosition({ kv: parts.context.kv, bucket: bucket.id, head }, position, options);
  if (verdict !== 'foreign') return verdict;
  await noteRestored(parts, bucket, options);
  throw rolesChanged(bucket.name);
}

type Floor = { readonly bucket: ReplicatedBucket; readonly site: string; readonly floor?: number | undefined };

/** Works like `checkPosition`, for the floor that `site` has recorded. See `LinkReport.floor`. */
export async function checkFloor(parts: SiteParts, { bucket, site, floor }: Floor, options: CallOptions) {
  if (floor === undefined || !isWriter(bucket.sites)) return;
  const { applied, scan } = (await readLink(parts.context.kv, bucket.id, site, options)) ?? {};
  // A scan that began after the site had reached the floor has a position beyond it.
  if ((applied?.sequence ?? -1) >= floor + (scan === undefined ? 0 : 1)) return;
  await noteRestored(parts, bucket, options);
  throw rolesChanged(bucket.name);
}
