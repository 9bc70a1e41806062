/** The socket of a connection to the HTTP server, which is plain or encrypted. */
import { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { readInto, takeHandle } from '../../../../base/node-internals/socket-handle.ts';
import { libc } from '../../../../base/os/libc.ts';
import { tlsVersionOf } from '../../trusted-proxies.ts';
import { FileSender, type ReplyWriter, TlsWriter, type WriteBuffer, Writer } from './writer.ts';

/** Receives the input of a socket, like the option `onread` of node:net. */
export type Receiver = {
  readonly buffer: Uint8Array;
  /** Gets the bytes that were read. If it returns false, reading pauses until the socket is resumed. */
  readonly onBytes: (bytes: Uint8Array) => boolean;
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
  const { buffer, onBytes } = receiver;
  const onread = { buffer, callback: (bytes: number) => onBytes(buffer.subarray(0, bytes)) };
  const socket = new Socket({ handle, allowHalfOpen: true, onread } as object);
  const writer = new Writer(socket, writeBuffer, handle);
  return { socket, writer, files: libc && new FileSender({ libc, socket, handle, writer }) };
}

/** Uses a socket whose handshake has succeeded. */
export function encryptedSocket(socket: TLSSocket, receiver: Receiver): ClientSocket {
  readInto(socket, receiver.buffer, receiver.onBytes);
  return { socket, writer: new TlsWriter(socket), files: undefined, tlsVersion: tlsVersionOf(socket) };
}
