/**
 * Reads the plaintext of an object. The blocks of an encrypted object hold one encrypted stream, or one for each part
 * of a multipart upload. Block references count stored bytes, so a range of the object is first translated into the
 * chunks that cover it.
 */

import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { Steps } from '../../../base/async/steps.ts';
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
type Streams = Iterable<Stream>;
type Stream = { readonly number: number; readonly bytes: number };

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

/** The streams are made on demand, because each waiting download would otherwise hold up to 10,000 of them. */
function streamsOf({ encryption, bytes, partBytes = [] }: VersionRecord): Streams {
  const numbers = encryption?.partNumbers;
  if (numbers === undefined) return [{ number: 0, bytes }];
  return { [Symbol.iterator]: () => numbers.values().map((number, at) => ({ number, bytes: partBytes[at] ?? 0 })) };
}

/** Returns the total size of the version's blocks. Ciphertext is a little longer than `bytes`. */
export function storedBytes(version: VersionRecord): number {
  if (version.encryption === undefined) return version.bytes;
  return Iterator.from(streamsOf(version)).reduce((sum, { bytes }) => sum + encryptedBytes(bytes), 0);
}

/** Returns the stored bytes that are needed to read the range. */
export function storedRange({ cipher }: Readable, range: Range): Range {
  if (cipher === undefined) return range;
  let whole: Range | undefined;
  for (const { stored } of sectionsOf(cipher.streams, range)) whole = { from: (whole ?? stored).from, to: stored.to };
  return whole ?? { from: 0, to: 0 };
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

const sliceBytes = 256 * 1024;

/**
 * Works like `readPlain`, for a caller that processes the bytes itself, so that no socket makes it wait. It divides the
 * caller's loop into steps. A slice is valid until the next one is requested.
 */
export async function* readInSteps(
  context: ObjectContext,
  readable: Readable,
  window: Window,
  { signal }: CallOptions,
): AsyncGenerator<Uint8Array> {
  const steps = new Steps(context.clock);
  for await (const buffer of readPlain(context, readable, window, { signal })) {
    using _ = { [Symbol.dispose]: () => buffer.release() };
    for (let at = 0; at < buffer.bytes.byteLength; at += sliceBytes) {
      if (steps.isPauseDue()) await steps.pause({ signal });
      throwIfAborted(signal);
      yield buffer.bytes.subarray(at, at + sliceBytes);
    }
  }
}

/** Yields a range of the plaintext. `stored` must yield exactly the bytes that `storedRange` names for it. */
export function decryptRange(
  { blockMemory }: Pick<ObjectContext, 'blockMemory'>,
  { key, streams }: NonNullable<Readable['cipher']>,
  range: Range,
  stored: AsyncIterable<PooledBuffer>,
): AsyncGenerator<PooledBuffer> {
  const filler = new BufferFiller(blockMemory, range.to - range.from);
  return decrypted(stored, key, chunksOf(sectionsOf(streams, range)), filler);
}

/**
 * What a range needs from one stream. `plain` counts from the start of the stream, and `stored` from that of the
 * content.
 */
type Section = { readonly stream: Stream; readonly plain: Range; readonly stored: Range };

function* sectionsOf(streams: Streams, range: Range): Generator<Section> {
  let [plainAt, storedAt] = [0, 0];
  for (const stream of streams) {
    if (plainAt >= range.to) return;
    const plain = { from: Math.max(0, range.from - plainAt), to: Math.min(stream.bytes, range.to - plainAt) };
    if (plain.from < plain.to) {
      const from = storedAt + Math.floor(plain.from / chunkBytes) * storedChunkBytes;
      const to = storedAt + encryptedBytes(Math.min(stream.bytes, Math.ceil(plain.to / chunkBytes) * chunkBytes));
      yield { stream, plain, stored: { from, to } };
    }
    plainAt += stream.bytes;
    storedAt += encryptedBytes(stream.bytes);
  }
}

/** `from` and `to` select the wanted plaintext of the chunk. */
type Chunk = Range & { readonly number: number; readonly index: number; readonly storedBytes: number };

function* chunksOf(sections: Iterable<Section>): Generator<Chunk, undefined> {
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
