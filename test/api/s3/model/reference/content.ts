/**
 * Values that follow from the content alone. ETags are MD5 hashes. Without a checksum from the client, an object gets a
 * CRC64NVME (API_Checksum.html). If a bucket has turned MD5 ETags off, it adds no checksum, and the ETags of bodies
 * above 64 KiB are opaque (docs/design/writes.md).
 */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { ServerValue } from '../answer.ts';
import type { Bucket, Checksum, Content, Etag, Part } from './state.ts';

const md5LimitBytes = 64 * 1024;

export function digestOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}

export function contentOf(bytes: Uint8Array, hasChecksum: boolean): Content {
  const checksum: Checksum | undefined = hasChecksum
    ? { kind: 'CRC32', text: crc32Text(bytes), type: 'FULL_OBJECT' }
    : undefined;
  return { bytes, etag: createHash('md5').update(bytes).digest('hex'), checksum, partBytes: [], partChecksums: [] };
}

export function contentIn({ md5Etags }: Bucket, bytes: Uint8Array, hasChecksum: boolean): Content {
  const content = contentOf(bytes, hasChecksum);
  return md5Etags || bytes.byteLength <= md5LimitBytes ? content : { ...content, etag: opaqueEtag(bytes) };
}

let encryptedWrites = 0;

/** An opaque ETag follows from the stored blocks, so each write of encrypted content gets another one. */
export function storedIn(bucket: Pick<Bucket, 'isEncrypted'> | undefined, content: Content): Content {
  if (!bucket?.isEncrypted || typeof content.etag === 'string') return content;
  return { ...content, etag: new ServerValue(`ETag of encrypted write ${++encryptedWrites}`, /^[0-9a-f]{32}-1$/) };
}

export function crc32Text(bytes: Uint8Array): string {
  return crc32Bytes(bytes).toString('base64');
}

function crc32Bytes(bytes: Uint8Array): Buffer {
  const digest = Buffer.alloc(4);
  digest.writeUInt32BE(crc32(bytes));
  return digest;
}

const crc64Table = Array.from({ length: 256 }, (_, byte) => {
  let crc = BigInt(byte);
  for (let bit = 0; bit < 8; bit++) crc = (crc >> 1n) ^ (crc & 1n ? 0x9a6c9329ac4bc9b5n : 0n);
  return { high: Number(crc >> 32n), low: Number(crc & 0xffffffffn) };
});

export function withDefaultChecksum(content: Content): Content {
  if (content.checksum !== undefined) return content;
  let [high, low] = [-1, -1];
  for (const byte of content.bytes) {
    const entry = crc64Table[(low ^ byte) & 0xff] as (typeof crc64Table)[number];
    low = ((low >>> 8) | (high << 24)) ^ entry.low;
    high = (high >>> 8) ^ entry.high;
  }
  const digest = Buffer.alloc(8);
  digest.writeInt32BE(~high, 0);
  digest.writeInt32BE(~low, 4);
  return { ...content, checksum: { kind: 'CRC64NVME', text: digest.toString('base64'), type: 'FULL_OBJECT' } };
}

function opaqueEtag(bytes: Uint8Array): Etag {
  return new ServerValue(`ETag of the bytes ${digestOf(bytes).slice(0, 8)}`, /^[0-9a-f]{32}-1$/);
}

function etagOfParts(parts: readonly Part[]): Etag {
  const etags = parts.map(({ content: { etag } }) => (typeof etag === 'string' ? etag : etag.name));
  if (etags.every((etag) => /^[0-9a-f]{32}$/.test(etag)))
    return `${createHash('md5').update(etags.join(''), 'hex').digest('hex')}-${parts.length}`;
  return new ServerValue(`ETag of [${etags.join(', ')}]`, new RegExp(`^[0-9a-f]{32}-${parts.length}$`));
}

/** A checksum of checksums, if the upload announced one and every part has it (checking-object-integrity.html). */
export function joined(parts: readonly Part[], hasChecksum: boolean): Content {
  const sums = parts.map(({ content: { checksum } }) => checksum?.text);
  const isComplete = hasChecksum && sums.every((text) => text !== undefined);
  const composite = () => crc32Text(Buffer.concat(sums.map((text) => Buffer.from(text ?? '', 'base64'))));
  const object: Content = {
    bytes: Buffer.concat(parts.map(({ content }) => content.bytes)),
    etag: etagOfParts(parts),
    checksum: isComplete ? { kind: 'CRC32', text: `${composite()}-${parts.length}`, type: 'COMPOSITE' } : undefined,
    partBytes: parts.map(({ content }) => content.bytes.byteLength),
    partChecksums: isComplete ? sums.map((text) => text ?? '') : [],
  };
  const hasCrc64 = ({ content }: Part) => content.hasHiddenCrc64 === true || content.checksum?.kind === 'CRC64NVME';
  return parts.every(hasCrc64) ? withDefaultChecksum(object) : object;
}
