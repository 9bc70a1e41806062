/**
 * The answer to `blocks`. All numbers are big-endian. It begins with the source's terms:
 *
 *     limit    8 bytes: the source's bandwidth limit for the caller in bytes per second, or 0
 *     mode     1 byte: the position of the source's option `differences` in `differenceModes`
 *     padding  47 bytes, after which the first block lies where a volume can write it without a copy
 *
 * One piece follows for each requested block:
 *
 *     size     4 bytes: the size of the whole block, `differenceSize`, or `unavailableSize`
 *     length   4 bytes: the length of the body
 *     body     bytes of the block from the requested offset on, or the units of docs/formats/differences.md
 */
import { asBuffer } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { WantedBlock } from '../protocol/messages.ts';
import { unitBytes } from './differences/codec.ts';

/** The values of the option `differences`. */
const differenceModes = ['auto', 'always', 'off'] as const;
export type DifferenceMode = (typeof differenceModes)[number];

/** The limit is infinite if the source has none. */
export type Terms = { readonly limitBytesPerSecond: number; readonly differences: DifferenceMode };
export type Piece = { readonly size: number; readonly body: Uint8Array };

export const sizeFieldBytes = 4;
export const unavailableSize = 0xffff_ffff;
export const differenceSize = 0xffff_fffe;
const termsBytes = 56;
const pieceHeadBytes = 2 * sizeFieldBytes;
export const firstBodyAt = termsBytes + pieceHeadBytes;

/** A manifest block has at most 4,096 entries of 41 bytes. */
export const maxManifestBytes = MiB / 4;
/** These limits apply to a request for several blocks. Each block counts with `maxContentBytes`. */
export const maxBundle = { blocks: 256, bytes: MiB };

/** Returns how many bytes of the block its piece may cover. Only a difference covers more than `maxBytes`. */
export function maxContentBytes({ bytes = maxManifestBytes, from, maxBytes, base }: WantedBlock): number {
  return Math.max(0, Math.min(bytes - from, (base === undefined && maxBytes) || Infinity));
}

/** Returns the greatest length of the block's body. A difference may exceed `maxBytes` by one unit. */
export function maxBodyBytes(wanted: WantedBlock): number {
  const bytes = maxContentBytes(wanted);
  if (wanted.base === undefined) return bytes;
  return Math.min(bytes, (wanted.maxBytes || Infinity) + unitBytes) + sizeFieldBytes * Math.ceil(bytes / unitBytes);
}

export function maxAnswerBytes(blocks: readonly WantedBlock[]): number {
  return blocks.reduce((sum, wanted) => sum + pieceHeadBytes + maxBodyBytes(wanted), termsBytes);
}

export function sizeField(size: number): Uint8Array {
  const field = Buffer.alloc(sizeFieldBytes);
  field.writeUInt32BE(size);
  return field;
}

/** The result refers to the bodies, and does not copy them. */
export function encodeAnswer({ limitBytesPerSecond, differences }: Terms, pieces: readonly Piece[]): Uint8Array[] {
  const terms = Buffer.alloc(termsBytes);
  if (Number.isFinite(limitBytesPerSecond)) terms.writeBigUInt64BE(BigInt(Math.ceil(limitBytesPerSecond)));
  terms.writeUInt8(differenceModes.indexOf(differences), 8);
  return [terms, ...pieces.flatMap(({ size, body }) => [sizeField(size), sizeField(body.byteLength), body])];
}

/** The bodies are views of the answer. Throws `site.refused` unless the answer has exactly `count` pieces. */
export function decodeAnswer(site: string, answer: Uint8Array, count: number): { terms: Terms; pieces: Piece[] } {
  const fields = asBuffer(answer);
  const pieces: Piece[] = [];
  let at = termsBytes;
  while (pieces.length < count && at + pieceHeadBytes <= answer.byteLength) {
    const end = at + pieceHeadBytes + fields.readUInt32BE(at + sizeFieldBytes);
    pieces.push({ size: fields.readUInt32BE(at), body: answer.subarray(at + pieceHeadBytes, end) });
    at = end;
  }
  if (pieces.length < count || at !== answer.byteLength) throw malformed(site, 'other blocks than were requested');
  const limitBytesPerSecond = Number(fields.readBigUInt64BE()) || Infinity;
  return { terms: { limitBytesPerSecond, differences: differenceModes[fields.readUInt8(8)] ?? 'auto' }, pieces };
}

export function malformed(site: string, what: string): CopysetError {
  return new CopysetError('site.refused', `Site ${site} sent ${what}`);
}
