/**
 * The frames of the node protocol; see docs/formats/node-protocol.md. Integers are little-endian.
 *
 *     kind          1 byte
 *     field bytes   1 byte
 *     call id       6 bytes
 *     body bytes    4 bytes
 *     fields
 *     body
 */

import { asBuffer, copyInto, emptyBytes, totalBytes } from '../../base/bytes.ts';
import { CopysetError, fromWire, toWire, type WireError } from '../../base/errors.ts';
import { ByteReader, ByteWriter } from '../../base/streams/byte-stream.ts';
import { KiB } from '../../base/units.ts';
import { decodeJson, encodeJson, maxMessageBytes } from './rpc.ts';

/** No kind may be 22, because that is the first byte of a TLS handshake. */
export const frameKinds = {
  hello: 1,
  welcome: 2,
  attach: 3,
  heartbeat: 4,
  call: 5,
  invite: 6,
  request: 7,
  response: 8,
  error: 9,
  cancel: 10,
  closing: 11,
  open: 12,
  ticket: 13,
  detach: 14,
} as const;

/** A block of 64 KiB with its header and checksums. A larger request is sent only when the callee invites it. */
export const maxInlineBytes = 65 * KiB;
/** Messages up to this size are limited by their number. They do not count against any budget. */
export const maxUncountedBytes = KiB;
/** The limit for the JSON in a handshake or error frame. */
const maxControlBytes = 64 * KiB;

export const fixedBytes = 12;
const maxFieldBytes = 255;
const maxNameBytes = maxFieldBytes - 16;
const maxErrorMessageLength = 4000;

export type FrameHead = {
  readonly kind: number;
  readonly id: number;
  /** Valid only while the receiver of the head runs. */
  readonly fields: Uint8Array;
  readonly bodyBytes: number;
};

/** The memory for the body of a frame. After `done` or `abandon`, its owner may give it back. */
export type BodySink = {
  readonly into: Uint8Array;
  /** Asks a block connection for the checksums of the whole chunks from this offset on. */
  readonly chunksFrom?: number | undefined;
  /** Asks it for the name of the block that begins at that offset. */
  readonly computesName?: boolean | undefined;
  readonly onProgress?: (filledBytes: number) => void;
  readonly done: () => void;
  /** Called instead of `done` if the connection closes before the body is complete. */
  readonly abandon?: () => void;
};

/**
 * Returns undefined to skip the body, or `later` to answer with `continueWith`. Throws if the frame violates the
 * protocol, which closes the connection.
 */
export type FrameReceiver = (head: FrameHead) => BodySink | undefined | 'later';

export type Frame = {
  readonly kind: number;
  readonly id?: number;
  readonly fields?: Uint8Array;
  readonly body?: readonly Uint8Array[];
};

/** Returns the pieces of the frame, without copying its body. */
export function encodeFrame({ kind, id = 0, fields = emptyBytes, body = [] }: Frame): Uint8Array[] {
  const head = Buffer.allocUnsafe(fixedBytes + fields.byteLength);
  head[0] = kind;
  head[1] = fields.byteLength;
  head.writeUIntLE(id, 2, 6);
  head.writeUInt32LE(totalBytes(body), 8);
  head.set(fields, fixedBytes);
  return [head, ...body];
}

/** Splits a stream of bytes into frames. The receiver decides where each body goes. */
export class FrameReader {
  readonly #receive: FrameReceiver;
  readonly #head = Buffer.alloc(fixedBytes + maxFieldBytes);
  #headBytes = 0;
  #sink: BodySink | undefined;
  /** The bytes of the current body that have not arrived yet. */
  #missingBytes = 0;
  /** The bytes that have arrived since the receiver said `later`. */
  #early: Uint8Array[] | undefined;

  constructor(receive: FrameReceiver) {
    this.#receive = receive;
  }

  /** While this is true, all bytes pile up, so the socket must stop reading. */
  get isWaiting(): boolean {
    return this.#early !== undefined;
  }

  continueWith(sink: BodySink | undefined): void {
    const early = this.#early;
    this.#early = undefined;
    this.#sink = sink;
    this.#advance(0);
    if (early !== undefined) for (const chunk of early) this.push(chunk);
  }

  abandon(): void {
    this.#sink?.abandon?.();
    this.#sink = undefined;
  }

  /** The memory for the next bytes of the current body, if it has any. Bytes that arrive in it are not copied. */
  nextPart(maxBytes: number): Uint8Array | undefined {
    const into = this.#sink?.into;
    const from = (into?.byteLength ?? 0) - this.#missingBytes;
    return into?.subarray(from, from + maxBytes);
  }

