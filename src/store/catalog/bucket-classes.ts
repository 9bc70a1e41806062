/**
 * Says in which placement class a version belongs, and with which quorum it is written. A bucket has an ordinary
 * placement, and may have a cold one. Each site chooses both for itself, while a version is cold in all sites or in
 * none. Where its bucket has no cold placement, a cold version belongs in the ordinary one.
 */
import type { ClassId } from '../../contracts/storage/block-address.ts';
import { type BucketRecord, classOf } from './records/bucket.ts';
import type { VersionRecord } from './records/version.ts';

/** The fields that say how new blocks are written. A bucket's record has those of its ordinary placement. */
export type Placing = Pick<BucketRecord, 'classId' | 'copies' | 'writeQuorum'>;

type PlacedBucket = Placing & Pick<BucketRecord, 'cold'>;
type Temperature = Pick<VersionRecord, 'isCold'>;
type PlacedVersion = Temperature & Pick<VersionRecord, 'classId' | 'isDeleteMarker'>;

/** The default write quorum is a majority of the copies, and at least 2 if there are two or more copies. */
export function defaultQuorum(copies: number): number {
  return copies === 1 ? 1 : Math.max(2, Math.floor(copies / 2) + 1);
}

export function hasRaisedQuorum({ copies, writeQuorum }: Placing): boolean {
  return writeQuorum > defaultQuorum(copies);
}

/** A quorum that the operator has raised stays, as far as the other number of copies allows. */
export function quorumFor(bucket: Placing, copies: number): number {
  if (copies === bucket.copies) return bucket.writeQuorum;
  return Math.max(defaultQuorum(copies), hasRaisedQuorum(bucket) ? Math.min(bucket.writeQuorum, copies) : 0);
}

export function coldPlacingOf(bucket: PlacedBucket): Placing | undefined {
  const { cold } = bucket;
  return cold && { classId: cold.classId, copies: cold.copies, writeQuorum: quorumFor(bucket, cold.copies) };
}

/** Returns the ordinary placement, and then the cold one if there is one. */
export function placingsOf(bucket: PlacedBucket): Placing[] {
  const cold = coldPlacingOf(bucket);
  return cold === undefined ? [bucket] : [bucket, cold];
}

/** Returns the classes of `placingsOf`, each once. */
export function ownClassesOf(bucket: PlacedBucket): ClassId[] {
  return [...new Set(placingsOf(bucket).map(classOf))];
}

/** Returns the placement in which a version or an upload belongs. */
export function placingFor(bucket: PlacedBucket, { isCold }: Temperature): Placing {
  return (isCold === true ? coldPlacingOf(bucket) : undefined) ?? bucket;
}

export function classFor(bucket: PlacedBucket, version: Temperature): ClassId {
  return classOf(placingFor(bucket, version));
}

export function isMisplaced(bucket: PlacedBucket, version: PlacedVersion): boolean {
  return !version.isDeleteMarker && version.classId !== classFor(bucket, version);
}

/** Whether users are told that the version is cold. They are not while it still waits in the ordinary placement. */
export function showsAsCold(bucket: PlacedBucket, version: PlacedVersion): boolean {
  return version.isCold === true && !(version.classId === classOf(bucket) && isMisplaced(bucket, version));
}

/** A client's wish for the cold placement counts only in a bucket that has one. Returns the value to store. */
export function grantedCold({ cold }: PlacedBucket, isCold: boolean | undefined): true | undefined {
  return (isCold === true && cold !== undefined) || undefined;
}
