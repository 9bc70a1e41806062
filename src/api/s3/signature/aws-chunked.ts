/** Decodes aws-chunked bodies and verifies the signatures of their chunks and trailers. */
import type { Hash } from 'node:crypto';
import { assert } from '../../../base/assert.ts';
import { hex } from '../../../base/bytes.ts';
import { sha256, startHash } from '../../../base/hash.ts';
import { ChunkChain, type ChunkSeed } from '../../../clients/s3/sigv4/signing-key.ts';
import type { PooledBuffer } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import type { Hold } from '../transfer-memory.ts';
import { sameSignature } from './authenticate.ts';

/**
 * Yields the verified data of an aws-chunked body. `holdChunk` provides the memory for a chunk until it is verified.
 */
export async function* unwrapChunks(
  source: AsyncIterable<PooledBuffer>,
  decoder: ChunkDecoder,
  holdChunk: ((bytes: number) => Hold) | undefined,
): AsyncGenerator<PooledBuffer> {
  let hold: Hold | undefined;
  using open = new SharedBuffers();
  try {
    for await (const buffer of source) {
      open.push(buffer);
      for (const event of decoder.push(buffer.bytes)) {
        if (event.kind === 'hold') hold = holdChunk?.(event.bytes);
        else {
          hold?.release();
          for (const piece of event.pieces) yield open.piece(piece);
          open.releasePassed();
        }
      }
      if (decoder.heldBytes === 0) open.releaseAll();
      else await hold?.cover(decoder.heldBytes);
    }
  } finally {
    hold?.release();
  }
}

type ChunkEvent =
  /** `bytes` bytes of memory are needed until the chunk is verified. */
  { readonly kind: 'hold'; readonly bytes: number } | { readonly kind: 'data'; readonly pieces: readonly Uint8Array[] };

export type ChunkDecoderOptions = {
  /** Verifies the chunk signatures. It is undefined if the chunks are unsigned. */
  readonly signatures: ChunkSignatures | undefined;
  /** The lower-case names of the trailers that x-amz-trailer announced. */
  readonly trailers: readonly string[];
  /** The value of the header x-amz-decoded-content-length. */
  readonly decodedBytes: number;
  /** Maximum size of a signed chunk. */
  readonly maxHeldBytes: number;
};

type State = 'head' | 'data' | 'data-end' | 'trailers' | 'done';
type ChunkHead = { readonly bytes: number; readonly signature: string };

const maxLineBytes = 1024;

/**
 * A state machine: bytes go in, events come out. The data of a signed chunk is returned only after its signature is
 * verified. Until then the data stays in memory, so the size of a chunk is limited and a `hold` event reports it in
 * advance.
 *
 *   head -> data -> data-end -> head ... -> (size 0) trailers -> done
 */
export class ChunkDecoder {
  readonly #options: ChunkDecoderOptions;
  readonly #trailers: TrailerSection;
  #state: State = 'head';
  #line = '';
  #leftInChunk = 0;
  #leftInBody: number;
  #signature = '';
  #hash: Hash = startHash('sha256');
  #held: Uint8Array[] = [];
  #heldBytes = 0;

  constructor(options: ChunkDecoderOptions) {
    this.#options = options;
    this.#leftInBody = options.decodedBytes;
    this.#trailers = new TrailerSection(options.trailers, options.signatures);
  }

