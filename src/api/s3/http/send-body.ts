/**
 * Sends the body of an object and releases each part once the kernel has accepted it or the connection has closed. If
 * the body cannot be sent completely, the connection is closed, and the client notices that Content-Length was not
 * reached.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { assert } from '../../../base/assert.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import { utf8 } from '../../../base/bytes.ts';
import { minFileRangeBytes } from '../../../store/object/content/block-sizes.ts';
import type { FileRange, Piece, PooledBuffer } from '../../../store/object/store.ts';
import type { BuffersBody, Reply, ReplyBody } from '../operation.ts';
import { declaration } from '../xml.ts';
import type { BodySink } from './transport.ts';

/**
 * Sends exactly `bytes` bytes or rejects. `begin` sends the head and is called only when the first part is available,
 * so that earlier errors can still be returned to the client. Returns undefined if everything was sent without waiting.
 */
export function sendBuffers(transport: BodySink, body: BuffersBody, begin: () => void): Promise<void> | undefined {
  const canSendWhole = transport.sendFile !== undefined || body.bytes < minFileRangeBytes;
  const whole = canSendWhole ? body.reader.whole() : undefined;
  if (whole === undefined) return sendAll(transport, body, begin);
  const send = (piece: Piece) =>
    sendPiece(transport, piece, () => {
      begin();
      assert(bytesOf(piece) === body.bytes, 'a body has its declared length');
    });
  return whole instanceof Promise ? whole.then(send) : send(whole);
}

async function sendAll(transport: BodySink, { bytes, reader }: BuffersBody, begin: () => void): Promise<void> {
  let left = bytes;
  await sendInTurns<Piece>(transport.sendFile === undefined ? reader.buffers : reader.pieces, (piece) => {
    left -= bytesOf(piece);
    return sendPiece(transport, piece, () => {
      if (!transport.hasBegun) begin();
      assert(left >= 0, 'a body is not longer than declared');
    });
  });
  assert(left === 0, 'a body is not shorter than declared');
  if (!transport.hasBegun) begin();
}

/** Sends the head and then all buffers. The stream is closed even if the head cannot be sent. */
export async function sendStream(transport: BodySink, buffers: AsyncIterable<PooledBuffer>, begin: () => void) {
  try {
    begin();
  } catch (error) {
    await buffers[Symbol.asyncIterator]().return?.();
    throw error;
  }
  await sendInTurns(buffers, (buffer) => sendBuffer(transport, buffer));
}

function sendPiece(transport: BodySink, piece: Piece, before: () => void): Promise<void> | undefined {
  try {
    before();
  } catch (error) {
    piece.release();
    throw error;
  }
  return 'span' in piece ? sendFileRange(transport, piece) : sendBuffer(transport, piece);
}

/**
 * Sends a buffer and releases it. If sending fails, the socket may use the memory until it closes, so the buffer is
 * abandoned instead of reused.
 */
function sendBuffer(transport: BodySink, buffer: PooledBuffer): Promise<void> | undefined {
  const giveUp = (error: unknown) => {
    if (buffer.abandon === undefined) buffer.release();
    else buffer.abandon();
    throw error;
  };
  try {
    const pending = transport.send(buffer.bytes);
    if (pending !== undefined) return pending.then(() => buffer.release(), giveUp);
  } catch (error) {
    giveUp(error);
  }
  buffer.release();
  return undefined;
}

function sendFileRange(transport: BodySink, fileRange: FileRange): Promise<void> | undefined {
  assert(transport.sendFile !== undefined, 'file ranges are only requested for a transport that sends files');
  let sent: Awaitable<number> = 0;
  try {
    sent = transport.sendFile(fileRange.span);
  } catch (error) {
    fileRange.release();
    throw error;
  }
  if (sent !== fileRange.span.bytes) return sendRest(transport, fileRange, sent);
  fileRange.release();
  return undefined;
}

async function sendRest(transport: BodySink, fileRange: FileRange, sending: Awaitable<number>): Promise<void> {
  try {
    const sent = await sending;
    if (sent === fileRange.span.bytes) return;
    await sendInTurns(fileRange.rest(sent), (buffer) => sendBuffer(transport, buffer));
  } finally {
    fileRange.release();
  }
}

/** After sending this many bytes without waiting, the sender yields to the event loop so that other requests run. */
const turnBytes = 2 * 2 ** 20;

/** Sends the parts one after the other, and regularly yields to the event loop. */
export async function sendInTurns<T extends Piece>(
  pieces: AsyncIterable<T>,
  send: (piece: T) => Promise<void> | undefined,
): Promise<void> {
  let atOnceBytes = 0;
  for await (const piece of pieces) {
    const pending = send(piece);
    await pending;
    atOnceBytes = pending === undefined ? atOnceBytes + bytesOf(piece) : 0;
    if (atOnceBytes < turnBytes) continue;
    await nextTurn();
    atOnceBytes = 0;
  }
}

function bytesOf(piece: Piece): number {
  return 'span' in piece ? piece.span.bytes : piece.bytes.byteLength;
}

export function bodyBytes(body: Exclude<ReplyBody, { kind: 'late' | 'stream' }>): number {
  if (body.kind === 'none') return 0;
  return body.kind === 'bytes' ? body.bytes.byteLength : body.bytes;
}

/** The document without the XML declaration, which has already been sent. */
export function withoutDeclaration({ body }: Reply): Uint8Array {
  return body.kind === 'bytes' ? body.bytes.subarray(utf8(declaration).byteLength) : new Uint8Array(0);
}
