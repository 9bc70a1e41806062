/**
 * Says how much a version counts against a quota: the size of its data or that of its record, whichever is larger. So a
 * quota bounds both, and all but tiny objects count with exactly their size. uploads.ts charges uploads and parts in
 * the same way.
 *
 * The size of a record comes from a formula, because its encoding differs between sites, and changes in commits that do
 * not update the quota (`planRewrite`). The formula is frozen: a delete must give back what the write has taken.
 */
import { KiB } from '../../base/units.ts';
import { type VersionRecord, versionCodec } from './records/version.ts';

/** This covers all fields of a bounded size, so changing an ACL or a lock never needs space. */
const fixedRecordBytes = KiB;
/** This covers the two lengths that are stored with a tag or an entry of metadata. */
const bytesPerEntry = 4;
/** This covers the size, the number and the digest that a version keeps of each of its parts. */
const bytesPerPart = 100;

const headers = [
  'contentType',
  'contentEncoding',
  'cacheControl',
  'contentDisposition',
  'contentLanguage',
  'expires',
  'websiteRedirect',
] as const;
const described = ['key', 'metadata', 'tags', 'encryption', 'parts', ...headers] as const;

type Described = Pick<VersionRecord, 'key'> & Partial<Pick<VersionRecord, (typeof described)[number]>>;

export function recordCharge(record: Described): number {
  const { key, metadata = {}, tags = {}, encryption, parts = 0 } = record;
  const entries = [...Object.entries(metadata), ...Object.entries(tags)];
  // The object's key is stored both in the record and in the record's key.
  const texts = [key, key, ...headers.map((name) => record[name]), encryption?.kmsKeyId, encryption?.context];
  const textBytes = [...texts, ...entries.flat()].reduce((sum, text = '') => sum + Buffer.byteLength(text), 0);
  return fixedRecordBytes + textBytes + entries.length * bytesPerEntry + parts * bytesPerPart;
}

/** Decodes the fields that `counted` needs. */
export const countedVersionDecoder = versionCodec.only('isDeleteMarker', 'bytes', 'contentId', ...described);

export type CountedVersion = Pick<VersionRecord, 'isDeleteMarker' | 'bytes' | 'contentId'> & {
  readonly recordBytes: number;
};

export function counted(version: ReturnType<typeof countedVersionDecoder.decode>): CountedVersion {
  const { isDeleteMarker, bytes, contentId } = version;
  return { isDeleteMarker, bytes, contentId, recordBytes: recordCharge(version) };
}

/** The result leaves out the data of a version with a content id, which is charged once (shared-content.ts). */
export function versionCharge({ bytes, recordBytes, contentId }: CountedVersion): number {
  return contentId === undefined ? Math.max(bytes, recordBytes) : recordBytes;
}
