/**
 * The half of a download that decides. It lends one piece at a time, and continues where the reader has stopped.
 *
 * - After a fault, the rest of that part is read from the volumes, which finds another copy if necessary.
 * - The client is charged for the bytes that wait for its socket. While memory is short, it gets smaller slices.
 * - A download normally holds the block that is being sent and the next few. If the client is slow while memory is
 *   scarce, it loses them, even during a write that may never end. It continues with one small range at a time, whose
 *   size doubles for as long as the client keeps up.
 */

import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { noPermit, type Permit } from '../../../base/async/semaphore.ts';
import { KiB } from '../../../base/units.ts';
import {
  costOfSlice,
  lengthOf,
  maxSliceBytes,
  minSliceBytes,
  type Outcome,
  type Piece,
  type PieceOptions,
  smallRangeBytes,
} from '../../replica/piece.ts';
import type { FetchedPiece, Window } from '../content/read-content.ts';
import type { ObjectContext } from '../context.ts';

type LendContext = Pick<ObjectContext, 'clock' | 'memory' | 'countLent'>;

export type LendOptions = CallOptions &
  PieceOptions & {
    /** Resolves with true if reading the rest again may succeed after this error. */
    readonly recover?: (error: unknown) => Promise<boolean>;
    /** The reader is the server itself. No socket can stall it, so it is neither watched nor charged for its slice. */
    readonly isInternal?: boolean;
    readonly isEncrypted?: boolean;
  };

type Read = (part: Window) => AsyncGenerator<FetchedPiece>;

const slowBytesPerMs = KiB;
export const checkEveryMs = 250;
/**
 * After this time, a piece is recalled even if memory is plentiful. Pieces keep files open, so a slow client would
 * otherwise keep a volume from closing, and the space of deleted segments in use, for hours.
 */
const maxLoanMs = 5_000;

/** Lends what `read` yields for the window. `read` may be called several times, for parts of the window. */
export function lendPieces(
  context: LendContext,
  window: Window,
  read: Read,
  options: LendOptions,
): AsyncGenerator<Piece> {
  return new Lender(context, window, options).run(read);
}

class Lender {
  readonly #context: LendContext;
  readonly #window: Window;
  readonly #options: LendOptions;
  /** The reader has everything before this position. */
  #from: number;
  #rangeBytes = Number.POSITIVE_INFINITY;
  #followsFault = false;
  #upcoming: AsyncGenerator<FetchedPiece> | undefined;

  constructor(context: LendContext, window: Window, options: LendOptions) {
    this.#context = context;
    this.#window = window;
    this.#options = options;
    this.#from = window.from;
  }

