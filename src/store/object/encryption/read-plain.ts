/**
 * Reads the plaintext of an object. The blocks of an encrypted object hold one encrypted stream, or one for each part
 * of a multipart upload. Block references count stored bytes, so a range of the object is first translated into the
 * chunks that cover it.
 */
import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import {
  chunkBytes,
  decryptChunk,
  encryptedBytes,
  freeChunk,
  storedChunkBytes,
} from '../../../base/encryption/chunks.ts';
import type { Content, VersionRecord } from '../../catalog/records/version.ts';
import { readContent, readSlabs, type Window } from '../content/read-content.ts';
import type { ObjectContext } from '../context.ts';
import type { PooledBuffer } from '../store.ts';
import { BufferFiller } from './buffer-filler.ts';

type Range = { readonly from: number; readonly to: number };

/** The streams of encrypted content, in order. The number of a part's stream is the part's number, and otherwise 0. */
type Streams = readonly { readonly number: number; readonly bytes: number }[];

/** The blocks of a version or a part. If they are encrypted, `cipher` says how to decrypt them. */
export type Readable = {
  readonly content: Content;
  readonly cipher?: { readonly key: Uint8Array; readonly streams: Streams } | undefined;
};

/** `key` is the content key, which an encrypted version needs. */
export function readableOf(version: VersionRecord, key: Uint8Array | undefined): Readable {
  assert(
    (version.encryption === undefined) === (key === undefined),
    'exactly the encrypted versions are read with a key',
  );
  if (key === undefined) return { content: version };
  return { content: version, cipher: { key, streams: streamsOf(version) } };
}

function streamsOf({ encryption, bytes, partBytes = [] }: VersionRecord): Streams {
  const ofParts = encryption?.partNumbers?.map((number, at) => ({ number, bytes: partBytes[at] ?? 0 }));
  return ofParts ?? [{ number: 0, bytes }];
}

/** Returns the total size of the version's blocks. Ciphertext is a little longer than `bytes`. */
export function storedBytes(version: VersionRecord): number {
  if (version.encryption === undefined) return version.bytes;
  return streamsOf(version).reduce((sum, { bytes }) => sum + encryptedBytes(bytes), 0);
}

/** Returns the stored bytes that are needed to read the range. */
export function storedRange({ cipher }: Readable, range: Range): Range {
  if (cipher === undefined) return range;
  const sections = sectionsOf(cipher.streams, range);
  return { from: sections[0]?.stored.from ?? 0, to: sections.at(-1)?.stored.to ?? 0 };
}

/** Works like `readContent`, but decrypts. It yields only bytes whose chunk is authentic. */
export function readPlain(
  context: ObjectContext,
  readable: Readable,
  window: Window,
  options: CallOptions,
): AsyncGenerator<PooledBuffer> {
  const { content, cipher } = readable;
  if (cipher === undefined) return readContent(context, content, window, options);
  const stored = readSlabs(context, content, { ...window, ...storedRange(readable, window) }, options);
  return decryptRange(context, cipher, window, stored);
}

/** Yields a range of the plaintext. `stored` must yield exactly the bytes that `storedRange` names for it. */
export function decryptRange(
  { readMemory }: Pick<ObjectContext, 'readMemory'>,
  { key, streams }: NonNullable<Readable['cipher']>,
  range: Range,
  stored: AsyncIterable<PooledBuffer>,
): AsyncGenerator<PooledBuffer> {
  const filler = new BufferFiller(readMemory, range.to - range.from);
  return decrypted(stored, key, chunksOf(sectionsOf(streams, range)), filler);
}

/**
 * What a range needs from one stream. `plain` counts from the start of the stream, and `stored` from that of the
 * content.
 */
type Section = { readonly stream: Streams[number]; readonly plain: Range; readonly stored: Range };

function sectionsOf(streams: Streams, range: Range): Section[] {
  const sections: Section[] = [];
  let [plainAt, storedAt] = [0, 0];
  for (const stream of streams) {
    const plain = { from: Math.max(0, range.from - plainAt), to: Math.min(stream.bytes, range.to - plainAt) };
    if (plain.from < plain.to) {
      const from = storedAt + Math.floor(plain.from / chunkBytes) * storedChunkBytes;
      const to = storedAt + encryptedBytes(Math.min(stream.bytes, Math.ceil(plain.to / chunkBytes) * chunkBytes));
      sections.push({ stream, plain, stored: { from, to } });
    }
    plainAt += stream.bytes;
    storedAt += encryptedBytes(stream.bytes);
  }
  return sections;
}

/** `from` and `to` select the wanted plaintext of the chunk. */
type Chunk = Range & { readonly number: number; readonly index: number; readonly storedBytes: number };

function* chunksOf(sections: readonly Section[]): Generator<Chunk, undefined> {
  for (const { stream, plain } of sections) {
    for (let index = Math.floor(plain.from / chunkBytes); index * chunkBytes < plain.to; index++) {
      const start = index * chunkBytes;
      const bytes = encryptedBytes(Math.min(chunkBytes, stream.bytes - start));
      yield {
        number: stream.number,
        index,
        storedBytes: bytes,
        from: Math.max(0, plain.from - start),
        to: plain.to - start,
      };
    }
  }
}

const nothing: Uint8Array = new Uint8Array();

/** Only one small buffer of plaintext is filled at a time, so it needs no memory reservation of its own. */
async function* decrypted(
  buffers: AsyncIterable<PooledBuffer>,
  key: Uint8Array,
  chunks: Iterator<Chunk, undefined>,
  filler: BufferFiller,
): AsyncGenerator<PooledBuffer> {
  let chunk = chunks.next().value;
  // The beginning of a chunk that continues in the next buffer.
  let begun = nothing;
  for await (const buffer of buffers) {
    try {
      for (let at = 0; chunk !== undefined && at < buffer.bytes.byteLength; ) {
        const piece = buffer.bytes.subarray(at, at + chunk.storedBytes - begun.byteLength);
        at += piece.byteLength;
        if (begun.byteLength + piece.byteLength < chunk.storedBytes) {
          begun = Buffer.concat([begun, piece]);
          break;
        }
        const stored = begun.byteLength === 0 ? piece : Buffer.concat([begun, piece]);
        const plain = decryptChunk({ key, number: chunk.number }, chunk.index, stored);
        if (stored !== piece) for (const joined of [begun, stored]) freeChunk(joined);
        begun = nothing;
        for (const full of filler.add(plain.subarray(chunk.from, chunk.to))) yield full;
        freeChunk(plain);
        chunk = chunks.next().value;
      }
    } finally {
      buffer.release();
    }
  }
  assert(chunk === undefined, 'the blocks of an object contain all its chunks');
  yield* filler.flush();
}
