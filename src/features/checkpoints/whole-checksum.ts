/** Finds a checksum of a whole file in its record. Unlike an ETag, it is the same however a copy is uploaded. */
import { type ChecksumValue, checksumBytes, combineChecksums, isCombinable } from '../../contracts/s3/checksum.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { RunReader } from './run-reader.ts';

const partsPerStep = 100;

/** Returns undefined if only reading the file would give one. The record must have its parts and its encryption. */
export async function wholeChecksumOf(run: RunReader, file: VersionRecord): Promise<ChecksumValue | undefined> {
  const { etag, checksum, partBytes, partDigests, encryption } = file;
  // A CRC can miss changes in a file that contains its own CRC, so an MD5 comes first.
  if (/^[0-9a-f]{32}$/.test(etag)) return { kind: 'md5', digest: Buffer.from(etag, 'hex') };
  // A reader of the commit must learn nothing about a file whose key only its owner has.
  if (checksum === undefined || encryption?.kind === 'sse-c') return undefined;
  if (checksum.type === 'whole') return checksum;
  const { kind } = checksum;
  if (!isCombinable(kind) || partBytes === undefined || partDigests === undefined) return undefined;
  const size = checksumBytes[kind];
  const parts = partBytes.map((bytes, at) => ({ bytes, digest: partDigests.subarray(at * size, (at + 1) * size) }));
  let digest = combineChecksums(kind, []);
  for (let at = 0; at < parts.length; at += partsPerStep) {
    await run.step();
    digest = combineChecksums(kind, [{ digest, bytes: 0 }, ...parts.slice(at, at + partsPerStep)]);
  }
  return { kind, digest };
}
