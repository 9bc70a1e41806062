/**
 * The body of a request. The headers announce the body's length, digests and trailers. These headers are checked before
 * the first byte is read, so that invalid requests fail early. `Payload` then decodes the body in any payload mode,
 * counts and hashes its bytes, and `seal` verifies them. Operations with an XML document use `readDocument`.
 */

import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Computation } from '../../base/async/computation.ts';
import { computeInSteps, Steps } from '../../base/async/steps.ts';
import { concatBytes, equalBytes, fromUtf8, hex, totalBytes } from '../../base/bytes.ts';
import { BodyHasher, startHash } from '../../base/hash/hash.ts';
import type { ByteSink, ByteSource } from '../../base/streams/byte-source.ts';
import { copiesOf } from '../../base/streams/byte-stages.ts';
import { type ChecksumKind, type ObjectChecksum, startChecksum } from '../../contracts/s3/checksum.ts';
import type { ChunkSeed } from '../../contracts/s3/sigv4/signing-key.ts';
import type { Body, BodySeal } from '../../store/object/store.ts';
import { s3Error } from './errors.ts';
import { checksumHeader, checksumKindOf, checksumNames, parseChecksum } from './fields/checksums.ts';
import { strictBase64 } from './fields/values.ts';
import type { HeaderFields } from './request.ts';
import { ChunkDecoder, ChunkSignatures, UnwrappedChunks } from './signature/aws-chunked.ts';
import type { PayloadMode } from './signature/parse-signature.ts';

export type PayloadOptions = {
  readonly source: ByteSource;
  readonly mode: PayloadMode;
  readonly seed: ChunkSeed | undefined;
  readonly expected: ExpectedBody;
  /** The maximum length of the decoded body. A longer body fails with the error code in `tooLarge`. */
  readonly maxBytes: number;
  readonly tooLarge?: 'EntityTooLarge' | 'MaxMessageLengthExceeded';
  /** Maximum size of a signed chunk. */
  readonly maxChunkBytes: number;
};

const emptySha256 = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

export class Payload implements Body, ByteSource, ByteSink {
  readonly declaredBytes: number | undefined;
  readonly md5: Uint8Array | undefined;
  readonly #options: PayloadOptions;
  #decoder: ChunkDecoder | undefined;
  #decoded: ByteSource | undefined;
  #sink: ByteSink | undefined;
  #sha256: BodyHasher | undefined;
  #bytes = 0;
  #ended = false;

  constructor(options: PayloadOptions) {
    const { expected, maxBytes } = options;
    if ((expected.decodedBytes ?? 0) > maxBytes) throw tooLarge(options);
    this.#options = options;
    this.declaredBytes = expected.decodedBytes;
    this.md5 = expected.md5;
  }

  get buffers(): this {
    return this;
  }

  /** The kind of checksum that the client sends, if any. */
  get checksumKind(): ChecksumKind | undefined {
    return this.#options.expected.checksum?.kind;
  }

  /** Whether the headers already prove that there is no body, so that nothing needs to be read or verified. */
  get isNone(): boolean {
    const { expected, mode } = this.#options;
    const isPlain = mode.kind === 'unsigned' || (mode.kind === 'hashed' && mode.sha256 === emptySha256);
    return isPlain && expected.decodedBytes === 0 && expected.md5 === undefined && expected.checksum === undefined;
  }

