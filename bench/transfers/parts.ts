/**
 * The contents of parts. All parts consist of the same random bytes, but each MiB begins with a label of its own. So no
 * store can deduplicate or compress them, and their checksums cost the client almost nothing.
 */
import { createHash, randomBytes } from 'node:crypto';
import { MiB } from '../../src/base/units.ts';
import { combineChecksums, type PartChecksum, startChecksum } from '../../src/contracts/s3/checksum.ts';

export type Crc = 'crc32' | 'crc64nvme';

/** `bytes` is a multiple of 1 MiB. */
export type Part = { readonly name: string; readonly bytes: number };

const labelBytes = 16;
const noises = await Promise.all(
  Array.from({ length: 8 }, async () => {
    const bytes = randomBytes(MiB - labelBytes);
    return { bytes, crc32: await crcOf('crc32', bytes), crc64nvme: await crcOf('crc64nvme', bytes) };
  }),
);

async function crcOf(kind: Crc, bytes: Uint8Array): Promise<PartChecksum> {
  const hasher = await startChecksum(kind);
  hasher.update(bytes);
  return { digest: hasher.digest(), bytes: bytes.byteLength };
}

function mebibytesOf({ name, bytes }: Part) {
  return Array.from({ length: bytes / MiB }, (_, at) => ({
    label: createHash('sha256').update(`${name} ${at}`).digest().subarray(0, labelBytes),
    noise: noises[at % noises.length] as (typeof noises)[number],
  }));
}

/** Returns the content of the part, as two buffers for each MiB. */
export function contentOf(part: Part): Buffer[][] {
  return mebibytesOf(part).map(({ label, noise }) => [label, noise.bytes]);
}

/** Returns the checksum in Base64. */
export async function checksumOf(part: Part, kind: Crc): Promise<string> {
  const pieces: PartChecksum[] = [];
  for (const { label, noise } of mebibytesOf(part)) pieces.push(await crcOf(kind, label), noise[kind]);
  return Buffer.from(combineChecksums(kind, pieces)).toString('base64');
}

/** Removes up to this many bytes from the front of the list, and returns them. */
export function takeBytes(buffers: Buffer[], bytes: number): Buffer[] {
  const taken: Buffer[] = [];
  for (let left = bytes; left > 0 && buffers.length > 0;) {
    const first = buffers.shift() as Buffer;
    if (first.byteLength > left) buffers.unshift(first.subarray(left));
    taken.push(first.subarray(0, left));
    left -= first.byteLength;
  }
  return taken;
}
