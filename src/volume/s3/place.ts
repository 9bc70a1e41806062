/**
 * The location of an S3 volume, the keys of its objects, and its small objects. Keys of blocks start with their
 * partition and sort by block address. See docs/formats/volume-s3.md.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { addressKey, type BlockAddress, blockAddressBytes, decodeAddress } from '../../base/block-address.ts';
import { partitionOf } from '../../base/block-name.ts';
import { concatBytes, fromHex } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { S3Client, S3Path } from '../../s3-client/client.ts';

export type VolumePlace = {
  readonly client: S3Client;
  readonly bucket: string;
  /** Common prefix of all keys: empty, or with a final `/`. */
  readonly prefix: string;
};

/** Leaves enough of the 1,024 bytes of an S3 key for the names of blocks. */
const maxPrefixBytes = 512;

export function placeVolume(client: S3Client, bucket: string, folder: string): VolumePlace {
  const bare = folder.replace(/^\/+|\/+$/g, '');
  if (Buffer.byteLength(bare) > maxPrefixBytes || bare.split('/').some((part) => part === '.' || part === '..')) {
    throw new CopysetError(
      'request.invalid',
      `the prefix of a volume must have at most ${maxPrefixBytes} bytes and must not contain . or .. as a name`,
    );
  }
  return { client, bucket, prefix: bare === '' ? '' : `${bare}/` };
}

/** For messages. */
export function placeText({ bucket, prefix }: VolumePlace): string {
  return `s3://${bucket}/${prefix}`;
}

export function pathIn({ bucket, prefix }: VolumePlace, name: string): S3Path {
  return { bucket, key: prefix + name };
}

export const identityName = 'identity.json';
export const ownerName = 'owner.json';
export const probeFolder = 'probe/';
export const blocksFolder = 'blocks/';
export const deletesFolder = 'deletes/';
export const packsFolder = 'packs/';

/** Common prefix of the blocks of a partition, after the prefix of the volume. */
export function partitionFolder(partition: number): string {
  return `${blocksFolder}${partition.toString(16).padStart(3, '0')}/`;
}

export function blockObject(address: BlockAddress): string {
  return partitionFolder(partitionOf(address.name)) + addressKey(address);
}

/** Undefined if the object is not a block of this volume. */
export function addressOfKey({ prefix }: VolumePlace, key: string): BlockAddress | undefined {
  const bytes = fromHex(key.slice(key.lastIndexOf('/') + 1));
  if (bytes?.byteLength !== blockAddressBytes) return undefined;
  const address = decodeAddress(bytes);
  return prefix + blockObject(address) === key ? address : undefined;
}

/** The identity and the owner are small. The ETag allows to replace the object only if it has not changed. */
type SmallObject = { readonly bytes: Uint8Array; readonly etag: string };

const maxSmallBytes = 4096;

/** Returns undefined if the object is missing; rejects if the bucket is missing. */
export async function readSmall(
  client: S3Client,
  path: S3Path,
  options: CallOptions = {},
): Promise<SmallObject | undefined> {
  try {
    const { info, chunks } = await client.get(path, options);
    if (info.bytes > maxSmallBytes)
      throw new CopysetError('format.damaged', `${path.key} is none of ours: it is too long`);
    return { bytes: concatBytes(...(await Array.fromAsync(chunks))), etag: info.etag };
  } catch (error) {
    if (isCopysetError(error, 'not_found') && error.details.what === 'object') return undefined;
    throw error;
  }
}