  async seal(digest?: Uint8Array): Promise<BodySeal> {
    assert(this.#ended, 'a body is sealed after its last buffer');
    const { expected, mode } = this.#options;
    if (expected.decodedBytes !== undefined && this.#bytes !== expected.decodedBytes) throw s3Error('IncompleteBody');
    if (mode.kind === 'hashed') this.#verifySha256(mode.sha256, digest);
    return { checksum: this.#verifyChecksum(digest, this.#decoder?.finish()) };
  }

  get waitsForServer(): boolean | undefined {
    return this.#decoded?.waitsForServer;
  }

  async receive(sink: ByteSink, options?: CallOptions): Promise<'full' | 'ended'> {
    this.#decoded ??= this.#open();
    this.#sink = sink;
    const result = await this.#decoded.receive(this, options);
    this.#ended = result === 'ended';
    return result;
  }

  get wantedBytes(): number {
    return this.#sink?.wantedBytes ?? 0;
  }

  write(bytes: Uint8Array): void {
    this.#bytes += bytes.byteLength;
    if (this.#bytes > this.#options.maxBytes) throw tooLarge(this.#options);
    this.#sha256?.update(bytes);
    this.#sink?.write(bytes);
  }

  close(): Promise<void> | void {
    return this.#decoded?.close?.();
  }

  #open(): ByteSource {
    const { source, mode } = this.#options;
    // The reader computes the client's checksum, so the same hash is not computed here again.
    if (mode.kind === 'hashed' && this.checksumKind !== 'sha256') this.#sha256 = new BodyHasher('sha256');
    this.#decoder = chunkDecoder(this.#options);
    return this.#decoder === undefined ? source : new UnwrappedChunks(source, this.#decoder);
  }

  #verifySha256(expected: string, ofReader: Uint8Array | undefined): void {
    const digest = this.checksumKind === 'sha256' ? ofReader && hex(ofReader) : this.#sha256?.finish();
    assert(digest !== undefined, 'a hashed body is hashed');
    if (digest !== expected) throw s3Error('XAmzContentSHA256Mismatch');
  }

  #verifyChecksum(
    computed: Uint8Array | undefined,
    trailers: ReadonlyMap<string, string> | undefined,
  ): ObjectChecksum | undefined {
    const { checksum } = this.#options.expected;
    if (checksum === undefined) return undefined;
    assert(computed !== undefined, 'the reader of a body computes its checksum');
    const { kind } = checksum;
    const name = checksumHeader(kind);
    const digest = checksum.digest ?? parseChecksum(kind, trailers?.get(name) ?? '');
    if (!equalBytes(computed, digest)) throw s3Error('BadDigest', `The ${name} does not match the body`);
    return { kind, type: 'whole', digest };
  }
}

function chunkDecoder(options: PayloadOptions): ChunkDecoder | undefined {
  const { mode, expected, maxChunkBytes } = options;
  if (isPlain(mode)) return undefined;
  const decodedBytes = expected.decodedBytes ?? 0;
  return new ChunkDecoder({
    signatures: chunkSignatures(options),
    trailers: expected.trailers,
    decodedBytes,
    maxChunkBytes,
  });
}

function chunkSignatures(options: PayloadOptions): ChunkSignatures | undefined {
  if (options.mode.kind === 'unsigned-chunks-trailer') return undefined;
  assert(options.seed !== undefined, 'signed chunks continue a signature');
  return new ChunkSignatures(options.seed);
}

function tooLarge({ maxBytes, tooLarge: code = 'EntityTooLarge' }: PayloadOptions) {
  return s3Error(code, `The body is larger than ${maxBytes} bytes`);
}

/** The checksum to verify. If `digest` is undefined, the expected value arrives in the trailer. */
type ExpectedBodyChecksum = { readonly kind: ChecksumKind; readonly digest: Uint8Array | undefined };

type ExpectedBody = {
  /** The length of the decoded body. It is undefined if the request uses `Transfer-Encoding: chunked`. */
  readonly decodedBytes: number | undefined;
  readonly md5: Uint8Array | undefined;
  readonly checksum: ExpectedBodyChecksum | undefined;
  /** The lower-case names of the trailers that the request announced. */
  readonly trailers: readonly string[];
};

const bodyHeaders = ['content-length', 'transfer-encoding', 'content-md5', 'x-amz-trailer'];
const noBody: ExpectedBody = { decodedBytes: 0, md5: undefined, checksum: undefined, trailers: [] };

/**
 * Reads what the headers announce about the body. If `headersDescribeBody` is false, checksum headers describe
 * something other than this body and are ignored.
 */
export function readExpectedBody(headers: HeaderFields, mode: PayloadMode, headersDescribeBody = true): ExpectedBody {
  if (!headersDescribeBody && isPlain(mode) && !headers.hasAny(bodyHeaders)) return noBody;
  const trailers = announcedTrailers(headers, mode);
  return {
    decodedBytes: decodedBytes(headers, mode),
    md5: contentMd5(headers),
    checksum: headersDescribeBody ? expectedChecksum(headers, trailers) : trailerChecksum(trailers),
    trailers,
  };
}

/** Whether the body is sent unchanged, rather than in the aws-chunked encoding. */
export function isPlain({ kind }: PayloadMode): boolean {
  return kind === 'hashed' || kind === 'unsigned';
}

function decodedBytes(headers: HeaderFields, mode: PayloadMode): number | undefined {
  if (!isPlain(mode)) return parseLength(headers.get('x-amz-decoded-content-length'), 'x-amz-decoded-content-length');
  if (headers.has('transfer-encoding')) return undefined;
  return parseLength(headers.get('content-length') ?? '0', 'Content-Length');
}

function parseLength(text: string | undefined, name: string): number {
  if (text === undefined) throw s3Error('MissingContentLength', `Missing required header for this request: ${name}`);
  if (!/^\d{1,15}$/.test(text)) throw s3Error('InvalidArgument', `${name} must be a number of bytes`);
  return Number(text);
}

function contentMd5(headers: HeaderFields): Uint8Array | undefined {
  const value = headers.get('content-md5');
  if (value === undefined) return undefined;
  const md5 = strictBase64(value, 16);
  if (md5 === undefined) throw s3Error('InvalidDigest');
  return md5;
}

function announcedTrailers(headers: HeaderFields, mode: PayloadMode): readonly string[] {
  const expected = mode.kind === 'signed-chunks-trailer' || mode.kind === 'unsigned-chunks-trailer';
  if (!expected && headers.has('x-amz-trailer')) {
    throw s3Error(
      'InvalidRequest',
      'x-amz-trailer requires an x-amz-content-sha256 that starts with STREAMING- and ends with -TRAILER',
    );
  }
  if (!expected) return [];
  const name = headers.required('x-amz-trailer').trim().toLowerCase();
  if (checksumKindOf(name) === undefined) throw s3Error('NotImplemented', `The trailer ${name} is not supported`);
  return [name];
}

function trailerChecksum([name = '']: readonly string[]): ExpectedBodyChecksum | undefined {
  const kind = checksumKindOf(name);
  return kind === undefined ? undefined : { kind, digest: undefined };
}

function expectedChecksum(headers: HeaderFields, trailers: readonly string[]): ExpectedBodyChecksum | undefined {
  const inHead = checksumNames(headers);
  const all = [...inHead, ...trailers];
  if (all.length > 1) throw s3Error('InvalidRequest', `Only one checksum may be sent, not ${all.join(' and ')}`);
  const kind = checksumKindOf(all[0] ?? '');
  checkNamedAlgorithm(headers.get('x-amz-sdk-checksum-algorithm'), kind);
  if (kind === undefined) return undefined;
  const [name] = inHead;
  return { kind, digest: name === undefined ? undefined : parseChecksum(kind, headers.required(name)) };
}

function checkNamedAlgorithm(named: string | undefined, kind: ChecksumKind | undefined): void {
  if (named === undefined || named.toLowerCase() === kind) return;
  throw s3Error(
    'InvalidRequest',
    `x-amz-sdk-checksum-algorithm names ${named}, but no such checksum or trailer was sent`,
  );
}

/** Reads a small body into memory and verifies it. `onPiece` sees each piece as it arrives, and may delay the next. */
export async function readDocument(
  payload: Payload,
  onPiece?: (piece: Uint8Array) => Promise<void> | undefined,
): Promise<readonly Uint8Array[]> {
  const pieces: Uint8Array[] = [];
  const checksum = payload.checksumKind && (await startChecksum(payload.checksumKind));
  const steps = new Steps();
  for await (const { bytes } of copiesOf(payload)) {
    pieces.push(bytes);
    checksum?.update(bytes);
    const waiting = onPiece?.(bytes);
    if (waiting !== undefined) await waiting;
    // Reading the next buffer hashes it.
    if (steps.isPauseDue()) await steps.pause();
  }
  await payload.seal(checksum?.digest());
  if (payload.md5 !== undefined && !equalBytes(await computeInSteps(computingMd5(pieces)), payload.md5))
    throw s3Error('BadDigest', 'The Content-MD5 does not match the body');
  return pieces;
}

/** Reads a small body as UTF-8 text and verifies it. */
export async function readText(payload: Payload, checkSize?: (bytes: number) => void): Promise<string> {
  const pieces = await readDocument(payload);
  // Decoding megabytes would hold the thread, so a document with a lower limit is refused first.
  checkSize?.(totalBytes(pieces));
  const text = fromUtf8(concatBytes(...pieces));
  if (text === undefined) throw s3Error('InvalidRequest', 'The document is not valid UTF-8');
  return text;
}

/**
 * Rejects a request that has a body although its operation takes none. Ignoring the body would mislead the client,
 * which expects it to have an effect.
 */
export async function expectEmpty(payload: Payload): Promise<void> {
  if (payload.isNone) return;
  const pieces = await readDocument(payload);
  if (totalBytes(pieces) > 0) throw s3Error('InvalidRequest', 'This operation takes no body');
}

const md5SliceBytes = 64 * 1024;

export function* computingMd5(pieces: readonly Uint8Array[]): Computation<Uint8Array> {
  const hash = startHash('md5');
  for (const piece of pieces) {
    for (let at = 0; at < piece.byteLength; at += md5SliceBytes) {
      hash.update(piece.subarray(at, at + md5SliceBytes));
      yield;
    }
  }
  return hash.digest();
}
