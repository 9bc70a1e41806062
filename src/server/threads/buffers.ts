/**
 * Copies the body of a forwarded request or of its reply to another thread. Flow control is credit-based: the receiver
 * grants more credit as it reads, so unread data is limited to about one window.
 */
import type { Permit } from '../../base/async/semaphore.ts';
import { freeMemory } from '../../base/block-memory.ts';
import type { PooledBuffer } from '../../base/byte-source.ts';
import type { CopysetError } from '../../base/errors.ts';
import { costOf, type Sender, type StreamMessage, serializeError, windowBytes } from './messages.ts';

type SourceParts = {
  readonly id: number;
  readonly outbox: Sender<StreamMessage>;
  /** Called when nothing more will be sent. */
  readonly onOver?: () => void;
};

export class BufferSender {
  readonly #pieces: AsyncIterable<PooledBuffer>;
  readonly #parts: SourceParts;
  #credit = 0;
  #hasStarted = false;
  #isStopped = false;
  #wake: (() => void) | undefined;

  constructor(pieces: AsyncIterable<PooledBuffer>, parts: SourceParts) {
    this.#pieces = pieces;
    this.#parts = parts;
  }

  /** Adds credit. The first call starts the transfer. */
  give(credit: number): void {
    this.#credit += credit;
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
        this.#send(piece);
        if (!(await this.#canContinue())) break;
      }
      if (!this.#isStopped) outbox.add({ kind: 'end', id });
    } catch (error) {
      if (!this.#isStopped) outbox.add({ kind: 'broken', id, error: serializeError(error) });
    }
    onOver?.();
  }

  #send(buffer: PooledBuffer): void {
    const { id, outbox } = this.#parts;
    const bytes = new Uint8Array(buffer.bytes);
    buffer.release();
    this.#credit -= costOf(bytes.byteLength);
    if (!this.#isStopped) outbox.add({ kind: 'piece', id, bytes }, [bytes.buffer]);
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
}

type NextPiece = IteratorResult<PooledBuffer, undefined>;

const ended: NextPiece = { done: true, value: undefined };

type ReceiverOptions = {
  readonly id: number;
  readonly outbox: Sender<StreamMessage>;
  /** It is released when all data is read. Without a window, each piece is requested when the reader waits for it. */
  readonly window: Permit | undefined;
  /** Called when nothing more will arrive. */
  readonly onOver?: () => void;
};

export class BufferReceiver implements AsyncIterable<PooledBuffer>, AsyncIterator<PooledBuffer, undefined> {
  readonly #parts: ReceiverOptions;
  readonly #pieces: PooledBuffer[] = [];
  /** The credit that has not been granted to the sender yet. */
  #newCredit: number;
  #failure: CopysetError | undefined;
  #isOver = false;
  #waiting: PromiseWithResolvers<NextPiece> | undefined;

  constructor(parts: ReceiverOptions) {
    this.#parts = parts;
    this.#newCredit = parts.window === undefined ? 1 : windowBytes;
  }

  [Symbol.asyncIterator](): AsyncIterator<PooledBuffer, undefined> {
    return this;
  }

  async next(): Promise<NextPiece> {
    const piece = this.#pieces.shift();
    if (piece !== undefined) return this.#deliver(piece);
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isOver) return ended;
    if (this.#parts.window === undefined || this.#isCreditDue) this.#giveCredit();
    this.#waiting = Promise.withResolvers();
    return await this.#waiting.promise;
  }

  /** Releases unread data and stops the sender. */
  async return(): Promise<NextPiece> {
    if (!this.#isOver) this.#parts.outbox.add({ kind: 'stop', id: this.#parts.id });
    this.#discard();
    this.#finish();
    return ended;
  }

  push(bytes: Uint8Array): void {
    const piece = { bytes, release: () => freeMemory(bytes.buffer) };
    if (this.#isOver) piece.release();
    else if (this.#waiting === undefined) this.#pieces.push(piece);
    else this.#settle(({ resolve }) => resolve(this.#deliver(piece)));
  }

  end(): void {
    this.#finish();
  }

  fail(error: CopysetError): void {
    if (this.#isOver) return;
    this.#failure = error;
    this.#settle(({ reject }) => reject(error));
    this.#finish();
  }

  #deliver(piece: PooledBuffer): NextPiece {
    this.#newCredit += costOf(piece.bytes.byteLength);
    if (this.#isOver) this.#finish();
    else if (this.#isCreditDue) this.#giveCredit();
    return { done: false, value: piece };
  }

  /** Credit is granted in portions of at least half a window, to send few messages. */
  get #isCreditDue(): boolean {
    return this.#parts.window !== undefined && this.#newCredit >= windowBytes / 2;
  }

  #giveCredit(): void {
    const { id, outbox } = this.#parts;
    outbox.add({ kind: 'draw', id, credit: this.#newCredit });
    this.#newCredit = 0;
  }

  #discard(): void {
    for (const piece of this.#pieces.splice(0)) piece.release();
  }

  #finish(): void {
    if (this.#pieces.length === 0) this.#parts.window?.release();
    if (this.#isOver) return;
    this.#isOver = true;
    this.#settle(({ resolve }) => resolve(ended));
    this.#parts.onOver?.();
  }

  #settle(act: (waiting: PromiseWithResolvers<NextPiece>) => void): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (waiting !== undefined) act(waiting);
  }
}
