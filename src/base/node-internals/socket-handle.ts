/** Access to the native handle of a socket, for servers that control their reads. */
import { Socket } from 'node:net';
import { assert, present } from '../assert.ts';

/** The native handle of a net.Socket. */
export type SocketHandle = { readonly fd: number };

/** Receives the input of a socket, like the option `onread` of node:net. */
export type Receiver = {
  readonly buffer: Uint8Array;
  /** Gets the bytes that were read. If it returns false, reading pauses until the socket is resumed. */
  readonly onBytes: (bytes: Uint8Array) => boolean;
};

/**
 * Moves the native handle of a socket that a server has accepted to a new socket, and destroys the accepted one. Only a
 * socket created with `onread` reads into memory that we provide, and a server does not offer that option.
 */
export function takeOver(accepted: Socket, { buffer, onBytes }: Receiver): { socket: Socket; handle: SocketHandle } {
  const holder = accepted as unknown as { _handle: SocketHandle | null };
  const handle = holder._handle;
  assert(handle !== null, 'a socket has a handle when it is accepted');
  holder._handle = null;
  accepted.destroy();
  const onread = { buffer, callback: (bytes: number) => onBytes(buffer.subarray(0, bytes)) };
  return { socket: new Socket({ handle, allowHalfOpen: true, onread } as object), handle };
}

/** The file descriptor of a plain or encrypted socket, or a negative number if it has none. */
export function descriptorOf(socket: Socket): number {
  return (socket as unknown as { _handle: SocketHandle | null })._handle?.fd ?? -1;
}

/** Stops or continues the reads from the kernel. Unlike `pause`, this also works below a TLS handshake. */
export function setReading(socket: Socket, isReading: boolean): void {
  const { _handle: handle } = socket as unknown as { _handle: { readStart(): void; readStop(): void } | null };
  if (isReading) handle?.readStart();
  else handle?.readStop();
}

/**
 * Stops the reads from the kernel until the returned function is called, even if the socket is resumed. So the socket's
 * owner can pause and resume it for its own reasons. Node notes in `reading` whether it wants to read.
 */
export function holdReads(socket: Socket): () => void {
  type Handle = { readonly reading: boolean; readStart: () => number; readStop(): number };
  const { _handle: handle } = socket as unknown as { _handle: Handle | null };
  if (handle === null) return () => undefined;
  const { readStart } = handle;
  handle.readStop();
  handle.readStart = () => 0;
  return () => {
    handle.readStart = readStart;
    if (handle.reading && !socket.destroyed) handle.readStart();
  };
}

/** A paused stream reads up to a mark, and keeps each TLS record in a buffer of its own, even one of a single byte. */
export function bufferLittle(socket: Socket): void {
  const { _readableState: state } = socket as { _readableState?: { highWaterMark: number } };
  if (state !== undefined) state.highWaterMark = 1024;
}

/** The socket that a server had accepted for this TLS connection. */
export function socketBelow(secure: Socket): Socket {
  const { _parent: accepted } = secure as { _parent?: Socket | null };
  return present(accepted ?? undefined, 'the socket below a TLS connection');
}

/**
 * Works like the option `onread`, which a TLS server lacks. Call it when the handshake has just ended. `onBytes` may
 * use its bytes only during the call. If it returns false, the socket reads no more from the kernel until it is
 * resumed, but TLS still delivers the records that it has read already.
 *
 * After each read, `nextBuffer` may name other memory for the next one, even shared memory. That saves the copy from
 * `scratch`. The socket keeps this memory until it has read into it or has emitted `close`.
 *
 * If the socket lacks the private fields, or already holds input, this function uses `data` events.
 */
export function readInto(
  socket: Socket,
  scratch: Uint8Array,
  onBytes: (bytes: Uint8Array) => boolean,
  nextBuffer?: () => Uint8Array | undefined,
): void {
  type Handle = { useUserBuffer?(memory: Uint8Array): void; onread: () => unknown };
  const symbols = Object.getOwnPropertySymbols(socket);
  const [buffer, callback] = ['kBuffer', 'kBufferCb'].map((name) => symbols.find((it) => it.description === name));
  const { _handle: handle } = socket as { _handle?: Handle | null };
  bufferLittle(socket);
  socket.on('data', (bytes: Buffer) => onBytes(bytes) || socket.pause());
  if (!buffer || !callback || !handle?.useUserBuffer || socket.readableLength > 0) return;
  let target = scratch;
  Object.assign(socket, { [buffer]: scratch, [callback]: (bytes: number) => onBytes(target.subarray(0, bytes)) });
  handle.useUserBuffer(scratch);
  if (nextBuffer === undefined) return;
  // The option `onread` can change its buffer too, but throws for shared memory.
  const { onread } = handle;
  handle.onread = () => {
    onread.call(handle);
    target = (socket.destroyed ? undefined : nextBuffer()) ?? scratch;
    return target;
  };
}
