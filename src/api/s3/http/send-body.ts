/**
 * Sends the body of an object and releases each part once the kernel has accepted it or the connection has closed. If
 * the body cannot be sent completely, the connection is closed, and the client notices that Content-Length was not
 * reached.
 */
import { assert, present } from '../../../base/assert.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import { utf8 } from '../../../base/bytes.ts';
import type { FileSpan } from '../../../base/os/libc.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import { declaration } from '../../../contracts/s3/write-xml.ts';
import { buffersOf, scratchCopy } from '../../../store/object/send/read-pieces.ts';
import { type FilePiece, lengthOf, minFileRangeBytes } from '../../../store/replica/piece.ts';
import type { BuffersBody, Reply, ReplyBody } from '../operation.ts';
import type { BodySink } from './transport.ts';

/**
 * Sends exactly `bytes` bytes or rejects. `begin` sends the head and is called only when the first part is available,
 * so that earlier errors can still be returned to the client. Returns undefined if everything was sent without waiting.
 */
export function sendBuffers(transport: BodySink, body: BuffersBody, begin: () => void): Promise<void> | undefined {
  const canSendWhole = transport.sendFile !== undefined || body.bytes < minFileRangeBytes;
  const whole = canSendWhole ? body.reader.whole() : undefined;
  if (whole === undefined) return sendAll(transport, body, begin);
  if (whole instanceof Promise) return whole.then((piece) => sendWhole(transport, body, piece, begin));
  return sendWhole(transport, body, whole, begin);
}

function sendWhole(transport: BodySink, body: BuffersBody, whole: PooledBuffer | FilePiece, begin: () => void) {
  // Only `sendfile` can stop early, and so only it reports a number.
  let sent: Awaitable<unknown>;
  try {
    begin();
    assert(lengthOf(whole) === body.bytes, 'a body has its declared length');
    sent = 'span' in whole ? present(transport.sendFile, 'sendfile')(whole.span) : sendSmall(transport, whole.bytes);
  } catch (error) {
    whole.release();
    throw error;
  }
  const finish = (sentBytes: unknown) => {
    whole.release();
    if (typeof sentBytes !== 'number' || sentBytes === body.bytes) return undefined;
    return sendAll(transport, { ...body, skippedBytes: sentBytes }, begin);
  };
  if (!(sent instanceof Promise)) return finish(sent);
  return sent.then(finish, (error: unknown) => {
    whole.release();
    throw error;
  });
}

/** Shared memory is reused after its release, so a socket, whose write can outlast the request, gets a copy. */
function sendSmall(transport: BodySink, bytes: Uint8Array): Promise<void> | undefined {
  const isShared = bytes.buffer instanceof SharedArrayBuffer;
  return isShared ? sendBuffer(transport, scratchCopy(bytes)) : transport.send(bytes);
}

async function sendAll(
  transport: BodySink,
  { bytes, reader, skippedBytes }: BuffersBody & { readonly skippedBytes?: number },
  begin: () => void,
): Promise<void> {
  let left = bytes - (skippedBytes ?? 0);
  const prepare = (nextBytes: number) => {
    if (!transport.hasBegun) begin();
    assert(nextBytes <= left, 'a body is not longer than declared');
  };
  const sendFile = async (span: FileSpan) => {
    prepare(span.bytes);
    const sent = await present(transport.sendFile, 'sendfile')(span);
    left -= sent;
    return sent;
  };
  const pieces = reader.pieces({ sendsFiles: transport.sendFile !== undefined, skippedBytes });
  for await (const buffer of buffersOf(pieces, { sendFile, isComplete: () => left === 0 })) {
    prepare(buffer.bytes.byteLength);
    left -= buffer.bytes.byteLength;
    await sendBuffer(transport, buffer);
  }
  assert(left === 0, 'a body is not shorter than declared');
  prepare(0);
}

/** Sends the head and then all buffers. The stream is closed even if the head cannot be sent. */
export async function sendStream(transport: BodySink, buffers: AsyncIterable<PooledBuffer>, begin: () => void) {
  try {
    begin();
  } catch (error) {
    await buffers[Symbol.asyncIterator]().return?.();
    throw error;
  }
  for await (const buffer of buffersOf(buffers)) await sendBuffer(transport, buffer);
}

/** Sends the head with the first bytes, so that an earlier error can still be returned to the client. */
export function sendWritten(transport: BodySink, write: (send: BodySink['send']) => Promise<void>, begin: () => void) {
  return write((bytes) => {
    if (!transport.hasBegun) begin();
    return transport.send(bytes);
  });
}

/** Sends a scratch buffer. After a failure the socket may still use it, so it is released only after a success. */
function sendBuffer(transport: BodySink, buffer: PooledBuffer): Promise<void> | undefined {
  const pending = transport.send(buffer.bytes);
  if (pending !== undefined) return pending.then(buffer.release);
  buffer.release();
  return undefined;
}

export function bodyBytes(body: Exclude<ReplyBody, { kind: 'late' | 'stream' | 'written' }>): number {
  if (body.kind === 'none') return 0;
  return body.kind === 'bytes' ? body.bytes.byteLength : body.bytes;
}

/** The document without the XML declaration, which has already been sent. */
export function withoutDeclaration({ body }: Reply): Uint8Array {
  return body.kind === 'bytes' ? body.bytes.subarray(utf8(declaration).byteLength) : new Uint8Array(0);
}
