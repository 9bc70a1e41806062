/** What `status` says about the deleted versions and the deleted buckets that this site keeps. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { DeletedBucket, Kept, KeptVersions } from '../../../../contracts/admin/undo-service.ts';
import {
  allTallies,
  type DeletedTally,
  isOfDeletedBucket,
  type Tally,
  tallyCodec,
} from '../../../../store/catalog/kept.ts';
import { lastingIdOf } from '../../../../store/catalog/records/bucket.ts';
import { collectRecords } from '../../../../store/catalog/stored.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { notableLoss } from '../../protocol/losses.ts';
import { emptiedSinceMs } from './find-target.ts';

/** What is kept of a deleted bucket that is back under its name counts for that bucket. */
export async function readKept({ context, limits, wallMs }: SiteDependencies, options: CallOptions): Promise<Kept> {
  const tallies = await collectRecords(context.kv, tallyCodec, allTallies, options);
  const buckets = tallies.length === 0 ? [] : await context.buckets.all(options);
  const byBucket = new Map(tallies.map((tally) => [tally.bucketId, tally]));
  const deleted = Map.groupBy(tallies.filter(isOfDeletedBucket), (tally) => tally.deleted.lastingId);
  const windowMs = limits.undoWindowMs;
  const sumOf = (some: readonly Tally[]) => {
    const givenUpAtMs = Math.max(0, ...some.map((tally) => tally.givenUpAtMs ?? 0));
    return {
      versions: some.reduce((sum, { versions }) => sum + versions, 0),
      bytes: some.reduce((sum, { bytes }) => sum + bytes, 0),
      givenUpAtMs: wallMs() < givenUpAtMs + windowMs ? givenUpAtMs : undefined,
    };
  };
  const kept = buckets.flatMap((bucket): KeptVersions[] => {
    const own = byBucket.get(bucket.id);
    const earlier = deleted.get(lastingIdOf(bucket))?.filter((each) => each !== own && each.versions > 0) ?? [];
    if (own === undefined && earlier.length === 0) return [];
    const alarm = own?.alarm;
    const loss = own && alarm && notableLoss(own, wallMs());
    const massDeletion = loss && {
      objects: loss.objects,
      objectsBefore: Math.max(loss.objects, alarm.objectsBefore),
      prefix: loss.prefix,
      sinceMs: loss.sinceMs,
    };
    return [{ bucket: bucket.name, ...sumOf(own ? [own, ...earlier] : earlier), windowMs, massDeletion }];
  });
  for (const bucket of buckets) deleted.delete(lastingIdOf(bucket));

  const names = new Set(buckets.map(({ name }) => name));
  const describe = (some: readonly DeletedTally[]): DeletedBucket => {
    const last = some.reduce((one, other) => (one.deleted.atMs > other.deleted.atMs ? one : other));
    const { name, atMs, replica } = last.deleted;
    const sinceMs = Math.min(...some.map(emptiedSinceMs));
    const times = { deletedAtMs: atMs, sinceMs, untilMs: sinceMs + windowMs };
    return { bucket: name, ...sumOf(some), ...times, isNameTaken: names.has(name), replica };
  };
  const deletedBuckets = [...deleted.values()].map(describe);
  return { kept, deletedBuckets: deletedBuckets.sort((one, other) => other.deletedAtMs - one.deletedAtMs) };
}
