/**
 * One socket that carries frames. A connection never stops reading, because memory is reserved before a large body is
 * sent. Both ends send heartbeats while they have nothing else to send. Silence therefore always means that the peer is
 * paused or unreachable, and the connection closes instead of waiting for TCP, whose retries can be minutes apart.
 */
import { Socket } from 'node:net';
import { hold } from '../../base/block-memory.ts';
import { totalBytes } from '../../base/bytes.ts';
import { afterTurn, type Clock } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { takeHandle } from '../../base/socket-handle.ts';
import { KiB, MiB } from '../../base/units.ts';
import { encodeFrame, type Frame, FrameReader, type FrameReceiver, frameKinds, violation } from './frames.ts';

export type SocketTiming = {
  readonly clock: Clock;
  /** The connection closes when nothing has arrived for this long. */
  readonly silenceMs: number;
};

/** The duration of a node's lease. A peer that is silent for longer has been expelled anyway. */
export const defaultSilenceMs = 4000;

/** The time limit for opening a session. It exists even if silence has no limit. */
export function handshakeTimeoutMs({ silenceMs }: SocketTiming): number {
  return Math.min(silenceMs, 30_000);
}

const maxHeartbeatMs = 500;
const minHeartbeatsPerSilence = 8;
/** The socket gets this much at a time, because TLS copies all of it at once. */
const maxBatchBytes = MiB;
/**
 * All plain connections read into this buffer, except for wanted bodies. Each read is processed before the next one.
 */
const sharedBuffer = Buffer.allocUnsafeSlow(64 * KiB);

/** A frame that waits to be sent. `pieces` has the part that the socket does not have yet, in reverse order. */
type Outgoing = {
  readonly frame: Frame;
  readonly pieces: Uint8Array[];
  readonly bytes: number;
  readonly onDone: (() => void) | undefined;
  readonly release: (() => void) | undefined;
  hasBegun: boolean;
};

