/**
 * One socket that carries frames. It never waits for memory, because that is reserved before a large body is sent. Both
 * ends send heartbeats while they have nothing else to send. Silence therefore always means that the peer's thread is
 * paused or unreachable, and the connection closes instead of waiting for TCP, whose retries can be minutes apart.
 */
import type { Socket } from 'node:net';
import { totalBytes } from '../../base/bytes.ts';
import { afterIteration, type Clock } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { hold } from '../../base/memory/block-memory.ts';
import { readInto } from '../../base/node-internals/socket-handle.ts';
import { KiB } from '../../base/units.ts';
import {
  type BodySink,
  encodeFrame,
  type Frame,
  FrameReader,
  type FrameReceiver,
  fixedBytes,
  frameKinds,
  violation,
} from './frames.ts';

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
/** The most bytes of heartbeats that a stranger can make a thread decrypt in one interval. */
const maxHeartbeatBytes = 4 * KiB;
/** The socket gets this much at a time, which limits the ciphertext that waits for a slow peer. */
const maxBatchBytes = 256 * KiB;
/** The connections of a thread share this buffer for their reads. Each read is processed before the next one. */
const scratch = Buffer.allocUnsafeSlow(128 * KiB);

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
    if (head.kind !== frameKinds.heartbeat || this.#stopHeartbeats === undefined) return this.onFrame(head);
    this.#allowedHeartbeatBytes -= fixedBytes + head.fields.byteLength + head.bodyBytes;
    if (this.#allowedHeartbeatBytes < 0) throw violation('too many heartbeats');
    return undefined;
  });
  /** The frames that have not been written completely, oldest first. */
  readonly #unsent: Outgoing[] = [];
  #unsentBytes = 0;
  #isWriting = false;
  #isClosed = false;
  #hasSent = false;
  #silentMs = 0;
  #allowedHeartbeatBytes = Number.POSITIVE_INFINITY;
  #stopHeartbeats: (() => void) | undefined;

  get remoteAddress(): string | undefined {
    return this.#socket.remoteAddress;
  }

  /**
   * An owner that `holdsBodies` keeps their memory until the socket's event `close`, so Node may read straight into it.
   * Others reuse it in `abandon`, and Node does not promise to drop the TLS records that it has already read by then.
   */
  constructor(socket: Socket, { holdsBodies = false } = {}) {
    this.#socket = socket;
    const onBytes = (bytes: Uint8Array) => {
      this.#receive(bytes);
      return !this.#reader.isWaiting;
    };
    readInto(socket, scratch, onBytes, holdsBodies ? () => this.#reader.nextPart(scratch.byteLength) : undefined);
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
   * Queues a frame. The frames of one iteration of the event loop are written together. `onDone` is called when the
   * body is no longer read, because it was written or the connection was closed.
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
    afterIteration(() => this.#writeBatch());
  }

  /** Removes a frame from the queue and calls its `onDone`, unless the socket already has a part of it. */
  withdraw(frame: Frame): void {
    const at = this.#unsent.findIndex((outgoing) => outgoing.frame === frame);
    if (this.#unsent[at]?.hasBegun === false) this.#release(1, at);
  }

  /** Says where the body goes for which `onFrame` has returned `later`. */
  continueWith(sink: BodySink | undefined): void {
    if (this.#isClosed) return;
    this.#silentMs = 0;
    try {
      this.#reader.continueWith(sink);
      if (!this.#reader.isWaiting) this.#socket.resume();
    } catch (error) {
      this.close(toCopysetError(error));
    }
  }

  /**
   * Silence is counted in timer intervals, so a pause of this process does not count as silence of the peer. Between
   * sites, both ends have the same `silenceMs`, so fewer heartbeats are enough.
   */
  startHeartbeats(timing: SocketTiming, { isBetweenSites = false } = {}): void {
    if (this.#isClosed) return;
    const { clock, silenceMs } = timing;
    const intervalMs = Math.min(isBetweenSites ? silenceMs : maxHeartbeatMs, silenceMs / minHeartbeatsPerSilence);
    if (isBetweenSites) this.#allowedHeartbeatBytes = maxHeartbeatBytes;
    this.#stopHeartbeats = clock.timer(intervalMs, () => {
      if (!this.#reader.isWaiting) this.#silentMs += intervalMs;
      if (this.#silentMs > silenceMs) this.close(new CopysetError('timeout', `nothing arrived for ${silenceMs} ms`));
      else if (!this.#hasSent && !this.#isWriting) this.send({ kind: frameKinds.heartbeat });
      this.#hasSent = false;
      this.startHeartbeats(timing, { isBetweenSites });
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

  #receive(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    this.#silentMs = 0;
    try {
      this.#reader.push(bytes);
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
    let [remainingBytes, completeFrames] = [maxBatchBytes, 0];
    for (const outgoing of this.#unsent) {
      const { pieces } = outgoing;
      while (remainingBytes > 0 && pieces.length > 0) {
        outgoing.hasBegun = true;
        const piece = pieces.pop() as Uint8Array;
        if (piece.byteLength > remainingBytes) pieces.push(piece.subarray(remainingBytes));
        batch.push(piece.byteLength > remainingBytes ? piece.subarray(0, remainingBytes) : piece);
        remainingBytes -= piece.byteLength;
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
