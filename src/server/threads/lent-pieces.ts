/**
 * Passes the pieces of a download (store/replica/piece.ts) to another thread, one at a time and without their bytes.
 *
 * 1. The borrower sends `borrow`. The lender answers with `lent`, or with `exhausted` at the end or after an error.
 * 2. The borrower sends `return` with its outcome. The lender may ask for that with `recall`.
 * 3. The borrower sends `leave` if it wants no more. It then uses no piece, even one that is still on its way.
 */

import { assert } from '../../base/assert.ts';
import { type CopysetError, throwIfBug } from '../../base/errors.ts';
import { freeMemory } from '../../base/memory/block-memory.ts';
import type { Description, Outcome, Piece, PieceOptions } from '../../store/replica/piece.ts';
import { type BorrowerMessage, deserializeError, type LenderMessage, type Sender, serializeError } from './messages.ts';

/** `onOver` is called when the download has ended on this side. */
type Link<M> = { readonly id: number; readonly outbox: Sender<M>; readonly onOver: () => void };
type Open = (options?: PieceOptions) => AsyncIterable<Piece>;

export class PieceLender {
  readonly #open: Open;
  readonly #link: Link<LenderMessage>;
  #pieces: AsyncIterator<Piece> | undefined;
  #lent: Piece | undefined;
  #closing: Promise<unknown> | undefined;

  constructor(open: Open, link: Link<LenderMessage>) {
    this.#open = open;
    this.#link = link;
  }

  get isLending(): boolean {
    return this.#lent !== undefined;
  }

  take(message: BorrowerMessage): void {
    if (message.kind === 'borrow') void this.#lendNext(message.options);
    else if (message.kind === 'return') this.#release(message.outcome);
    else void this.close();
  }

  /** Call this only when the borrower has left, or its thread has exited. */
  close(): Promise<unknown> {
    this.#release();
    this.#pieces ??= this.#open()[Symbol.asyncIterator]();
    this.#closing ??= Promise.resolve(this.#pieces.return?.()).catch(throwIfBug).finally(this.#link.onOver);
    return this.#closing;
  }

  #release(outcome?: Outcome): void {
    this.#lent?.release(outcome);
    this.#lent = undefined;
  }

  /** Never rejects, because errors are sent to the borrower. */
  async #lendNext(options: PieceOptions): Promise<void> {
    const { id, outbox, onOver } = this.#link;
    try {
      this.#pieces ??= this.#open(options)[Symbol.asyncIterator]();
      const next = await this.#pieces.next();
      if (next.done !== true) return this.#closing === undefined ? this.#lend(next.value) : next.value.release();
      outbox.add({ kind: 'exhausted', id });
    } catch (error) {
      outbox.add({ kind: 'exhausted', id, error: serializeError(error) });
    }
    onOver();
  }

  #lend(piece: Piece): void {
    const { id, outbox } = this.#link;
    const { release: _, onRecall: __, ...description } = piece;
    this.#lent = piece;
    piece.onRecall?.(() => outbox.add({ kind: 'recall', id }));
    if ('bytes' in description && !(description.bytes.buffer instanceof SharedArrayBuffer)) {
      // A message would otherwise copy all the memory behind the view, and do so twice.
      const bytes = new Uint8Array(description.bytes);
      outbox.add({ kind: 'lent', id, description: { ...description, bytes } }, [bytes.buffer]);
    } else outbox.add({ kind: 'lent', id, description });
  }
}

type Next = IteratorResult<Piece, undefined>;
const ended: Next = { done: true, value: undefined };

export class PieceBorrower {
  readonly #link: Link<BorrowerMessage>;
  #waiting: PromiseWithResolvers<Next> | undefined;
  #held: { onRecall?: () => void } | undefined;
  #failure: CopysetError | undefined;
  #wantsMore = true;
  #isOver = false;

  constructor(link: Link<BorrowerMessage>) {
    this.#link = link;
  }

  pieces({ sendsFiles }: PieceOptions = {}): AsyncIterable<Piece> {
    const leave = async () => {
      this.#leave();
      return ended;
    };
    return {
      [Symbol.asyncIterator]: () => ({ next: () => this.#next({ sendsFiles, thread: 'data' }), return: leave }),
    };
  }

  take(message: LenderMessage): void {
    if (this.#isOver) return;
    if (message.kind === 'lent') this.#waiting?.resolve({ value: this.#pieceOf(message.description) });
    else if (message.kind === 'recall') this.#held?.onRecall?.();
    else this.end(message.error && deserializeError(message.error));
  }

  end(failure?: CopysetError): void {
    this.#isOver = true;
    this.#failure = failure;
    if (failure === undefined) this.#waiting?.resolve(ended);
    else this.#waiting?.reject(failure);
    this.#link.onOver();
  }

  #next(options: PieceOptions): Promise<Next> {
    if (this.#isOver) return this.#failure === undefined ? Promise.resolve(ended) : Promise.reject(this.#failure);
    this.#link.outbox.add({ kind: 'borrow', id: this.#link.id, options });
    this.#waiting = Promise.withResolvers();
    return this.#waiting.promise;
  }

  #leave(): void {
    this.#wantsMore = false;
    if (this.#isOver || this.#held !== undefined) return;
    this.#link.outbox.add({ kind: 'leave', id: this.#link.id });
    this.end();
  }

  #pieceOf(description: Description): Piece {
    const held: { onRecall?: () => void } = {};
    this.#held = held;
    const release = (outcome?: Outcome) => {
      assert(this.#held === held, 'a piece is released only once');
      this.#held = undefined;
      if ('bytes' in description) freeMemory(description.bytes.buffer);
      this.#link.outbox.add({ kind: 'return', id: this.#link.id, outcome });
      if (!this.#wantsMore) this.#leave();
    };
    const onRecall = (listener: () => void) => {
      held.onRecall = listener;
    };
    return { ...description, release, onRecall };
  }
}