  /** Copies what it needs, so the chunk can be reused afterwards. */
  push(chunk: Uint8Array): void {
    let at = 0;
    while (at < chunk.byteLength && this.#early === undefined)
      at += this.#missingBytes > 0 ? this.#takeBody(chunk, at) : this.#takeHead(chunk, at);
    if (at < chunk.byteLength) this.#early?.push(new Uint8Array(chunk.subarray(at)));
  }

  #takeBody(chunk: Uint8Array, at: number): number {
    const bytes = Math.min(chunk.byteLength - at, this.#missingBytes);
    const sink = this.#sink;
    if (sink !== undefined) {
      const filledBytes = sink.into.byteLength - this.#missingBytes;
      const isInPlace = chunk.buffer === sink.into.buffer && chunk.byteOffset === sink.into.byteOffset + filledBytes;
      if (!isInPlace) copyInto(sink.into, chunk.subarray(at, at + bytes), filledBytes);
      sink.onProgress?.(filledBytes + bytes);
    }
    this.#advance(bytes);
    return bytes;
  }

  #advance(bytes: number): void {
    this.#missingBytes -= bytes;
    if (this.#missingBytes > 0) return;
    const sink = this.#sink;
    this.#sink = undefined;
    sink?.done();
  }

  #takeHead(chunk: Uint8Array, at: number): number {
    const head = this.#head;
    const wantedBytes = () => fixedBytes + (this.#headBytes < 2 ? 0 : (head[1] as number));
    let end = at;
    while (end < chunk.byteLength && this.#headBytes < wantedBytes()) head[this.#headBytes++] = chunk[end++] as number;
    if (this.#headBytes < wantedBytes()) return end - at;
    const fields = head.subarray(fixedBytes, this.#headBytes);
    const bodyBytes = head.readUInt32LE(8);
    if (bodyBytes > maxMessageBytes) throw violation(`a frame has ${bodyBytes} bytes`);
    this.#headBytes = 0;
    this.#missingBytes = bodyBytes;
    const sink = this.#receive({ kind: head[0] as number, id: head.readUIntLE(2, 6), fields, bodyBytes });
    if (sink === 'later') this.#early = [];
    else this.continueWith(sink);
    return end - at;
  }
}

/** The error for a frame that the protocol does not allow. */
export function violation(what: string): CopysetError {
  return new CopysetError('format.damaged', `the node protocol was violated: ${what}`);
}

/** The fields of a `call` frame. */
export type CallFields = {
  readonly isBlockTransfer: boolean;
  readonly requestBytes: number;
  readonly operation: string;
  readonly queue: string;
  /** The number of the block connection for a large request or response, or 0 for the control connection. */
  readonly via: number;
};

export function encodeCallFields({ isBlockTransfer, requestBytes, operation, queue, via }: CallFields): Uint8Array {
  const writer = new ByteWriter().byte(Number(isBlockTransfer)).varint(requestBytes).varint(via);
  for (const name of [operation, queue]) writer.varint(Buffer.byteLength(name)).text(name);
  return writer.finish();
}

/** Throws `request.invalid` unless the names leave enough room for the other fields of a call. */
export function checkCallNames(operation: string, queue: string): void {
  if (Buffer.byteLength(operation) + Buffer.byteLength(queue) <= maxNameBytes) return;
  throw new CopysetError('request.invalid', `the names of the operation ${operation} and its queue are too long`);
}

/** Ignores unknown flags and further fields, which a later release may add. */
export function decodeCallFields(fields: Uint8Array): CallFields {
  const reader = new ByteReader(fields);
  const [flags, requestBytes, via] = [reader.byte(), reader.varint(), reader.varint()];
  if (requestBytes > maxMessageBytes) throw violation(`a request has ${requestBytes} bytes`);
  const [operation, queue] = [asBuffer(reader.block()).toString(), asBuffer(reader.block()).toString()];
  return { isBlockTransfer: (flags & 1) === 1, requestBytes, operation, queue, via };
}

/** Receives a body that must be a JSON object. */
export function jsonSink({ bodyBytes }: FrameHead, done: (value: Record<string, unknown>) => void): BodySink {
  if (bodyBytes > maxControlBytes) throw violation(`a control frame has ${bodyBytes} bytes`);
  const into = new Uint8Array(bodyBytes);
  return {
    into,
    done: () => {
      const value = decodeJson(into, 'format.damaged');
      if (typeof value !== 'object' || value === null) throw violation('a control frame has no JSON object');
      done(value as Record<string, unknown>);
    },
  };
}

/** An `error` frame. Id 0 refuses the connection. */
export function errorFrame(id: number, error: unknown): Frame {
  const { code, message, details } = toWire(error);
  const short = { code, message: message.slice(0, maxErrorMessageLength) };
  const whole = encodeJson({ ...short, details });
  return { kind: frameKinds.error, id, body: [whole.byteLength <= maxControlBytes ? whole : encodeJson(short)] };
}

/** Receives the body of an `error` frame. */
export function errorSink(head: FrameHead, done: (error: CopysetError) => void): BodySink {
  return jsonSink(head, ({ code, message, details = {} }) => {
    if (typeof code !== 'string' || typeof message !== 'string' || typeof details !== 'object' || details === null) {
      throw violation('an error has no code or no message');
    }
    done(fromWire({ code: code === 'bug' ? 'node.failed' : code, message, details } as WireError));
  });
}

/** A frame of at most `maxInlineBytes`, which only a connection between sites carries. */
export type SmallFrame = Omit<FrameHead, 'bodyBytes'> & { readonly body: Uint8Array };
