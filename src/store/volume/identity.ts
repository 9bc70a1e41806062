/**
 * The identity file marks a directory or an S3 prefix as a volume. A location without this file counts as a missing
 * volume, for example an unmounted disk or a wrong path. It is never treated as a new, empty volume.
 */
import { asBuffer, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { crc32c } from '../../base/hash/hash.ts';
import type { Random } from '../../base/random.ts';
import { lowestFormatLevel, requireReleasedLevel, supportedFormatLevel } from '../../contracts/storage/format-level.ts';
import { type Branded, newId, type StoreId, type VolumeId } from '../../contracts/storage/ids.ts';

export type Incarnation = Branded<string, 'Incarnation'>;

export type VolumeIdentity = {
  readonly storeId: StoreId;
  readonly volumeId: VolumeId;
  /**
   * A random id that is chosen whenever the volume is created. It differs even if a volume is emptied and created again
   * with the same store id and volume id. The checksums of frames include it.
   */
  readonly incarnation: Incarnation;
  readonly createdAtMs: number;
  /** The format level with which the volume was created. Releases before level 11 wrote 1, or 2 in S3. */
  readonly version: number;
  /** As stored. Use `usesPacks` to interpret it. */
  readonly hasPacks?: boolean;
};

export type NewIdentity = {
  readonly storeId: StoreId;
  /** The id of the new volume. The default is a random id. */
  readonly volumeId?: VolumeId;
  readonly clock: Clock;
  readonly random: Random;
};

export function newIdentity({ storeId, volumeId, clock, random }: NewIdentity): VolumeIdentity {
  return {
    storeId,
    volumeId: volumeId ?? newId(random),
    incarnation: newId(random),
    createdAtMs: Math.floor(clock.wallMs()),
    version: lowestFormatLevel,
  };
}

/**
 * Whether a volume in S3 has packs, which need conditional writes. Otherwise each block is an object. An identity is
 * never rewritten, and early releases said this by version 2.
 */
export function usesPacks(identity: VolumeIdentity): boolean {
  return identity.hasPacks === true || identity.version === 2;
}

/** Throws `volume.foreign` if the volume belongs to another store, or is not the expected one. */
export function assertIdentity(
  found: VolumeIdentity,
  { storeId, volumeId }: { readonly storeId: StoreId; readonly volumeId?: VolumeId | undefined },
  where: string,
): void {
  if (found.storeId !== storeId) {
    throw new CopysetError('volume.foreign', `${where} belongs to store ${found.storeId}`);
  }
  if (volumeId !== undefined && found.volumeId !== volumeId) {
    throw new CopysetError('volume.foreign', `${where} is volume ${found.volumeId}, not ${volumeId}`);
  }
}

/** The kinds of volumes. The names are stored in identity files, so they must not change. */
export type IdentityFormat = 'copyset-volume' | 'copyset-volume-s3' | 'copyset-volume-hdfs';

export function encodeIdentity(identity: VolumeIdentity, format: IdentityFormat): Uint8Array {
  const { storeId, volumeId, incarnation, createdAtMs, version, hasPacks } = identity;
  return encodeLine(
    { format, version },
    { storeId, volumeId, incarnation, createdAtMs, ...(hasPacks && { hasPacks }) },
  );
}

/** Decodes an identity, or throws `format.damaged` or `format.unknown_version`. `where` is used in error messages. */
export function decodeIdentity(bytes: Uint8Array, format: IdentityFormat, where: string): VolumeIdentity {
  const fields = decodeLine(bytes, { format, version: supportedFormatLevel }, `${where}: the identity of the volume`);
  const { storeId, volumeId, incarnation, createdAtMs, version, hasPacks } = fields as unknown as VolumeIdentity;
  requireReleasedLevel(version, `The volume ${where}`);
  return { storeId, volumeId, incarnation, createdAtMs, version, ...(hasPacks && { hasPacks }) };
}

export type Fields = Readonly<Record<string, string | number | boolean>>;
export type LineKind = { readonly format: string; readonly version: number };

/**
 * Encodes a record as one line of JSON. The last member is always `crc32c`, the checksum of the JSON without that
 * member and without the newline.
 */
export function encodeLine({ format, version }: LineKind, fields: Readonly<Record<string, unknown>>): Uint8Array {
  const body = { format, version, ...fields };
  return utf8(`${JSON.stringify({ ...body, crc32c: checksum(body) })}\n`);
}

/**
 * Decodes a line that `encodeLine` wrote with this or an older version. Throws `format.damaged` or
 * `format.unknown_version`. `where` is used in error messages.
 */
export function decodeLine(bytes: Uint8Array, { format, version }: LineKind, where: string): Fields {
  const { crc32c: expected, ...body } = parse(bytes);
  if (body.format !== format || checksum(body) !== expected) {
    throw new CopysetError('format.damaged', `${where} is damaged`);
  }
  if (!(Number(body.version) >= 1 && Number(body.version) <= version)) {
    throw new CopysetError('format.unknown_version', `${where} has format ${body.version}`);
  }
  return body;
}

function checksum(body: object): string {
  return crc32c(utf8(JSON.stringify(body)))
    .toString(16)
    .padStart(8, '0');
}

function parse(bytes: Uint8Array): Fields {
  try {
    const parsed: unknown = JSON.parse(asBuffer(bytes).toString('utf8'));
    return typeof parsed === 'object' && parsed !== null ? (parsed as Fields) : {};
  } catch {
    // Only damaged data fails to parse, and the caller's checksum test reports it.
    return {};
  }
}
