/**
 * A site cannot see in its own catalog that it was restored from an old copy. Other sites reveal the restore in two
 * ways: they present a position that its log never had, or a floor that its link no longer reaches.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { LogHead } from '../../../store/catalog/records/bucket-log.ts';
import type { LogPosition } from '../../../store/catalog/records/bucket-sites.ts';
import { isWriter, type ReplicatedBucket, readLink } from '../../../store/catalog/replicated.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { judgePosition } from '../protocol/log/read-log.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { noteRestored } from './store-roles.ts';

type Position = { readonly bucket: ReplicatedBucket; readonly head: LogHead; readonly position: LogPosition };

/**
 * Judges the position of a reader that has the same roles. `head` must have been read after the position arrived. If
 * the log never had the position, this site records that it was restored, and the call rejects with `conflict`.
 */
export async function checkPosition(
  deps: SiteDependencies,
  { bucket, head, position }: Position,
  options: CallOptions,
) {
  const verdict = await judgePosition({ kv: deps.context.kv, bucket: bucket.id, head }, position, options);
  if (verdict !== 'foreign') return verdict;
  await noteRestored(deps, bucket, options);
  throw rolesChanged(bucket.name);
}

type Floor = { readonly bucket: ReplicatedBucket; readonly site: string; readonly floor?: number | undefined };

/**
 * Works like `checkPosition`, for the floor that `site` has recorded. This site was restored if it has read less of
 * that site's log than the floor says. See `LinkReport.floor`.
 */
export async function checkFloor(deps: SiteDependencies, { bucket, site, floor }: Floor, options: CallOptions) {
  if (floor === undefined || !isWriter(bucket.sites)) return;
  const { applied, scan } = (await readLink(deps.context.kv, bucket.id, site, options)) ?? {};
  // A floor is recorded only while this site is not scanning, and any later scan begins beyond the floor. A scan that
  // is exactly at the floor is therefore an earlier scan, which a restore has brought back.
  const minSequence = scan === undefined ? floor : floor + 1;
  if ((applied?.sequence ?? -1) >= minSequence) return;
  await noteRestored(deps, bucket, options);
  throw rolesChanged(bucket.name);
}
