/**
 * Reads the plaintext of an object. The blocks of an encrypted object hold one encrypted stream, or one for each part
 * of a multipart upload. Block references count stored bytes, so a range of the object is first translated into the
 * chunks that cover it.
 */

import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { chunkBytes, encryptedBytes, storedChunkBytes } from '../../../base/encryption/chunks.ts';
import type { Content, VersionRecord } from '../../catalog/records/version.ts';
import { type CipherSection, lengthOf, type Outcome, type Piece } from '../../replica/piece.ts';
import { readContent, type Window } from '../content/read-content.ts';
import type { ObjectContext } from '../context.ts';
import { type LendOptions, lendPieces } from '../send/lend-pieces.ts';
import { buffersOf } from '../send/read-pieces.ts';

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

/** Lends the pieces that hold a range of the plaintext. `readable.content` may change after `recover`. */
export function piecesOf(
  context: ObjectContext,
  readable: Readable,
  window: Window,
  options: LendOptions,
): AsyncIterable<Piece> {
  const { cipher } = readable;
  const isEncrypted = cipher !== undefined;
  const fetching = { signal: options.signal, sendsFiles: options.sendsFiles && !isEncrypted };
  const read = (part: Window) => readContent(context, readable.content, part, fetching);
  const stored = lendPieces(context, { ...window, ...storedRange(readable, window) }, read, {
    isEncrypted,
    ...options,
  });
  return isEncrypted ? withCipher(cipher, window, stored) : stored;
}

/**
 * Yields the plaintext for a caller that processes it itself, so that no socket makes it wait. It divides the caller's
 * loop into steps. A slice is valid until the next one is requested.
 */
export async function* readInSteps(
  context: ObjectContext,
  readable: Readable,
  window: Window,
  { signal }: CallOptions,
): AsyncGenerator<Uint8Array> {
  for await (const buffer of buffersOf(piecesOf(context, readable, window, { signal, isInternal: true }), context)) {
    using _ = { [Symbol.dispose]: () => buffer.release() };
    throwIfAborted(signal);
    yield buffer.bytes;
  }
}

/** Tells the reader how to decrypt. `stored` must have exactly the bytes that `storedRange` names, and none direct. */
export async function* withCipher(
  cipher: NonNullable<Readable['cipher']>,
  range: Range,
  stored: AsyncIterable<Piece>,
): AsyncGenerator<Piece> {
  // A message to another thread would include all the memory behind a view.
  const key = Uint8Array.from(cipher.key);
  const all = sectionsOf(cipher.streams, range);
  let next = all.next().value;
  let position = next?.stored.from ?? 0;
  for await (const piece of stored) {
    const start = position - (piece.from ?? 0);
    const sections: CipherSection[] = [];
    for (; next !== undefined && next.stored.from < start + lengthOf(piece); next = all.next().value)
      sections.push({ key, number: next.stream.number, bytes: next.stream.bytes, ...next.plain });
    const release = (outcome?: Outcome) => {
      position = start + (outcome?.end ?? 0);
      piece.release(outcome);
    };
    yield { ...piece, sections, release };
  }
  assert(next === undefined, 'the blocks of an object contain all its streams');
}

/**
 * What a range needs from one stream. `plain` counts from the start of the stream, and `stored` from that of the
 * content.
 */
type Section = { readonly stream: Stream; readonly plain: Range; readonly stored: Range };

function* sectionsOf(streams: Streams, range: Range): Generator<Section, undefined> {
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
