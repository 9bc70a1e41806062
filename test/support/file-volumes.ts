/** Volumes on the real disk, for tests of shared file ranges. */
import { readSync } from 'node:fs';
import { systemClock } from '../../src/base/clock.ts';
import type { BlockMemory } from '../../src/base/memory/block-memory.ts';
import { systemRandom } from '../../src/base/random.ts';
import type { StoreId, VolumeId } from '../../src/contracts/storage/ids.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import { buffersOf } from '../../src/store/object/send/read-pieces.ts';
import type { ObjectBody } from '../../src/store/object/store.ts';
import type { FilePiece } from '../../src/store/replica/piece.ts';
import { createFileVolume, openFileVolume } from '../../src/store/volume/file/open-file-volume.ts';
import { KnownDamage } from '../../src/store/volume/known-damage.ts';
import type { Volume } from '../../src/store/volume/volume.ts';

const storeId = '00000000000000aa' as StoreId;

/** Creates and opens a volume in the directory `path`. */
export async function newFileVolume(path: string, volumeId: VolumeId, memory?: BlockMemory): Promise<Volume> {
  const disk = openOsDisk(path);
  await createFileVolume({ disk, storeId, volumeId, clock: systemClock, random: systemRandom });
  const volume = await openFileVolume({
    disk,
    storeId,
    clock: systemClock,
    ...(memory === undefined ? {} : { memory }),
  });
  return new KnownDamage().watch(volume);
}

/** Reads the range like the kernel would. */
export function readExtent({ span }: Pick<FilePiece, 'span'>): Uint8Array {
  const bytes = new Uint8Array(span.bytes);
  readSync(span.fd, bytes, 0, span.bytes, span.position);
  return bytes;
}

/** Reads like a connection that has `sendfile`. In `kinds`, consecutive buffers count as one. */
export async function sentParts(body: ObjectBody, check?: (bytes: Uint8Array) => void) {
  const parts: Uint8Array[] = [];
  const kinds: string[] = [];
  const add = (kind: 'file' | 'buffer', bytes: Uint8Array) => {
    check?.(bytes);
    parts.push(bytes);
    if (kind === 'file' || kinds.at(-1) !== kind) kinds.push(kind);
    return bytes.byteLength;
  };
  const sendFile = (span: FilePiece['span']) => add('file', readExtent({ span }));
  for await (const buffer of buffersOf(body.pieces({ sendsFiles: true }), { sendFile })) {
    add('buffer', buffer.bytes.slice());
    buffer.release();
  }
  return { bytes: Buffer.concat(parts), kinds };
}
