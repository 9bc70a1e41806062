/**
 * Finds the copies and fragments that are really on the disks of a site. It asks no server, but reads the segments as
 * docs/formats/volume-file.md describes them. It reads synchronously, so in a simulation it sees a single moment.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { crc32 } from 'node:zlib';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { type BlockAddress, decodeAddress } from '../../../src/contracts/storage/block-address.ts';
import { codeOfClass } from '../../../src/contracts/storage/erasure-code.ts';
import type { Incarnation } from '../../../src/store/volume/identity.ts';
import {
  decodeFrameHeader,
  type Frame,
  frameHeaderBytes,
  frameMagic,
  segmentSeed,
} from '../../../src/store/volume/segment/format.ts';
import { chunkBytes, decodeHeader, storedHeaderBytes } from '../../../src/store/volume/stored-form.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';

export type DiskVolume = {
  readonly id: string;
  readonly node: Node;
  readonly disk: string;
  /** The path under which the test reaches it. */
  readonly folder: string;
};

/** An intact copy or fragment. Its payload is at `position` in `file`. */
export type Piece = BlockAddress & {
  readonly volume: DiskVolume;
  readonly file: string;
  readonly position: number;
  readonly bytes: number;
};

/** Returns the volumes in directories that the site uses. */
export function volumesOnDisks({ nodes }: Pick<Site, 'nodes'>, { volumes }: StoreStatus): DiskVolume[] {
  return volumes.flatMap(({ id, path, state, node: name }) => {
    const node = nodes.find((each) => each.name === (name ?? each.name));
    if (node === undefined || !path.startsWith('/') || !['active', 'full', 'draining'].includes(state)) return [];
    const inner = relative(node.host.path(), path);
    return { id, node, disk: inner.split('/')[0] ?? '', folder: node.host.outerPath(inner) };
  });
}

/** Returns the pieces of each block. A block that is in several placement classes has a list for each. */
export function takeCensus(volumes: readonly DiskVolume[]): Piece[][] {
  return [...Map.groupBy(volumes.flatMap(piecesOn), ({ name, classId }) => `${name} ${classId}`).values()];
}

/** Returns how many pieces of a block can be lost. The result is negative if the block cannot be read. */
export function sparePieces(pieces: readonly Piece[]): number {
  const code = pieces[0] && codeOfClass(pieces[0].classId);
  return code === undefined ? pieces.length - 1 : new Set(pieces.map(({ fragment }) => fragment)).size - code.data;
}

function piecesOn(volume: DiskVolume): Piece[] {
  const newest = new Map<string, { readonly frame: Frame; readonly file: string; readonly stored: Buffer }>();
  const identity = ifPresent(() => readFileSync(join(volume.folder, 'identity.json'), 'latin1'));
  const incarnation = (/"incarnation":"(\w+)"/.exec(identity ?? '')?.[1] ?? '') as Incarnation;
  const names = ifPresent(() => readdirSync(join(volume.folder, 'segments'))) ?? [];
  for (const name of names.filter((each) => each.endsWith('.seg')).sort()) {
    const file = join(volume.folder, 'segments', name);
    const bytes = ifPresent(() => readFileSync(file)) ?? Buffer.alloc(0);
    for (const frame of framesIn(bytes, Number.parseInt(name, 16), incarnation)) {
      const key = Buffer.from(frame.address).toString('hex');
      const stored = bytes.subarray(frame.position + frameHeaderBytes).subarray(0, frame.storedBytes);
      if (frame.sequence >= (newest.get(key)?.frame.sequence ?? 0)) newest.set(key, { frame, file, stored });
    }
  }
  return [...newest.values()].flatMap(({ frame, file, stored }) => {
    const bytes = frame.kind === 'put' && stored.length === frame.storedBytes ? intactBytesOf(stored) : undefined;
    const position = frame.position + frameHeaderBytes + storedHeaderBytes;
    return bytes === undefined ? [] : { ...decodeAddress(frame.address), volume, file, position, bytes };
  });
}

function* framesIn(bytes: Buffer, segment: number, incarnation: Incarnation): Generator<Frame> {
  const seed = segmentSeed(incarnation, segment);
  for (let position = bytes.indexOf(frameMagic); position >= 0; position = bytes.indexOf(frameMagic, position + 1)) {
    const frame = decodeFrameHeader(bytes.subarray(position), { segment, position, seed });
    if (frame !== undefined) yield frame;
  }
}

/** Returns the size of the payload if its checksums match. The server's own verification is what is being tested. */
function intactBytesOf(stored: Buffer): number | undefined {
  const bytes = decodeHeader(stored)?.payloadBytes;
  if (bytes === undefined) return undefined;
  const tableAt = storedHeaderBytes + bytes;
  const payload = stored.subarray(storedHeaderBytes, tableAt);
  for (let chunk = 0; chunk * chunkBytes < bytes; chunk++) {
    const checksum = crc32(payload.subarray(chunk * chunkBytes, (chunk + 1) * chunkBytes));
    if (checksum !== stored.readUInt32LE(tableAt + 4 * chunk)) return undefined;
  }
  return bytes;
}

/** A running server deletes files at any time. */
export function ifPresent<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
