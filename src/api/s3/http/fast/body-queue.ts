/** Passes the pieces of a request body from the connection to the operation that reads them. */
import { afterTurn } from '../../../../base/clock.ts';
import type { CopysetError } from '../../../../base/errors.ts';
import type { PooledBuffer } from '../../../../store/object/store.ts';

export type NextPiece = IteratorResult<PooledBuffer, undefined>;

const ended: NextPiece = { done: true, value: undefined };

/** A waiting reader gets gathered pieces at once when they have this size. */
const gatheredBytes = 256 * 1024;

/**
 * Received parts of a body that have not been read yet. While the queue is full, the connection reads nothing from its
 * socket.
 */
export class BodyQueue {
  readonly #maxBytes: number;
  #buffers: PooledBuffer[] = [];
  #bytes = 0;
  #hasEnded = false;
  #isDiscarded = false;
  #failure: CopysetError | undefined;
  #willWake = false;
  #waiting: PromiseWithResolvers<NextPiece> | undefined;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#maxBytes;
  }

  /** Whether a reader is waiting for a part that has not arrived. */
  get isAwaited(): boolean {
    return this.#waiting !== undefined && this.#buffers.length === 0;
  }

  push(buffer: PooledBuffer): void {
    if (this.#isDiscarded) buffer.release();
    else this.#enqueue(buffer);
    this.#wake();
  }

  /**
   * Like `push`, but joins pieces that are adjacent in memory, and lets a reader wait until the end of this turn of the
   * event loop. TLS delivers at most 16 KiB at a time, and handling each such piece costs more than decrypting it.
   */
  gather(buffer: PooledBuffer): void {
    if (this.#isDiscarded) buffer.release();
    else if (!this.#join(buffer)) this.#enqueue(buffer);
    if (this.#bytes >= gatheredBytes) this.#wake();
    else if (this.#waiting !== undefined && !this.#willWake) this.#wakeAfterTurn();
  }

  end(): void {
    this.#hasEnded = true;
    this.#wake();
  }

  /** Rejects the pending read and releases all queued buffers. */
  fail(error: CopysetError): void {
    if (this.#hasEnded && this.#buffers.length === 0) return;
    this.#failure ??= error;
    this.discard();
    this.#settle(({ reject }) => reject(error));
  }

  /** Releases all queued buffers and every buffer that arrives later. */
  discard(): void {
    this.#isDiscarded = true;
    for (const buffer of this.#buffers.splice(0)) buffer.release();
    this.#bytes = 0;
  }

  /** Returns the next part or the end of the body, or undefined if neither has arrived yet. */
  take(): NextPiece | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    const buffer = this.#buffers.shift();
    if (buffer === undefined) return this.#hasEnded ? ended : undefined;
    this.#bytes -= buffer.bytes.byteLength;
    return { done: false, value: buffer };
  }

  /** Resolves when the next part or the end arrives. */
  wait(): Promise<NextPiece> {
    this.#waiting = Promise.withResolvers();
    return this.#waiting.promise;
  }

  #enqueue(buffer: PooledBuffer): void {
    this.#buffers.push(buffer);
    this.#bytes += buffer.bytes.byteLength;
  }

  /** Extends the last piece. Both are views of one pooled buffer, so the view that remains keeps all of it in use. */
  #join(next: PooledBuffer): boolean {
    const last = this.#buffers.at(-1);
    if (last === undefined) return false;
    const { buffer, byteOffset, byteLength } = last.bytes;
    if (next.bytes.buffer !== buffer || next.bytes.byteOffset !== byteOffset + byteLength) return false;
    const bytes = new Uint8Array(buffer, byteOffset, byteLength + next.bytes.byteLength);
    this.#buffers[this.#buffers.length - 1] = { ...last, bytes };
    this.#bytes += next.bytes.byteLength;
    next.release();
    return true;
  }

  #wakeAfterTurn(): void {
    this.#willWake = true;
    afterTurn(() => {
      this.#willWake = false;
      this.#wake();
    });
  }

  /** Gives a waiting reader the next part or the end, if either has arrived. */
  #wake(): void {
    const next = this.#waiting && this.take();
    if (next !== undefined) this.#settle(({ resolve }) => resolve(next));
  }

  #settle(act: (waiting: PromiseWithResolvers<NextPiece>) => void): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (waiting !== undefined) act(waiting);
  }
}
