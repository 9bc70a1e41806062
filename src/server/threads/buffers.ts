/**
 * Sends the bytes of a body to another thread and receives them there. Flow control is credit-based: the receiver
 * grants more credit as it reads, so unread data is limited to about one window.
 */
import { assert } from '../../base/assert.ts';
import type { CopysetError } from '../../base/errors.ts';
import type { Piece } from '../../store/object/store.ts';
import {
  bytesOf,
  costOf,
  deserializeError,
  type Sender,
  type SerializedPiece,
  type StreamMessage,
  serializeError,
  windowBytes,
} from './messages.ts';
import type { SharedPieces } from './pieces.ts';

type SourceParts = {
  readonly id: number;
  readonly outbox: Sender<StreamMessage>;
  readonly sharedPieces: SharedPieces;
  /** Called after the last buffer; its result is sent with `end`. */
  readonly finish?: () => Promise<unknown>;
  /** Called when nothing more will be sent. */
  readonly onOver?: () => void;
};

export class BufferSender {
  #pieces: AsyncIterable<Piece>;
  readonly #parts: SourceParts;
  #credit = 0;
  #hasStarted = false;
  #isStopped = false;
  #wake: (() => void) | undefined;

  constructor(pieces: AsyncIterable<Piece>, parts: SourceParts) {
    this.#pieces = pieces;
    this.#parts = parts;
  }

  /** Adds credit. The first call starts the transfer, and reads from `instead` if that is given. */
  give(credit: number, instead?: () => AsyncIterable<Piece>): void {
    this.#credit += credit;
    if (!this.#hasStarted && instead !== undefined) this.#pieces = instead();
    this.#wake?.();
    if (this.#hasStarted || this.#isStopped) return;
    this.#hasStarted = true;
    void this.#run();
  }

  /** Stops the transfer, and closes the source if it was never read. */
  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#wake?.();
    if (this.#hasStarted) return;
    void this.#pieces[Symbol.asyncIterator]().return?.();
    this.#parts.onOver?.();
  }

  /** Sends all pieces. Never rejects, because errors are sent to the other thread. */
  async #run(): Promise<void> {
    const { id, outbox, onOver } = this.#parts;
    try {
      for await (const piece of this.#pieces) {
        await this.#send(piece);
        if (!(await this.#canContinue())) break;
      }
      if (!this.#isStopped) outbox.add({ kind: 'end', id, ...(await this.#last()) });
    } catch (error) {
      if (!this.#isStopped) outbox.add({ kind: 'broken', id, error: serializeError(error) });
    }
    onOver?.();
  }

  async #send(original: Piece): Promise<void> {
    const { id, sharedPieces, outbox } = this.#parts;
    if (this.#isStopped) {
      original.release();
      return;
    }
    for (const piece of sharedPieces.serialize(original)) {
      outbox.add({ kind: 'piece', id, piece }, memoryOf(piece));
      this.#credit -= costOf(bytesOf(piece));
      if (!(await this.#canContinue())) return;
    }
  }

  /** Waits for credit. Returns false if the transfer was stopped. */
  async #canContinue(): Promise<boolean> {
    while (this.#credit <= 0 && !this.#isStopped) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      await promise;
    }
    return !this.#isStopped;
  }

  async #last(): Promise<Pick<Extract<StreamMessage, { kind: 'end' }>, 'last' | 'failure'>> {
    try {
      return { last: await this.#parts.finish?.() };
    } catch (error) {
      return { failure: serializeError(error) };
    }
  }
}

/** Returns the memory to transfer with a message. Only copied pieces are transferred; the others are shared. */
function memoryOf(piece: SerializedPiece): readonly ArrayBuffer[] {
  return piece.kind === 'value' ? [piece.bytes.buffer as ArrayBuffer] : [];
}

type NextPiece<T> = IteratorResult<T, undefined>;
type End = Extract<StreamMessage, { kind: 'end' }>;

const ended: NextPiece<never> = { done: true, value: undefined };

type ReceiverOptions<T extends Piece> = {
  readonly id: number;
  /** Converts a received piece for the reader. */
  readonly receive: (serialized: SerializedPiece) => T;
  readonly outbox: Sender<StreamMessage>;
  /** Called when nothing more will arrive. */
  readonly onOver?: () => void;
};

export class BufferReceiver<T extends Piece> implements AsyncIterable<T>, AsyncIterator<T, undefined> {
  readonly #parts: ReceiverOptions<T>;
  readonly #pieces: T[] = [];
  /** The credit that has not been granted to the sender yet. */
  #newCredit = windowBytes;
  #end: End | undefined;
  #failure: CopysetError | undefined;
  #isOver = false;
  #acceptsFileRanges = false;
  #waiting: PromiseWithResolvers<NextPiece<T>> | undefined;

  constructor(parts: ReceiverOptions<T>) {
    this.#parts = parts;
  }

  [Symbol.asyncIterator](): AsyncIterator<T, undefined> {
    return this;
  }

  /** Call this before the first read to receive file ranges as well as buffers. */
  acceptFileRanges(): this {
    this.#acceptsFileRanges = true;
    return this;
  }

  async next(): Promise<NextPiece<T>> {
    const piece = this.#pieces.shift();
    if (piece !== undefined) return this.#deliver(piece);
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isOver) return ended;
    this.#giveCredit();
    this.#waiting = Promise.withResolvers();
    return await this.#waiting.promise;
  }

  /** Releases unread data and stops the sender. */
  async return(): Promise<NextPiece<T>> {
    if (!this.#isOver) this.#parts.outbox.add({ kind: 'stop', id: this.#parts.id });
    this.#discard();
    this.#finish();
    return ended;
  }

  push(serialized: SerializedPiece): void {
    const piece = this.#parts.receive(serialized);
    if (this.#isOver) piece.release();
    else if (this.#waiting === undefined) this.#pieces.push(piece);
    else this.#settle(({ resolve }) => resolve(this.#deliver(piece)));
  }

  end(end: End): void {
    this.#end = end;
    this.#finish();
  }

  fail(error: CopysetError): void {
    if (this.#isOver) return;
    this.#failure = error;
    this.#settle(({ reject }) => reject(error));
    this.#finish();
  }

  /** Returns the result of the sender's `finish`, or rejects if `finish` failed. */
  async last(): Promise<unknown> {
    assert(this.#end !== undefined, 'the result is available after the last buffer');
    if (this.#end.failure !== undefined) throw deserializeError(this.#end.failure);
    return this.#end.last;
  }

  #deliver(piece: T): NextPiece<T> {
    this.#newCredit += costOf('span' in piece ? piece.span.bytes : piece.bytes.byteLength);
    this.#giveCredit();
    return { done: false, value: piece };
  }

  /** Grants credit in portions of at least half a window, to send few messages. */
  #giveCredit(): void {
    if (this.#newCredit < windowBytes / 2 || this.#isOver) return;
    const { id, outbox } = this.#parts;
    outbox.add({ kind: 'draw', id, credit: this.#newCredit, fileRanges: this.#acceptsFileRanges });
    this.#newCredit = 0;
  }

  #discard(): void {
    for (const piece of this.#pieces.splice(0)) piece.release();
  }

  #finish(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#settle(({ resolve }) => resolve(ended));
    this.#parts.onOver?.();
  }

  #settle(act: (waiting: PromiseWithResolvers<NextPiece<T>>) => void): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (waiting !== undefined) act(waiting);
  }
}
