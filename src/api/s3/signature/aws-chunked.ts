/** Decodes aws-chunked bodies and verifies the signatures of their chunks and trailers. */

import type { Hash } from 'node:crypto';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { sha256, startHash } from '../../../base/hash/hash.ts';
import { isHeaderName, isHeaderValue } from '../../../base/net/header-syntax.ts';
import { ByteQueue, partOf } from '../../../base/streams/byte-queue.ts';
import type { ByteSink, ByteSource } from '../../../base/streams/byte-source.ts';
import { ChunkChain, type ChunkSeed } from '../../../contracts/s3/sigv4/signing-key.ts';
import { s3Error } from '../errors.ts';
import { sameSignature } from './authenticate.ts';

/** The most that is decoded in one go, and so the most that can be left over when the sink is full. */
const sliceBytes = 64 * 1024;

/** The data of an aws-chunked body. Like any body, it must not be trusted before it has ended without an error. */
export class UnwrappedChunks implements ByteSource, ByteSink {
  readonly #source: ByteSource;
  readonly #decoder: ChunkDecoder;
  #sink: ByteSink = { wantedBytes: 0, write: () => undefined };
  #hasEnded = false;

  constructor(source: ByteSource, decoder: ChunkDecoder) {
    this.#source = source;
    this.#decoder = decoder;
  }

  get waitsForServer(): boolean | undefined {
    return this.#source.waitsForServer;
  }

  async receive(sink: ByteSink, options?: CallOptions): Promise<'full' | 'ended'> {
    const { leftover } = this.#decoder;
    this.#sink = sink;
    for (;;) {
      leftover.writeTo(sink);
      if (this.#hasEnded && leftover.bytes === 0) return 'ended';
      if (sink.wantedBytes === 0) return 'full';
      this.#hasEnded = (await this.#source.receive(this, options)) === 'ended';
    }
  }

  get wantedBytes(): number {
    return this.#sink.wantedBytes > 0 ? sliceBytes : 0;
  }

  write(bytes: Uint8Array): void {
    this.#decoder.push(bytes, this.#sink);
  }

  close(): Promise<void> | void {
    return this.#source.close?.();
  }
}

export type ChunkDecoderOptions = {
  /** Verifies the chunk signatures. It is undefined if the chunks are unsigned. */
  readonly signatures: ChunkSignatures | undefined;
  /** The lower-case names of the trailers that x-amz-trailer announced. */
  readonly trailers: readonly string[];
  /** The value of the header x-amz-decoded-content-length. */
  readonly decodedBytes: number;
  /** Maximum size of a signed chunk. */
  readonly maxChunkBytes: number;
};

type State = 'head' | 'data' | 'data-end' | 'trailers' | 'done';
type ChunkHead = { readonly bytes: number; readonly signature: string };

const maxLineBytes = 1024;
const lineFeed = 10;

/**
 * A state machine that writes the data of the chunks to a sink. It passes a signed chunk on as it arrives, and throws
 * at its end if the signature is wrong. Keeping it instead would let every connection hold megabytes.
 *
 *   head -> data -> data-end -> head ... -> (size 0) trailers -> done
 */
export class ChunkDecoder {
  /** The data that the sink has not wanted yet. */
  readonly leftover = new ByteQueue();
  readonly #options: ChunkDecoderOptions;
  readonly #trailers: TrailerSection;
  #state: State = 'head';
  #line = '';
  #leftInChunk = 0;
  #leftInBody: number;
  #signature = '';
  #hash: Hash | undefined;

  constructor(options: ChunkDecoderOptions) {
    this.#options = options;
    this.#leftInBody = options.decodedBytes;
    this.#trailers = new TrailerSection(options.trailers, options.signatures);
  }

  /** Processes all of `bytes`, which are used only during the call. It must not be called again after an error. */
  push(bytes: Uint8Array, sink: ByteSink): void {
    for (let at = 0; at < bytes.byteLength;) {
      if (this.#state === 'data') {
        const piece = partOf(bytes, at, this.#leftInChunk);
        at += piece.byteLength;
        this.#takeData(piece, sink);
      } else if (this.#endsLine(bytes[at++] as number)) this.#takeLine();
    }
    this.leftover.writeTo(sink);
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
    return byte === lineFeed && this.#line.endsWith('\r\n');
  }

  #takeLine(): void {
    const line = this.#line.slice(0, -2);
    this.#line = '';
    if (this.#state === 'head') this.#startChunk(parseChunkHead(line, this.#options.signatures !== undefined));
    else if (this.#state === 'trailers') this.#takeTrailer(line);
    else if (line === '') this.#state = 'head';
    else throw malformed('a chunk is longer than its size');
  }

  #startChunk(head: ChunkHead): void {
    if (head.bytes > this.#leftInBody) throw malformed('it is longer than x-amz-decoded-content-length');
    this.#leftInBody -= head.bytes;
    this.#leftInChunk = head.bytes;
    this.#signature = head.signature;
    if (this.#options.signatures !== undefined && head.bytes > this.#options.maxChunkBytes) {
      throw s3Error(
        'EntityTooLarge',
        `Signed chunks may have at most ${this.#options.maxChunkBytes} bytes; send smaller ones`,
      );
    }
    if (head.bytes === 0) this.#lastChunk();
    else this.#state = 'data';
  }

  #lastChunk(): void {
    if (this.#leftInBody > 0) throw s3Error('IncompleteBody', 'The body is shorter than x-amz-decoded-content-length');
    this.#options.signatures?.chunk(startHash('sha256').digest(), this.#signature);
    this.#state = 'trailers';
  }

  #takeData(piece: Uint8Array, sink: ByteSink): void {
    const { signatures } = this.#options;
    this.#leftInChunk -= piece.byteLength;
    if (signatures !== undefined) this.#verify(piece, signatures);
    if (this.leftover.bytes === 0 && piece.byteLength <= sink.wantedBytes) sink.write(piece);
    else this.leftover.append(piece);
    if (this.#leftInChunk === 0) this.#state = 'data-end';
  }

  #verify(piece: Uint8Array, signatures: ChunkSignatures): void {
    this.#hash ??= startHash('sha256');
    this.#hash.update(piece);
    if (this.#leftInChunk > 0) return;
    signatures.chunk(this.#hash.digest(), this.#signature);
    this.#hash = undefined;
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
    const [, name = '', sent = ''] = /^([^:]*):(.*)/s.exec(line) ?? [];
    if (!isHeaderName(name) || !isHeaderValue(sent) || this.#signature !== undefined) throw refused('it is malformed');
    const [lower, value] = [name.toLowerCase(), sent.trim()];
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
