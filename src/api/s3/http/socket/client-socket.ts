/** The socket of a connection to the HTTP server, which is plain or encrypted. */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type Receiver, readInto, takeOver } from '../../../../base/node-internals/socket-handle.ts';
import { libc } from '../../../../base/os/libc.ts';
import { tlsVersionOf } from '../../trusted-proxies.ts';
import { FileSender, type ReplyWriter, TlsWriter, type WriteBuffer, Writer } from './writer.ts';

export type ClientSocket = {
  readonly socket: Socket;
  readonly writer: ReplyWriter;
  /** Sends file ranges. It is undefined if `sendfile` is not available. */
  readonly files: FileSender | undefined;
  readonly tlsVersion?: string | undefined;
};

/** Takes over an accepted socket, so that the kernel reads directly into the receiver's memory. */
export function plainSocket(accepted: Socket, receiver: Receiver, writeBuffer: WriteBuffer): ClientSocket {
  const { socket, handle } = takeOver(accepted, receiver);
  const writer = new Writer(socket, writeBuffer, handle);
  return { socket, writer, files: libc && new FileSender({ libc, socket, handle, writer }) };
}

/** Uses a socket whose handshake has succeeded. */
export function encryptedSocket(socket: TLSSocket, receiver: Receiver): ClientSocket {
  readInto(socket, receiver.buffer, receiver.onBytes);
  return { socket, writer: new TlsWriter(socket), files: undefined, tlsVersion: tlsVersionOf(socket) };
}
