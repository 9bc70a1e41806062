/**
 * The contents of parts. All parts consist of the same random bytes, but each MiB begins with a label of its own. So no
 * store can deduplicate or compress them, and their checksums cost the client almost nothing.
 */
import { createHash, randomBytes } from 'node:crypto';
import { MiB } from '../../src/base/units.ts';
import { combineChecksums, type PartChecksum, startChecksum } from '../../src/contracts/s3/checksum.ts';

export const partBytes = 8 * MiB;

export type Crc = 'crc32' | 'crc64nvme';

const labelBytes = 16;
const noises = await Promise.all(
  Array.from({ length: partBytes / MiB }, async () => {
    const bytes = randomBytes(MiB - labelBytes);
    return { bytes, crc32: await crcOf('crc32', bytes), crc64nvme: await crcOf('crc64nvme', bytes) };
  }),
);

async function crcOf(kind: Crc, bytes: Uint8Array): Promise<PartChecksum> {
  const hasher = await startChecksum(kind);
  hasher.update(bytes);
  return { digest: hasher.digest(), bytes: bytes.byteLength };
}

function labelOf(part: string, mebibyte: number): Buffer {
  return createHash('sha256').update(`${part} ${mebibyte}`).digest().subarray(0, labelBytes);
}

/** Returns the content of the part with this name, as two buffers for each MiB. */
export function contentOf(part: string): Buffer[][] {
  return noises.map(({ bytes }, at) => [labelOf(part, at), bytes]);
}

/** Returns the checksum in Base64. */
export async function checksumOf(part: string, kind: Crc): Promise<string> {
  const pieces: PartChecksum[] = [];
  for (const [at, noise] of noises.entries()) pieces.push(await crcOf(kind, labelOf(part, at)), noise[kind]);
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
