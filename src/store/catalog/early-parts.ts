/**
 * Says how long garbage collection keeps an *early part*, which is data that a replica has received before it commits
 * the version. features/sites/blocks/early-parts.ts writes these parts and explains their kinds.
 */
import { hex, utf8 } from '../../base/bytes.ts';
import { sha256 } from '../../base/hash/hash.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import { type BucketId, idBytes, type UploadId } from '../../contracts/storage/ids.ts';
import type { BucketRecord } from './records/bucket.ts';
import type { PartRecord } from './records/part.ts';
import { isReplicated, sourcesOf } from './replicated.ts';

/**
 * How long an early part is kept. Each expires by its own age, or a client could keep any amount of data by aborting
 * uploads of one key again and again. A version that the source has committed can need days to cross a slow link.
 */
export const earlyPartsMs = { ofOpenWrite: dayMs, ofVersion: 7 * dayMs, ifSpaceIsNeeded: hourMs } as const;

/** Returns milliseconds since the part was written. `bucket` is undefined if the part's bucket is gone. */
export function lifetimeOfEarlyPart(
  part: PartRecord,
  { bucket, isSpaceNeeded }: { readonly bucket: BucketRecord | undefined; readonly isSpaceNeeded: boolean },
): number {
  const sites = bucket !== undefined && isReplicated(bucket) ? bucket.sites : undefined;
  if (part.isAnnounced === true) {
    // Only the link that has brought the part can hear that its upload has ended.
    const isItsSource = (source: string) => idOfAnnounced({ ...part, source }) === part.uploadId;
    return !isSpaceNeeded && sites !== undefined && sourcesOf(sites).some(isItsSource) ? earlyPartsMs.ofOpenWrite : 0;
  }
  if (sites === undefined) return earlyPartsMs.ifSpaceIsNeeded;
  if (part.isOfVersion === true) return earlyPartsMs.ofVersion;
  return isSpaceNeeded ? earlyPartsMs.ifSpaceIsNeeded : earlyPartsMs.ofOpenWrite;
}

/** The uploads that one source has announced for a bucket, or only the one with the id `upload`. */
export type Announced = {
  readonly bucketId: BucketId;
  readonly source: string;
  readonly upload?: UploadId | undefined;
};

export function idOfAnnounced({ bucketId, source }: Announced): UploadId {
  return hex(earlyPartDigest(['announced', bucketId, source])) as UploadId;
}

export function earlyPartDigest(words: readonly unknown[]): Uint8Array {
  return sha256(utf8(words.join(' '))).subarray(0, idBytes);
}