  /**
   * Processes all of `bytes`; the caller must consume every event. The pieces in a data event are views of the input of
   * this call or of earlier calls.
   */
  *push(bytes: Uint8Array): Generator<ChunkEvent> {
    let at = 0;
    while (at < bytes.byteLength) {
      if (this.#state === 'data') {
        const piece = bytes.subarray(at, at + this.#leftInChunk);
        at += piece.byteLength;
        yield* this.#data(piece);
      } else {
        const byte = bytes[at++] as number;
        if (this.#endsLine(byte)) yield* this.#takeLine();
      }
    }
  }

  /** The size of the views of earlier input that the decoder holds. If it is 0, the caller can release its buffers. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Returns the trailers; throws if the body is incomplete. */
  finish(): ReadonlyMap<string, string> {
    if (this.#state !== 'done') throw s3Error('IncompleteBody', 'The body ended in the middle of its chunks');
    return this.#trailers.values;
  }

  #endsLine(byte: number): boolean {
    if (this.#state === 'done') throw malformed('there is data after its end');
    this.#line += String.fromCharCode(byte);
    if (this.#line.length > maxLineBytes) throw malformed('a line is too long');
    return this.#line.endsWith('\r\n');
  }

  *#takeLine(): Generator<ChunkEvent> {
    const line = this.#line.slice(0, -2);
    this.#line = '';
    if (this.#state === 'head')
      return yield* this.#startChunk(parseChunkHead(line, this.#options.signatures !== undefined));
    if (this.#state === 'trailers') return this.#takeTrailer(line);
    if (line !== '') throw malformed('a chunk is longer than its size');
    this.#state = 'head';
  }

  *#startChunk(head: ChunkHead): Generator<ChunkEvent> {
    if (head.bytes > this.#leftInBody) throw malformed('it is longer than x-amz-decoded-content-length');
    this.#leftInBody -= head.bytes;
    this.#leftInChunk = head.bytes;
    this.#signature = head.signature;
    if (head.bytes === 0) return this.#lastChunk();
    this.#state = 'data';
    if (this.#options.signatures === undefined) return;
    if (head.bytes > this.#options.maxHeldBytes) {
      throw s3Error(
        'EntityTooLarge',
        `Signed chunks may have at most ${this.#options.maxHeldBytes} bytes; send smaller ones`,
      );
    }
    yield { kind: 'hold', bytes: head.bytes };
  }

  #lastChunk(): void {
    if (this.#leftInBody > 0) throw s3Error('IncompleteBody', 'The body is shorter than x-amz-decoded-content-length');
    this.#options.signatures?.chunk(startHash('sha256').digest(), this.#signature);
    this.#state = 'trailers';
  }

  *#data(piece: Uint8Array): Generator<ChunkEvent> {
    this.#leftInChunk -= piece.byteLength;
    if (this.#leftInChunk === 0) this.#state = 'data-end';
    if (this.#options.signatures === undefined) return yield { kind: 'data', pieces: [piece] };
    this.#hash.update(piece);
    this.#held.push(piece);
    this.#heldBytes += piece.byteLength;
    if (this.#leftInChunk === 0) yield this.#release(this.#options.signatures);
  }

  #release(signatures: ChunkSignatures): ChunkEvent {
    signatures.chunk(this.#hash.digest(), this.#signature);
    const pieces = this.#held;
    this.#held = [];
    this.#heldBytes = 0;
    this.#hash = startHash('sha256');
    return { kind: 'data', pieces };
  }

  #takeTrailer(line: string): void {
    if (line === '') {
      this.#trailers.verify();
      this.#state = 'done';
      // minio-go ends a trailer with `\n\r\n`, so the extra line feed is removed.
    } else this.#trailers.take(line.replace(/\n$/, ''));
  }
}

function parseChunkHead(line: string, signed: boolean): ChunkHead {
  const pattern = signed ? /^([0-9a-fA-F]{1,12});chunk-signature=([0-9a-f]{64})$/ : /^([0-9a-fA-F]{1,12})$/;
  const match = pattern.exec(line);
  if (match === null) throw malformed(`a chunk must start with its size${signed ? ' and signature' : ''}`);
  return { bytes: Number.parseInt(match[1] as string, 16), signature: match[2] ?? '' };
}

function malformed(why: string) {
  return s3Error('InvalidRequest', `The aws-chunked body is malformed: ${why}`);
}

const signatureName = 'x-amz-trailer-signature';

/**
 * Collects the trailers. They must be exactly those announced in x-amz-trailer, and they must be signed if the chunks
 * are signed.
 */
class TrailerSection {
  readonly #announced: readonly string[];
  readonly #signatures: ChunkSignatures | undefined;
  readonly #values = new Map<string, string>();
  #signature: string | undefined;

  constructor(announced: readonly string[], signatures: ChunkSignatures | undefined) {
    this.#announced = announced;
    this.#signatures = signatures;
  }

  take(line: string): void {
    const match = /^([!#$%&'*+\-.^_`|~0-9A-Za-z]+):[ \t]*(.*?)[ \t]*$/.exec(line);
    if (match === null || this.#signature !== undefined) throw refused('it is malformed');
    const [, name, value] = match as unknown as [string, string, string];
    const lower = name.toLowerCase();
    if (lower === signatureName && this.#expectsSignature) this.#signature = value;
    else if (!this.#announced.includes(lower)) throw refused(`x-amz-trailer did not announce ${lower}`);
    else if (this.#values.has(lower)) throw refused(`${lower} came twice`);
    else this.#values.set(lower, value);
  }

  get values(): ReadonlyMap<string, string> {
    return this.#values;
  }

  /** Throws if a trailer is missing or the signature is wrong. */
  verify(): void {
    const missing = this.#announced.find((name) => !this.#values.has(name));
    if (missing !== undefined) throw refused(`${missing} was announced and did not come`);
    if (this.#expectsSignature) this.#verifySignature();
  }

  get #expectsSignature(): boolean {
    return this.#signatures !== undefined && this.#announced.length > 0;
  }

  #verifySignature(): void {
    const text = [...this.#values].map(([name, value]) => `${name}:${value}\n`).join('');
    this.#signatures?.trailer(sha256(Buffer.from(text, 'latin1')), this.#signature ?? '');
  }
}

function refused(why: string) {
  return s3Error('InvalidRequest', `The trailer is not valid: ${why}`);
}

/** Verifies the signatures of chunks and trailers. Each signature also covers the previous signature. */
export class ChunkSignatures {
  readonly #chain: ChunkChain;

  constructor(seed: ChunkSeed) {
    this.#chain = new ChunkChain(seed);
  }

  /**
   * Throws if the signature of the next chunk is wrong, after which this method must not be called again. `digest` is
   * the SHA-256 of the chunk's data.
   */
  chunk(digest: Uint8Array, signature: string): void {
    accept(this.#chain.sign(digest), signature);
  }

  /** Throws if the signature of the trailers is wrong. `digest` is the SHA-256 of `name:value\n` for each trailer. */
  trailer(digest: Uint8Array, signature: string): void {
    accept(this.#chain.signTrailers(digest), signature);
  }
}

function accept(expected: Uint8Array, signature: string): void {
  if (!sameSignature(hex(expected), signature)) {
    throw s3Error('SignatureDoesNotMatch', 'The signature of a chunk or trailer does not match');
  }
}

type CountedBuffer = { readonly buffer: PooledBuffer; holders: number };

/**
 * Counts the references to buffers from the socket. The parts of a decoded body are views of these buffers. A buffer is
 * released when all its views are released and no further view can be created.
 */
class SharedBuffers {
  /** The open buffers, oldest first. A buffer is open while more views of it may be created. */
  readonly #open: CountedBuffer[] = [];
  /** How many open buffers come before the one of the latest view. */
  #passed = 0;

  push(buffer: PooledBuffer): void {
    this.#open.push({ buffer, holders: 1 });
  }

  /** Returns a view that is released separately. `bytes` must be in an open buffer, behind all earlier views. */
  piece(bytes: Uint8Array): PooledBuffer {
    let counted = this.#open[this.#passed];
    while (counted !== undefined && !isWithin(bytes, counted.buffer.bytes)) counted = this.#open[++this.#passed];
    assert(counted !== undefined, 'a part is a view of an open buffer');
    counted.holders += 1;
    return { bytes, release: () => drop(counted) };
  }

  /** Closes the buffers before the one of the latest view, which may also hold the beginning of the next chunk. */
  releasePassed(): void {
    for (const counted of this.#open.splice(0, this.#passed)) drop(counted);
    this.#passed = 0;
  }

  /** Closes all open buffers. Call this when no more views of them will be created. */
  releaseAll(): void {
    this.#passed = this.#open.length;
    this.releasePassed();
  }

  [Symbol.dispose](): void {
    this.releaseAll();
  }
}

function drop(counted: CountedBuffer): void {
  counted.holders -= 1;
  if (counted.holders === 0) counted.buffer.release();
}

function isWithin(piece: Uint8Array, whole: Uint8Array): boolean {
  const from = piece.byteOffset - whole.byteOffset;
  return piece.buffer === whole.buffer && from >= 0 && from + piece.byteLength <= whole.byteLength;
}