export class FramedSocket {
  /** The user of the connection replaces these two when the connection moves from the handshake to a session. */
  onFrame: FrameReceiver = () => undefined;
  onClose: (reason: CopysetError) => void = () => undefined;
  readonly #socket: Socket;
  readonly #reader = new FrameReader((head) => {
    if (this.#isClosed) throw violation('a frame follows the end of the connection');
    return head.kind === frameKinds.heartbeat && this.#stopHeartbeats !== undefined ? undefined : this.onFrame(head);
  });
  /** The frames that have not been written completely, oldest first. */
  readonly #unsent: Outgoing[] = [];
  #unsentBytes = 0;
  #isWriting = false;
  #isClosed = false;
  #hasSent = false;
  #silentMs = 0;
  #stopHeartbeats: (() => void) | undefined;

  get remoteAddress(): string | undefined {
    return this.#socket.remoteAddress;
  }

  /** Wraps a TLS socket, whose data arrives in chunks that must be copied. */
  static encrypted(socket: Socket): FramedSocket {
    const connection = new FramedSocket(() => socket);
    socket.on('data', (chunk: Buffer) => connection.receive(chunk));
    return connection;
  }

  /** Takes over a plain socket that a server has accepted. */
  static accepted(socket: Socket): FramedSocket {
    return new FramedSocket((onread) => new Socket({ handle: takeHandle(socket), onread } as object));
  }

  /** `open` creates the socket. With the option `onread`, bodies are read directly into their destination. */
  constructor(open: (onread: { buffer: () => Uint8Array; callback: (bytes: number) => boolean }) => Socket) {
    this.#socket = open({ buffer: () => this.#reader.room ?? sharedBuffer, callback: (bytes) => this.#onRead(bytes) });
    this.#socket.on('error', (cause) => this.close(new CopysetError('closed', cause.message, { cause })));
    const onEnd = () => this.close(new CopysetError('closed', 'the connection was closed'));
    this.#socket.on('end', onEnd).on('close', onEnd);
  }

  get unsentBytes(): number {
    return this.#unsentBytes;
  }

  get unsentFrames(): number {
    return this.#unsent.length;
  }

  /**
   * Queues a frame. The frames of one turn of the event loop are written together. `onDone` is called when the body is
   * no longer read, because it was written or the connection was closed.
   */
  send(frame: Frame, onDone?: () => void): void {
    if (this.#isClosed) {
      onDone?.();
      return;
    }
    const pieces = encodeFrame(frame).reverse();
    const bytes = totalBytes(pieces);
    this.#unsent.push({ frame, pieces, bytes, onDone, release: frame.body && hold(frame.body), hasBegun: false });
    this.#unsentBytes += bytes;
    this.#hasSent = true;
    if (this.#isWriting) return;
    this.#isWriting = true;
    afterTurn(() => this.#writeBatch());
  }

  /** Removes a frame from the queue and calls its `onDone`, unless the socket already has a part of it. */
  withdraw(frame: Frame): void {
    const at = this.#unsent.findIndex((outgoing) => outgoing.frame === frame);
    if (this.#unsent[at]?.hasBegun === false) this.#release(1, at);
  }

  /** Processes bytes that were read from the socket by other means. */
  receive(chunk: Uint8Array): void {
    this.#parse(() => this.#reader.push(chunk));
  }

  /** Silence is counted in timer intervals, so a pause of this process does not count as silence of the peer. */
  startHeartbeats(timing: SocketTiming): void {
    if (this.#isClosed) return;
    const { clock, silenceMs } = timing;
    const intervalMs = Math.min(maxHeartbeatMs, silenceMs / minHeartbeatsPerSilence);
    this.#stopHeartbeats = clock.timer(intervalMs, () => {
      this.#silentMs += intervalMs;
      if (this.#silentMs > silenceMs) this.close(new CopysetError('timeout', `nothing arrived for ${silenceMs} ms`));
      else if (!this.#hasSent && !this.#isWriting) this.send({ kind: frameKinds.heartbeat });
      this.#hasSent = false;
      this.startHeartbeats(timing);
    });
  }

  /** Closes the socket at once. Afterwards no body is read or filled. */
  close(reason: CopysetError): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopHeartbeats?.();
    this.#socket.destroy();
    this.onClose(reason);
    this.#reader.abandon();
    this.#release(this.#unsent.length);
  }

  #onRead(bytes: number): boolean {
    if (this.#reader.room === undefined) this.receive(sharedBuffer.subarray(0, bytes));
    else this.#parse(() => this.#reader.advance(bytes));
    return true;
  }

  #parse(step: () => void): void {
    if (this.#isClosed) return;
    this.#silentMs = 0;
    try {
      step();
    } catch (error) {
      this.close(toCopysetError(error));
    }
  }

  #writeBatch(): void {
    this.#isWriting = this.#unsent.length > 0 && !this.#isClosed;
    if (!this.#isWriting) return;
    const { batch, completeFrames } = this.#takeBatch();
    const last = batch.pop() as Uint8Array;
    this.#socket.cork();
    for (const piece of batch) this.#socket.write(piece);
    this.#socket.write(last, (error) => {
      // After an error, `close` releases the frames.
      if (error || this.#isClosed) return;
      this.#release(completeFrames);
      this.#writeBatch();
    });
    this.#socket.uncork();
  }

  #takeBatch(): { readonly batch: Uint8Array[]; readonly completeFrames: number } {
    const batch: Uint8Array[] = [];
    let [roomBytes, completeFrames] = [maxBatchBytes, 0];
    for (const outgoing of this.#unsent) {
      const { pieces } = outgoing;
      while (roomBytes > 0 && pieces.length > 0) {
        outgoing.hasBegun = true;
        const piece = pieces.pop() as Uint8Array;
        if (piece.byteLength > roomBytes) pieces.push(piece.subarray(roomBytes));
        batch.push(piece.byteLength > roomBytes ? piece.subarray(0, roomBytes) : piece);
        roomBytes -= piece.byteLength;
      }
      if (pieces.length > 0) break;
      completeFrames += 1;
    }
    return { batch, completeFrames };
  }

  #release(frames: number, from = 0): void {
    for (const { bytes, onDone, release } of this.#unsent.splice(from, frames)) {
      this.#unsentBytes -= bytes;
      release?.();
      onDone?.();
    }
  }
}

/** The connection that has the least data waiting, or undefined if there is none. */
export function leastBusy(connections: readonly FramedSocket[]): FramedSocket | undefined {
  let best = connections[0];
  for (const connection of connections)
    if (best === undefined || connection.unsentBytes < best.unsentBytes) best = connection;
  return best;
}