  async *run(read: Read): AsyncGenerator<Piece> {
    while (this.#from < this.#window.to) {
      const [from, followsFault] = [this.#from, this.#followsFault];
      const to = Math.min(this.#window.to, from + this.#rangeBytes);
      this.#rangeBytes *= 2;
      this.#followsFault = false;
      this.#upcoming = read({ ...this.#window, from, to, followsFault, hasBegun: this.#hasBegun });
      try {
        for await (const piece of this.#upcoming) yield* this.#lend(piece);
        assert(this.#upcoming === undefined || this.#from === to, 'the blocks of an object contain all its bytes');
      } catch (error) {
        if ((await this.#options.recover?.(error)) !== true) throw error;
      }
    }
  }

  get #hasBegun(): boolean {
    return this.#window.hasBegun === true || this.#from > this.#window.from;
  }

  /** A piece that was recalled from a fast client is lent again. */
  async *#lend(piece: FetchedPiece): AsyncGenerator<Piece> {
    using loan = new Loan(piece);
    const [thread, source] = [this.#options.thread ?? 'main', loan.holdsMemory ? 'memory' : 'file'] as const;
    using _counted = { [Symbol.dispose]: () => this.#context.countLent?.(thread, source, loan.end) };
    const start = this.#from;
    while (loan.canContinue) {
      const sliceBytes = this.#tryReserve(loan) ?? (await this.#reserve(loan));
      using _ = this.#watch(loan);
      yield loan.lend(sliceBytes);
      assert(!loan.isOut && loan.outcome !== undefined, 'a piece has an outcome before the next one is requested');
      loan.slices.release();
      this.#from = start + loan.end;
    }
    this.#followsFault = loan.hasFault;
    if (loan.end < loan.bytes) this.#dropUpcoming();
  }

  /** Releases the pieces that were fetched ahead. This cannot fail, because their generator waits at a `yield`. */
  #dropUpcoming(): void {
    void this.#upcoming?.return(undefined);
    this.#upcoming = undefined;
  }

  #costOf(loan: Loan, sliceBytes: number): number {
    return Math.min(costOfSlice(Math.min(sliceBytes, loan.bytes), this.#options), this.#context.memory.maxBytes);
  }

  /** Returns the size of the slices, or undefined if the reader has to wait for memory. */
  #tryReserve(loan: Loan): number | undefined {
    const { memory } = this.#context;
    loan.slices = noPermit;
    if (loan.isDirect || this.#options.isInternal) return maxSliceBytes;
    for (const sliceBytes of memory.inUse < memory.capacity * (3 / 4)
      ? [maxSliceBytes, minSliceBytes]
      : [minSliceBytes]) {
      loan.slices = memory.tryAcquire(this.#costOf(loan, sliceBytes)) ?? noPermit;
      if (loan.slices !== noPermit) return sliceBytes;
    }
    // Downloads that hold memory could wait for each other forever, so the piece's own reservation has to do.
    return loan.holdsMemory ? minSliceBytes : undefined;
  }

  async #reserve(loan: Loan): Promise<number> {
    const { memory } = this.#context;
    const [bytes, call] = [this.#costOf(loan, minSliceBytes), { signal: this.#options.signal }];
    this.#dropUpcoming();
    loan.slices = await (this.#hasBegun ? memory.acquireMore(bytes, call) : memory.acquire(bytes, call));
    return minSliceBytes;
  }

  /** A recall shows how far the client has come. One that then asks for no more has stalled. */
  #watch(loan: Loan): Disposable | undefined {
    if (this.#options.isInternal || this.#window.to - this.#window.from <= 2 * smallRangeBytes) return undefined;
    const { clock, memory } = this.#context;
    const [sinceMs, from] = [clock.monotonicMs(), loan.end];
    const isLate = (end: number) => end - from < (clock.monotonicMs() - sinceMs) * slowBytesPerMs;
    let isRecalled = false;
    const check = () => {
      cancel = clock.timer(checkEveryMs, check);
      if (memory.inUse < memory.capacity / 4 && clock.monotonicMs() - sinceMs < maxLoanMs) return;
      if (isRecalled && (!loan.isOut || isLate(loan.bytes))) this.#slowDown(loan);
      isRecalled = true;
      loan.recall();
    };
    let cancel = clock.timer(checkEveryMs, check);
    const stop = () => {
      cancel();
      if (isRecalled && isLate(loan.end)) this.#slowDown(loan);
    };
    return { [Symbol.dispose]: stop };
  }

  #slowDown(loan: Loan): void {
    this.#rangeBytes = smallRangeBytes;
    this.#dropUpcoming();
    if (!loan.isOut && loan.bytes > smallRangeBytes) loan.dropPiece(this.#costOf(loan, minSliceBytes));
  }
}

/** A fetched piece, which is released only when both the lender and the reader are done with it. */
class Loan {
  readonly bytes: number;
  /** Whether the reader has the piece now. */
  isOut = false;
  outcome: Outcome | undefined;
  /** The reservation for the reader's slice. */
  slices: Permit = noPermit;
  readonly #piece: FetchedPiece;
  #onRecall: (() => void) | undefined;
  #isDropped = false;
  #isOver = false;

  constructor(piece: FetchedPiece) {
    this.#piece = piece;
    this.bytes = lengthOf(piece);
  }

  get end(): number {
    return this.outcome?.end ?? 0;
  }

  get hasFault(): boolean {
    return this.outcome?.fault !== undefined;
  }

  get canContinue(): boolean {
    return this.end < this.bytes && !this.hasFault && !this.#isDropped;
  }

  get isDirect(): boolean {
    return 'span' in this.#piece && this.#piece.isDirect;
  }

  get holdsMemory(): boolean {
    return this.#piece.releaseExcept !== undefined;
  }

  lend(sliceBytes: number): Piece {
    const { releaseExcept: _, ...piece } = this.#piece;
    const release = (outcome?: Outcome) => {
      assert(this.isOut, 'a piece is released only once');
      this.isOut = false;
      this.#onRecall = undefined;
      this.outcome = outcome;
      if (this.#isOver) this[Symbol.dispose]();
    };
    const onRecall = (listener: () => void) => {
      this.#onRecall = listener;
    };
    this.isOut = true;
    return { ...piece, sliceBytes, from: this.end, release, onRecall };
  }

  recall(): void {
    this.#onRecall?.();
  }

  /** If the reader's slice has no reservation of its own, it inherits `keptBytes` from that of the piece. */
  dropPiece(keptBytes: number): void {
    if (this.#isDropped) return;
    this.#isDropped = true;
    const { releaseExcept } = this.#piece;
    if (this.slices === noPermit && releaseExcept !== undefined) this.slices = releaseExcept(keptBytes, this.outcome);
    else this.#piece.release(this.outcome);
  }

  [Symbol.dispose](): void {
    this.#isOver = true;
    if (this.isOut) return;
    this.dropPiece(0);
    this.slices.release();
  }
}
