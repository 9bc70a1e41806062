/** Defines when two sites have the same version or the same settings, and names what differs. It does no I/O. */

import { equalBytes } from '../../../../base/bytes.ts';
import type { DifferenceKind } from '../../../../contracts/admin/verification.ts';
import { type BucketRecord, bucketCodec, sharedSettings } from '../../../../store/catalog/records/bucket.ts';
import { type VersionName, type VersionRecord, versionCodec } from '../../../../store/catalog/records/version.ts';
import type { VersionCopy } from './messages.ts';

/** One version, as the replica and the home have it. */
export type Pair = { readonly name: VersionName; readonly own: VersionCopy; readonly home: VersionCopy };

const noWrapping = { wrappedKey: new Uint8Array(), masterKeyId: undefined, serviceKeyId: undefined };

/** Encodes the record without what each site chooses for itself: its class, and the wrapping of its content key. */
export function sharedBytes(record: VersionRecord): Uint8Array {
  const encryption = record.encryption && { ...record.encryption, ...noWrapping };
  return versionCodec.encode({ ...record, classId: 0, encryption });
}

export function isSameCopy(left: VersionCopy, right: VersionCopy): boolean {
  if (left.record === undefined || right.record === undefined)
    return left.record === right.record && left.isRemoved === right.isRemoved;
  return left.hasLostBlocks === right.hasLostBlocks && equalBytes(sharedBytes(left.record), sharedBytes(right.record));
}

/** Every field that is not listed here counts as metadata, also those of newer releases. */
const fieldsOf = {
  content: ['isDeleteMarker', 'bytes', 'etag', 'blocks', 'manifest', 'manifestDepth', 'partBytes', 'encryption'],
  tags: ['tags'],
  acl: ['acl'],
  retention: ['lock'],
} as const;

/**
 * Returns the ways in which two copies differ. Tombstones are not compared, because sites drop them at different times.
 */
export function kindsOf({ own, home }: Pick<Pair, 'own' | 'home'>): DifferenceKind[] {
  const lost = [...(own.hasLostBlocks ? ['lost-in-replica'] : []), ...(home.hasLostBlocks ? ['lost-at-home'] : [])];
  return [...compareRecords(own.record, home.record), ...(lost as DifferenceKind[])];
}

export function compareRecords(own: VersionRecord | undefined, home: VersionRecord | undefined): DifferenceKind[] {
  if (own === undefined) return home === undefined ? [] : ['missing'];
  if (home === undefined) return ['extra'];
  const bytes = sharedBytes(own);
  if (equalBytes(bytes, sharedBytes(home))) return [];
  const withHomes = (names: readonly (keyof VersionRecord)[]) =>
    sharedBytes({ ...own, ...Object.fromEntries(names.map((name) => [name, home[name]])) });
  const kinds = Object.entries(fieldsOf).flatMap(([kind, names]) => (equalBytes(bytes, withHomes(names)) ? [] : kind));
  const others = withHomes([...Object.values(fieldsOf).flat(), 'changeCount', 'homeEpoch']);
  const isMetadata = kinds.length === 0 || !equalBytes(others, sharedBytes(home));
  return [...(kinds as DifferenceKind[]), ...(isMetadata ? (['metadata'] as const) : [])];
}

/** Returns the names of the shared settings that differ. Fields of newer releases may be local, and are left out. */
export function compareSettings(own: BucketRecord, home: BucketRecord): string[] {
  const bytes = bucketCodec.encode(own);
  return Object.entries(sharedSettings(home))
    .filter(([name]) => name !== 'unknownFields')
    .filter(([name, value]) => !equalBytes(bytes, bucketCodec.encode({ ...own, [name]: value })))
    .map(([name]) => name);
}

/** Describes the difference in full sentences. */
export function describePair(pair: Pair, sites: { readonly home: string; readonly self: string }): string {
  const kinds = kindsOf(pair);
  const only = (has: string, lacks: string, { isRemoved }: VersionCopy) =>
    `Site ${has} has this version, but site ${lacks} ${isRemoved ? 'has deleted it' : 'does not'}.`;
  const attributes = kinds.filter((kind) => kind === 'metadata' || kind in fieldsOf);
  return [
    kinds.includes('missing') && only(sites.home, sites.self, pair.own),
    kinds.includes('extra') && only(sites.self, sites.home, pair.home),
    attributes.length > 0 && `The sites differ in ${attributes.join(' and ').replace('acl', 'ACL')}.`,
    pair.own.hasLostBlocks && `Site ${sites.self} cannot read its data.`,
    pair.home.hasLostBlocks && `Site ${sites.home} cannot read its data.`,
  ]
    .filter(Boolean)
    .join(' ');
}
