/**
 * How a body is sent. Data in memory is signed with its SHA-256. A stream is sent unsigned over TLS, otherwise with the
 * SHA-256 that its caller knows, or else in signed chunks. Every endpoint supports these methods, whereas not every
 * endpoint supports trailers.
 */
import type { Hash } from 'node:crypto';
import { hex, totalBytes, utf8 } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { sha256, startHash } from '../../../base/hash/hash.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import { ChunkChain, type ChunkSeed, signedChunksPayload } from '../../../contracts/s3/sigv4/signing-key.ts';
import type { S3Body, S3StreamBody } from '../client.ts';

export type Payload = {
  /** The value of x-amz-content-sha256. */
  readonly hash: string;
  readonly headers: readonly HeaderPair[];
  /** The length of the encoded body, including any chunk signatures. */
  readonly bytes: number;
  /** Returns the encoded body. `seed` comes from signing the headers, and is undefined for an unsigned request. */
  readonly open: (seed: ChunkSeed | undefined) => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
};

/** The size of a signed chunk. AWS requires at least 8 KiB, and the receiver must buffer a whole chunk to verify it. */
const chunkBytes = 256 * 1024;
const unsigned = 'UNSIGNED-PAYLOAD';

/** Over TLS, a larger body that has a signed Content-MD5 is not hashed a second time. */
const maxTwiceHashedBytes = 2 ** 20;

type Content = {
  readonly body?: S3Body;
  readonly headers?: readonly HeaderPair[];
  readonly sha256?: Uint8Array | undefined;
};

/** Set `isProtected` if the body needs no signature, because the request uses TLS or is anonymous. */
export function payloadOf({ body = [], headers = [], sha256: known }: Content, isProtected: boolean): Payload {
  if (isStream(body)) {
    if (isProtected) return plainStream(body);
    return known === undefined ? signedStream(body) : { ...plainStream(body), hash: hex(known) };
  }
  const pieces = body instanceof Uint8Array ? [body] : body;
  const bytes = totalBytes(pieces);
  const isCovered = isProtected && bytes > maxTwiceHashedBytes && headers.some(([name]) => name === 'content-md5');
  return { hash: isCovered ? unsigned : hex(sha256(...pieces)), headers: [], bytes, open: () => pieces };
}

/** Collects what a stream throws, because an error does not tell whether it comes from the source or the endpoint. */
export function notingErrors(body: S3Body, errors: Set<unknown>): S3Body {
  if (!isStream(body)) return body;
  const open = async function* () {
    try {
      yield* body.open();
    } catch (error) {
      errors.add(error);
      throw error;
    }
  };
  return { bytes: body.bytes, open };
}

export function isStream(body: S3Body): body is S3StreamBody {
  return 'open' in body;
}

function plainStream(body: S3StreamBody): Payload {
  return { hash: unsigned, headers: [], bytes: body.bytes, open: () => checkLength(body) };
}

function signedStream(body: S3StreamBody): Payload {
  const fullChunks = Math.floor(body.bytes / chunkBytes);
  const rest = body.bytes % chunkBytes;
  const framed = fullChunks * framedBytes(chunkBytes) + (rest > 0 ? framedBytes(rest) : 0) + framedBytes(0);
  return {
    hash: signedChunksPayload,
    headers: [
      ['content-encoding', 'aws-chunked'],
      ['x-amz-decoded-content-length', String(body.bytes)],
    ],
    bytes: framed,
    open: (seed) => {
      if (seed === undefined) throw new CopysetError('bug', 'signed chunks need a signed request');
      return signedChunks(checkLength(body), new ChunkChain(seed));
    },
  };
}

function framedBytes(bytes: number): number {
  return chunkHead(bytes, '0'.repeat(64)).byteLength + bytes + chunkEnd.byteLength;
}

function chunkHead(bytes: number, signature: string): Uint8Array {
  return utf8(`${bytes.toString(16)};chunk-signature=${signature}\r\n`);
}

const chunkEnd = utf8('\r\n');

/** Encodes the stream as signed chunks. Only the last data chunk can be short, and an empty chunk ends the body. */
async function* signedChunks(pieces: AsyncIterable<Uint8Array>, chain: ChunkChain): AsyncGenerator<Uint8Array> {
  let chunk = newChunk();
  for await (const piece of pieces) {
    for (let at = 0; at < piece.byteLength;) {
      const part = piece.subarray(at, at + chunkBytes - chunk.bytes);
      at += part.byteLength;
      chunk.hash.update(part);
      chunk.pieces.push(part);
      chunk.bytes += part.byteLength;
      if (chunk.bytes < chunkBytes) continue;
      yield* framed(chunk, chain);
      chunk = newChunk();
    }
  }
  if (chunk.bytes > 0) yield* framed(chunk, chain);
  yield* framed(newChunk(), chain);
}

type Chunk = { readonly hash: Hash; readonly pieces: Uint8Array[]; bytes: number };

function newChunk(): Chunk {
  return { hash: startHash('sha256'), pieces: [], bytes: 0 };
}

function* framed({ hash, pieces, bytes }: Chunk, chain: ChunkChain): Generator<Uint8Array> {
  yield chunkHead(bytes, hex(chain.sign(hash.digest())));
  yield* pieces;
  yield chunkEnd;
}

/** Throws unless the stream has exactly the announced length. */
async function* checkLength({ bytes, open }: S3StreamBody): AsyncGenerator<Uint8Array> {
  let given = 0;
  for await (const piece of open()) {
    given += piece.byteLength;
    if (given > bytes) throw wrongLengthError(`more than the announced ${bytes} bytes`);
    yield piece;
  }
  if (given < bytes) throw wrongLengthError(`${given} of the announced ${bytes} bytes`);
}

function wrongLengthError(what: string): CopysetError {
  return new CopysetError('request.invalid', `the request body has ${what}`);
}
