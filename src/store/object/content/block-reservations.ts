/**
 * Reserves the memory for the blocks of one upload, one block at a time.
 *
 * A slow client would hold a whole block's memory for minutes. If other requests are waiting for memory, a slow upload
 * therefore returns the memory that it has not filled, and stores the rest of the current block as several short
 * blocks. The next block starts at its usual offset, so deduplication works again from that point on.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { acquireMemory, type BodyPermit } from '../../../base/async/turns.ts';
import type { ObjectContext } from '../context.ts';
import type { Body } from '../store.ts';
import { blockEnd, type Sections } from '../tensors/boundaries.ts';

/**
 * An upload counts as slow if it receives fewer than `bytes` during this many checks, which is about half a second.
 * Counting checks instead of time keeps a busy server from blaming its clients: the checks then run late, and between
 * any two of them the server has read from the connection.
 */
const slow = { bytes: 2 ** 20, checks: 32, checkEveryMs: 15 };
const shortBlockBytes = 256 * 1024;
/** An upload that receives even less keeps only this much unfilled memory, so that all connections together fit. */
const stalledBytes = 16 * 1024;

type StoredBody = Pick<Body, 'buffers' | 'declaredBytes'>;

export class BlockReservations {
  /** The size of the block that is being received. It can shrink, but never below what has arrived. */
  blockBytes = 0;
  /** Whether a block was cut short because the client was slow. */
  hasShortened = false;
  readonly #context: ObjectContext;
  readonly #body: StoredBody;
  readonly #options: CallOptions & { readonly blockBytes: number };
  /** The offset of the current block in the body. */
  #offset = 0;
  /** Where the current block ends unless the client is slow. */
  #boundary = 0;
  #sections: Sections = [];
  #receivedBytes = 0;
  #isSlow = false;
  #waitsForServer = false;
  #stopWatching: (() => void) | undefined;

  /** `options.blockBytes` is the usual size of a block. */
  constructor(context: ObjectContext, body: StoredBody, options: CallOptions & { readonly blockBytes: number }) {
    this.#context = context;
    this.#body = body;
    this.#options = options;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** Whether more of the body may still arrive. */
  get expectsMore(): boolean {
    return this.#receivedBytes < (this.#body.declaredBytes ?? Infinity);
  }

  countReceived(bytes: number): void {
    this.#receivedBytes += bytes;
  }

  /** Waits for work of the server that delays reading. That time does not count against the client. */
  async waitForServer(work: Promise<void>): Promise<void> {
    this.#waitsForServer = true;
    try {
      await work;
    } finally {
      this.#waitsForServer = false;
    }
  }

  /**
   * Reserves memory for the next block, or returns undefined after the last block. Only the first call can reject with
   * `busy`.
   */
  async next(): Promise<BodyPermit | undefined> {
    const { blockBytes: usualBytes, signal } = this.#options;
    this.#offset += this.blockBytes;
    const isFirst = this.#offset === 0;
    const bytesLeft = (this.#body.declaredBytes ?? Infinity) - this.#offset;
    if (this.#offset === this.#boundary) this.#isSlow = false;
    this.#boundary = blockEnd(this.#sections, usualBytes, this.#offset);
    const untilBoundary = this.#boundary - this.#offset;
    this.blockBytes = this.#isSlow ? Math.min(untilBoundary, shortBlockBytes) : untilBoundary;
    if (bytesLeft <= 0 && !isFirst) return undefined;
    const bytes = Math.max(1, Math.min(bytesLeft, this.blockBytes));
    const permit = await acquireMemory(this.#context, bytes, { waitsFor: 'client', isFirst, signal });
    this.#body.buffers.grant?.(bytes);
    if (bytes > stalledBytes) this.#watch(permit, bytes);
    return permit;
  }

  /** Cuts the rest of the body at these sections. Call it before cutting the piece in which the first one ends. */
  follow(sections: Sections): void {
    this.#sections = sections;
    this.#boundary = blockEnd(sections, this.#options.blockBytes, this.#offset);
    const bytes = this.#boundary - this.#offset;
    if (bytes >= this.blockBytes) return;
    // All bytes of the block have arrived, so there is no slow client to watch.
    this.endBlock();
    const grantedBytes = Math.min(this.blockBytes, (this.#body.declaredBytes ?? Infinity) - this.#offset);
    this.#body.buffers.grant?.(bytes - grantedBytes);
    this.blockBytes = bytes;
  }

  /** Call this when the current block is complete or the body has failed. */
  endBlock(): void {
    this.#stopWatching?.();
    this.#stopWatching = undefined;
  }

  #watch(permit: BodyPermit, bytes: number): void {
    const { clock, memory } = this.#context;
    let [checks, before, reservedBytes] = [0, this.#receivedBytes, bytes];
    const check = () => {
      if (!this.#waitsForServer) checks += 1;
      if (checks === slow.checks) {
        const newBytes = this.#receivedBytes - before;
        if (newBytes < slow.bytes && memory.waiting > 0)
          reservedBytes = this.#shorten(
            permit,
            reservedBytes,
            newBytes < stalledBytes ? stalledBytes : shortBlockBytes,
          );
        checks = 0;
        before = this.#receivedBytes;
      }
      this.#stopWatching = clock.timer(slow.checkEveryMs, check);
    };
    this.#stopWatching = clock.timer(slow.checkEveryMs, check);
  }

  /** Ends the block at the next multiple of `unitBytes`. Returns the bytes that stay reserved. */
  #shorten(permit: BodyPermit, reservedBytes: number, unitBytes: number): number {
    const filledBytes = this.#receivedBytes - this.#offset;
    const keptBytes = (Math.floor(filledBytes / unitBytes) + 1) * unitBytes;
    if (keptBytes >= reservedBytes) return reservedBytes;
    this.#isSlow = true;
    this.hasShortened = true;
    this.blockBytes = keptBytes;
    this.#body.buffers.grant?.(keptBytes - reservedBytes);
    permit.shrinkTo(keptBytes);
    return keptBytes;
  }
}
