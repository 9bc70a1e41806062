/** The socket of a connection to the `fast` HTTP server, which is plain or encrypted. */
import { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { freeMemory } from '../../../../base/block-memory.ts';
import { libc } from '../../../../base/libc.ts';
import { takeHandle } from '../../../../base/socket-handle.ts';
import { closeOnError } from '../../../../base/tls-errors.ts';
import { tlsVersionOf } from '../../trusted-proxies.ts';
import { FileSender, type ReplyWriter, TlsWriter, type WriteBuffer, Writer } from './writer.ts';

/** Receives the input of a socket, like the option `onread` of node:net. */
export type Receiver = {
  /** Returns the destination of the next read, which is never empty. It is called at the start and after each read. */
  readonly buffer: () => Uint8Array;
  /** Gets the number of bytes that were read. If it returns false, reading pauses until the socket is resumed. */
  readonly callback: (bytes: number) => boolean;
};

export type ClientSocket = {
  readonly socket: Socket;
  readonly writer: ReplyWriter;
  /** Sends file ranges. It is undefined if `sendfile` is not available. */
  readonly files: FileSender | undefined;
  readonly tlsVersion?: string | undefined;
};

/** Takes over an accepted socket, so that the kernel reads directly into the receiver's memory. */
export function plainSocket(accepted: Socket, receiver: Receiver, writeBuffer: WriteBuffer): ClientSocket {
  const handle = takeHandle(accepted);
  const socket = new Socket({ handle, allowHalfOpen: true, onread: receiver } as object);
  const writer = new Writer(socket, writeBuffer, handle);
  return { socket, writer, files: libc && new FileSender({ libc, socket, handle, writer }) };
}

/** Uses a socket whose handshake has succeeded. A TLS server has no option `onread`, so the input is copied. */
export function encryptedSocket(socket: TLSSocket, receiver: Receiver): ClientSocket {
  closeOnError(socket);
  limitReadAhead(socket);
  let destination = receiver.buffer();
  socket.on('data', (chunk: Buffer) => {
    for (let at = 0; at < chunk.byteLength; ) {
      const bytes = chunk.copy(destination, 0, at);
      at += bytes;
      const wantsMore = receiver.callback(bytes);
      destination = receiver.buffer();
      if (wantsMore) continue;
      socket.pause();
      if (at < chunk.byteLength) socket.unshift(chunk.subarray(at));
      return;
    }
    freeRecord(chunk);
  });
  return { socket, writer: new TlsWriter(socket), files: undefined, tlsVersion: tlsVersionOf(socket) };
}

/**
 * A paused socket goes on reading up to its high-water mark, and keeps each record in a buffer of its own. With records
 * of one byte, the default would take tens of megabytes. A TLS server has no option for that limit.
 */
function limitReadAhead(socket: TLSSocket): void {
  const { _readableState: state } = socket as TLSSocket & { _readableState?: { highWaterMark: number } };
  if (state !== undefined) state.highWaterMark = 1024;
}

/** The most plaintext that a TLS record holds (RFC 8446, section 5.1). */
const fullRecordBytes = 16 * 1024;

/** Frees a full record at once, because the garbage collector would let the records of a large upload pile up. */
function freeRecord({ buffer, byteLength }: Uint8Array): void {
  if (byteLength === fullRecordBytes && byteLength === buffer.byteLength) freeMemory(buffer);
}
