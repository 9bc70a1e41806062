/**
 * Copies the body of a forwarded request or of its reply to another thread.
 *
 * The receiver grants credit with `draw` as it reads, so unread data is limited to about one window. It gives up with
 * `stop`. The sender sends `buffer` messages, followed by `end` or `broken`.
 *
 * lent-pieces.ts would take a round trip for each buffer, and these are as small as a TLS record.
 */
import type { Permit } from '../../base/async/semaphore.ts';
import type { CopysetError } from '../../base/errors.ts';
import { freeMemory } from '../../base/memory/block-memory.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import { TeamPlaces } from '../../base/teams/team-places.ts';
import { type Sender, type StreamMessage, serializeError } from './messages.ts';

/** The limit for data that was sent but not read yet. */
const windowBytes = 2 ** 20;

/**
 * No budget covers unread data, so each data thread has only a few windows in each direction. Any other stalled body
 * stays with its sender, and keeps counting among the forwarded requests of its team.
 */
export function newWindows(): TeamPlaces {
  return new TeamPlaces('windows of forwarded bodies', 32);
}

/** Each buffer costs extra credit, so that the window also limits the number of small ones. */
function costOf(bytes: number): number {
  return bytes + 1024;
}

type SenderOptions = {
  readonly id: number;
  readonly outbox: Sender<StreamMessage>;
  /** Called when nothing more will be sent. */
  readonly onOver?: () => void;
};

export class BufferSender {
  readonly #buffers: AsyncIterable<PooledBuffer>;
  readonly #deps: SenderOptions;
  #credit = 0;
  #hasStarted = false;
  #isStopped = false;
  #wake: (() => void) | undefined;

  constructor(buffers: AsyncIterable<PooledBuffer>, deps: SenderOptions) {
    this.#buffers = buffers;
    this.#deps = deps;
  }

  /** Adds credit. The first call starts the transfer. */
  grant(credit: number): void {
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
    void this.#buffers[Symbol.asyncIterator]().return?.();
    this.#deps.onOver?.();
  }

  /** Sends all buffers. Never rejects, because errors are sent to the other thread. */
  async #run(): Promise<void> {
    const { id, outbox, onOver } = this.#deps;
    try {
      for await (const buffer of this.#buffers) {
        this.#send(buffer);
        if (!(await this.#canContinue())) break;
      }
      if (!this.#isStopped) outbox.add({ kind: 'end', id });
    } catch (error) {
      if (!this.#isStopped) outbox.add({ kind: 'broken', id, error: serializeError(error) });
    }
    onOver?.();
  }

  #send(buffer: PooledBuffer): void {
    const { id, outbox } = this.#deps;
    const bytes = new Uint8Array(buffer.bytes);
    buffer.release();
    this.#credit -= costOf(bytes.byteLength);
    if (!this.#isStopped) outbox.add({ kind: 'buffer', id, bytes }, [bytes.buffer]);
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

type NextBuffer = IteratorResult<PooledBuffer, undefined>;

const ended: NextBuffer = { done: true, value: undefined };

type ReceiverOptions = {
  readonly id: number;
  readonly outbox: Sender<StreamMessage>;
  /** Until this returns a window, each buffer is requested when the reader waits for it. */
  readonly takeWindow: () => Permit | undefined;
  /** Called when nothing more will arrive. */
  readonly onOver?: () => void;
};

export class BufferReceiver implements AsyncIterable<PooledBuffer>, AsyncIterator<PooledBuffer, undefined> {
  readonly #deps: ReceiverOptions;
  readonly #buffers: PooledBuffer[] = [];
  /** The credit that has not been granted to the sender yet. */
  #newCredit = 1;
  /** It is released when all data is read. */
  #window: Permit | undefined;
  #failure: CopysetError | undefined;
  #isOver = false;
  #waiting: PromiseWithResolvers<NextBuffer> | undefined;

  constructor(deps: ReceiverOptions) {
    this.#deps = deps;
  }

  [Symbol.asyncIterator](): AsyncIterator<PooledBuffer, undefined> {
    return this;
  }

  async next(): Promise<NextBuffer> {
    const buffer = this.#buffers.shift();
    if (buffer !== undefined) return this.#deliver(buffer);
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isOver) return ended;
    if (this.#window === undefined) {
      this.#window = this.#deps.takeWindow();
      if (this.#window !== undefined) this.#newCredit += windowBytes;
    }
    if (this.#window === undefined || this.#isCreditDue) this.#grantCredit();
    this.#waiting = Promise.withResolvers();
    return await this.#waiting.promise;
  }

  /** Releases unread data and stops the sender. */
  async return(): Promise<NextBuffer> {
    if (!this.#isOver) this.#deps.outbox.add({ kind: 'stop', id: this.#deps.id });
    this.#discard();
    this.#finish();
    return ended;
  }

  push(bytes: Uint8Array): void {
    const buffer = { bytes, release: () => freeMemory(bytes.buffer) };
    if (this.#isOver) buffer.release();
    else if (this.#waiting === undefined) this.#buffers.push(buffer);
    else this.#settle(({ resolve }) => resolve(this.#deliver(buffer)));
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

  #deliver(buffer: PooledBuffer): NextBuffer {
    this.#newCredit += costOf(buffer.bytes.byteLength);
    if (this.#isOver) this.#finish();
    else if (this.#isCreditDue) this.#grantCredit();
    return { done: false, value: buffer };
  }

  /** Credit is granted in portions of at least half a window, to send few messages. */
  get #isCreditDue(): boolean {
    return this.#window !== undefined && this.#newCredit >= windowBytes / 2;
  }

  #grantCredit(): void {
    const { id, outbox } = this.#deps;
    outbox.add({ kind: 'draw', id, credit: this.#newCredit });
    this.#newCredit = 0;
  }

  #discard(): void {
    for (const buffer of this.#buffers.splice(0)) buffer.release();
  }

  #finish(): void {
    if (this.#buffers.length === 0) this.#window?.release();
    if (this.#isOver) return;
    this.#isOver = true;
    this.#settle(({ resolve }) => resolve(ended));
    this.#deps.onOver?.();
  }

  #settle(act: (waiting: PromiseWithResolvers<NextBuffer>) => void): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (waiting !== undefined) act(waiting);
  }
}
