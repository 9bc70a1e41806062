/**
 * The operations with which a node uses a volume of another node; see docs/formats/node-protocol.md. Puts and reads are
 * binary, and the others use JSON.
 */
import { assert } from '../../../base/assert.ts';
import { fromHex, hex } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { ByteReader, ByteWriter } from '../../../base/streams/byte-stream.ts';
import {
  addressKey,
  type BlockAddress,
  blockAddressBytes,
  decodeAddress,
} from '../../../contracts/storage/block-address.ts';
import { idBytes, type VolumeId } from '../../../contracts/storage/ids.ts';
import { blockChunkBytes, blockHeaderBytes, jsonOperation } from '../../rpc/rpc.ts';
import type { DeleteToken } from '../delete-gate.ts';
import type { EngineLocation } from '../direct-reader.ts';
import { chunkBytes, type StoredRange, storedHeaderBytes } from '../stored-form.ts';
import type { BlockStat, VolumeUsage } from '../volume.ts';

assert(storedHeaderBytes === blockHeaderBytes, 'the data of a block arrives aligned for direct I/O');
assert(chunkBytes === blockChunkBytes, 'the checksums that are computed on arrival are those of the stored form');

/** The request of both is the stored form, whose header names the volume. The response is one byte: `putResults`. */
export const putOperation = 'volume.put';
export const replaceOperation = 'volume.replace';
export const putResults = ['stored', 'present'] as const;

/** The request is a `ReadRequest`. The response is the bytes that were read. */
export const readOperation = 'volume.read';

/** A listing with a higher limit takes several calls. */
export const maxListedPerCall = 4096;

type OnVolume = { readonly volume: VolumeId };
/** Addresses are sent as `addressKey`. */
type OnBlock = OnVolume & { readonly address: string };
type WireStat = readonly [address: string, storedBytes: number, writtenAtMs: number, isDamaged?: true];
type WireQuery = {
  readonly after?: string | undefined;
  readonly partition?: number | undefined;
  readonly limit: number;
};

export const statOperation = jsonOperation<OnBlock & { readonly keep: boolean }, WireStat | undefined>('volume.stat');
export const hasOperation = jsonOperation<OnVolume & { readonly addresses: readonly string[] }, readonly boolean[]>(
  'volume.has',
);
export const locateOperation = jsonOperation<
  OnBlock & { readonly range: StoredRange | undefined },
  EngineLocation | undefined
>('volume.locate');
export const damageOperation = jsonOperation<OnBlock & { readonly isWrong: boolean }, undefined>('volume.reportDamage');
export const tokenOperation = jsonOperation<OnVolume, DeleteToken>('volume.deleteToken');
export const deleteOperation = jsonOperation<OnBlock & { readonly token: DeleteToken }, boolean>('volume.delete');
export const listOperation = jsonOperation<OnVolume & WireQuery, readonly WireStat[]>('volume.list');
export const usageOperation = jsonOperation<OnVolume, VolumeUsage>('volume.usage');
export const checkOperation = jsonOperation<OnVolume, { readonly blocks: number }>('volume.check');

export function encodeStat({ address, storedBytes, writtenAtMs, isDamaged }: BlockStat): WireStat {
  const stat = [addressKey(address), storedBytes, writtenAtMs] as const;
  return isDamaged ? [...stat, true] : stat;
}

export function decodeStat([address, storedBytes, writtenAtMs, isDamaged]: WireStat): BlockStat {
  return { address: parseAddress(address), storedBytes, writtenAtMs, ...(isDamaged && { isDamaged }) };
}

/** The inverse of `addressKey`. Throws `request.invalid`. */
export function parseAddress(key: string): BlockAddress {
  const bytes = typeof key === 'string' && key.length === 2 * blockAddressBytes ? fromHex(key) : undefined;
  if (bytes === undefined) throw new CopysetError('request.invalid', 'a message has an invalid block address');
  return decodeAddress(bytes);
}

export type ReadRequest = OnVolume & { readonly address: BlockAddress; readonly range: StoredRange | undefined };

export function encodeRead({ volume, address, range }: ReadRequest): Uint8Array {
  const writer = new ByteWriter().hex(volume).hex(addressKey(address));
  if (range === undefined) return writer.byte(0).finish();
  const length = Math.min(range.to - range.from, Number.MAX_SAFE_INTEGER);
  return writer.byte(1).varint(range.from).varint(length).finish();
}

export function decodeRead(request: Uint8Array): ReadRequest {
  const reader = new ByteReader(request);
  const volume = hex(reader.bytes(idBytes)) as VolumeId;
  const address = decodeAddress(reader.bytes(blockAddressBytes));
  if (reader.byte() === 0) return { volume, address, range: undefined };
  const from = reader.varint();
  return { volume, address, range: { from, to: from + reader.varint() } };
}
