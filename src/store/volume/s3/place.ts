/**
 * The location of an S3 volume, the keys of its objects, and reading its small metadata objects. The key of a block
 * starts with its partition, and keys sort by block address. See docs/formats/volume-s3.md.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes, fromHex } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import {
  addressKey,
  type BlockAddress,
  blockAddressBytes,
  decodeAddress,
} from '../../../contracts/storage/block-address.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';

export type VolumePlace = {
  readonly client: S3Client;
  readonly bucket: string;
  /** The common prefix of all keys. It is either empty or ends with `/`. */
  readonly prefix: string;
};

/** An S3 key has at most 1,024 bytes, and this limit leaves enough of them for the names of blocks. */
const maxPrefixBytes = 512;

export function placeVolume(client: S3Client, bucket: string, folder: string): VolumePlace {
  const bare = folder.replace(/^\/+|(?<!\/)\/+$/g, '');
  if (Buffer.byteLength(bare) > maxPrefixBytes || bare.split('/').some((part) => part === '.' || part === '..')) {
    throw new CopysetError(
      'request.invalid',
      `the prefix of a volume must have at most ${maxPrefixBytes} bytes and must not contain . or .. as a name`,
    );
  }
  return { client, bucket, prefix: bare === '' ? '' : `${bare}/` };
}

/** Describes the volume's location for messages. */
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

/** Returns the common prefix of a partition's blocks, relative to the volume's prefix. */
export function partitionFolder(partition: number): string {
  return `${blocksFolder}${partition.toString(16).padStart(3, '0')}/`;
}

export function blockObject(address: BlockAddress): string {
  return partitionFolder(partitionOf(address.name)) + addressKey(address);
}

/** Returns the address of the block with this key, or undefined if the object is not a block of this volume. */
export function addressOfKey({ prefix }: VolumePlace, key: string): BlockAddress | undefined {
  const bytes = fromHex(key.slice(key.lastIndexOf('/') + 1));
  if (bytes?.byteLength !== blockAddressBytes) return undefined;
  const address = decodeAddress(bytes);
  return prefix + blockObject(address) === key ? address : undefined;
}

/** A small object, such as the identity or the lease. Its ETag is needed to replace it with a conditional write. */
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
      throw new CopysetError('format.damaged', `${path.key} is too long to belong to a volume`);
    return { bytes: concatBytes(...(await Array.fromAsync(chunks))), etag: info.etag };
  } catch (error) {
    if (isCopysetError(error, 'not_found') && error.details.what === 'object') return undefined;
    throw error;
  }
}
