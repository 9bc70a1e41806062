/**
 * The main thread's end of a block connection. The socket is in block-sockets.ts, usually in another thread.
 * Memory that this thread was given stays held until it reports that it is done, however early the connection closes.
 * The calls do not wait for that report, because those of a hung thread would keep their repetitions out of the budget.
 *
 *   waiting for its socket -> opening -> open -> closed -> (the thread's last report) -> all memory released
 */
import { assert } from '../../../base/assert.ts';
import { totalBytes } from '../../../base/bytes.ts';
import { CopysetError, fromWire, toCopysetError } from '../../../base/errors.ts';
import { hold } from '../../../base/memory/block-memory.ts';
import { MiB } from '../../../base/units.ts';
import { handshakeTimeoutMs, type SocketTiming } from '../framed-socket.ts';
import type { SmallFrame } from '../frames.ts';
import { type BodySink, type Frame, maxInlineBytes, violation } from '../frames.ts';
import { type Arrival, noteArrivalChecksums } from './arrival-checksums.ts';
import type { BlockThreads } from './block-threads.ts';
import type { Command, Opening, Report } from './messages.ts';

/** The thread gets no further frame while it has this much. The other frames wait here, and can be withdrawn. */
const maxHandedBytes = 4 * MiB;

export type BlockHead = Extract<Report, { kind: 'head' }>['head'];

type BlockConnectionOptions = SocketTiming & {
  readonly threads: BlockThreads;
  /** Returns shared memory for the body, or undefined to skip it. An error closes the connection. */
  readonly onFrame: (head: BlockHead) => BodySink | undefined;
  readonly onClose: (reason: CopysetError) => void;
  /** Only for a connection between sites; see `Opening`. */
  readonly betweenSites?: {
    readonly maxUnansweredFrames: number;
    /** The other end has proven that it has the secret. */
    readonly onOpen: () => void;
    /** An error closes the connection. */
    readonly onSmallFrame: (frame: SmallFrame) => void;
  };
};

type Outgoing = { readonly bytes: number; readonly release: () => void; readonly onDone: (() => void) | undefined };

export class BlockConnection {
  readonly #options: BlockConnectionOptions;
  readonly #waiting = new Map<Frame, Outgoing>();
  /** The frames that the thread has, oldest first. */
  readonly #handed: Outgoing[] = [];
  #handedBytes = 0;
  #command: ((command: Command) => void) | undefined;
  #stopTimer: (() => void) | undefined;
  #sink: BodySink | undefined;
  #releaseSink: (() => void) | undefined;
  #hasOpened = false;
  #isClosed = false;

  constructor(options: BlockConnectionOptions) {
    this.#options = options;
  }

  get hasOpened(): boolean {
    return this.#hasOpened;
  }

  /** The time limit begins only now, because a ticket can wait behind many blocks on a slow control connection. */
  open(origin: Opening['origin'], secret: Uint8Array | undefined): void {
    if (this.#command !== undefined) throw violation('a block connection was opened twice');
    const { threads, silenceMs, clock, betweenSites } = this.#options;
    const timeoutMs = handshakeTimeoutMs(this.#options);
    this.#stopTimer = clock.timer(timeoutMs, () =>
      this.close(new CopysetError('timeout', `no block connection within ${timeoutMs} ms`)),
    );
    const opening = { origin, secret, silenceMs, maxUnansweredFrames: betweenSites?.maxUnansweredFrames };
    this.#command = threads.open(opening, (report) => this.#onReport(report));
  }

  /** Queues a frame, even before the connection is open. `onDone` is called when it is sent or given up. */
  send(frame: Frame, onDone?: () => void): void {
    const { body = [] } = frame;
    this.#waiting.set(frame, { bytes: totalBytes(body), release: hold(body), onDone });
    if (this.#isClosed) this.withdraw(frame);
    else this.#handOver();
  }

  /** Removes a frame from the queue and calls its `onDone`, unless the thread already has it. */
  withdraw(frame: Frame): void {
    const outgoing = this.#waiting.get(frame);
    this.#waiting.delete(frame);
    outgoing?.release();
    outgoing?.onDone?.();
  }

  /** No body is delivered afterwards, not even one that the thread has already received. */
  close(reason: CopysetError): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopTimer?.();
    this.#command?.({ kind: 'close' });
    for (const frame of this.#waiting.keys()) this.withdraw(frame);
    for (const { onDone } of this.#handed) onDone?.();
    this.#sink?.abandon?.();
    this.#options.onClose(reason);
  }

  #handOver(): void {
    for (const [frame, outgoing] of this.#waiting) {
      if (!this.#hasOpened || this.#handedBytes >= maxHandedBytes) return;
      this.#waiting.delete(frame);
      this.#handed.push(outgoing);
      this.#handedBytes += outgoing.bytes;
      this.#command?.({ kind: 'send', frame });
    }
  }

  #onReport(report: Report): void {
    if (this.#isClosed && report.kind !== 'closed') return;
    switch (report.kind) {
      case 'opened':
        this.#hasOpened = true;
        this.#stopTimer?.();
        this.#handOver();
        this.#options.betweenSites?.onOpen();
        break;
      case 'small':
        this.#onSmallFrame(report.frame);
        break;
      case 'sent':
        this.#onSent();
        break;
      case 'head':
        this.#onHead(report.head);
        break;
      case 'received':
        this.#onReceived(report);
        break;
      case 'closed':
        this.close(fromWire(report.reason));
        for (const { release } of this.#handed) release();
        this.#releaseSink?.();
        break;
    }
  }

  #onSmallFrame(frame: SmallFrame): void {
    try {
      this.#options.betweenSites?.onSmallFrame(frame);
    } catch (error) {
      this.close(toCopysetError(error));
    }
  }

  #onHead(head: BlockHead): void {
    try {
      if (head.bodyBytes <= maxInlineBytes) throw violation('a block connection carries a small message');
      const sink = this.#options.onFrame(head);
      this.#sink = sink;
      this.#releaseSink = sink && hold([sink.into]);
      assert(sink === undefined || sink.into.buffer instanceof SharedArrayBuffer, 'a thread fills shared memory');
      this.#command?.({
        kind: 'receive',
        destination: sink && { into: sink.into, chunksFrom: sink.chunksFrom, computesName: sink.computesName },
      });
    } catch (error) {
      this.close(toCopysetError(error));
    }
  }

  #onReceived({ checksums, name }: Arrival): void {
    const { into, chunksFrom, done } = this.#sink as BodySink;
    this.#sink = undefined;
    this.#releaseSink?.();
    this.#releaseSink = undefined;
    noteArrivalChecksums(into, { chunksFrom, checksums, name });
    done();
  }

  #onSent(): void {
    const { bytes, release, onDone } = this.#handed.shift() as Outgoing;
    this.#handedBytes -= bytes;
    release();
    onDone?.();
    this.#handOver();
  }
}
