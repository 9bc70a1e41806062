/**
 * Passes a request body from the callback of its socket straight to the sink of the operation. While no sink is
 * attached, the connection does not read. So the backlog has at most the rest of one read, which is about 64 KiB.
 *
 * The time of the parser and the sink is charged to the request's team. When the team or this body has had its time,
 * the sink is detached until the team's next step. See docs/decisions/data-path.md.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { currentParty } from '../../../base/async/current-team.ts';
import { type threadTime, threadTimeOf } from '../../../base/async/thread-time.ts';
import { ByteQueue, partOf } from '../../../base/byte-queue.ts';
import type { ByteSink, ByteSource } from '../../../base/byte-source.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { KiB } from '../../../base/units.ts';
import type { ClientWait } from './transport.ts';

type Feeder = {
  readonly clientWait: ClientWait;
  /** Is called whenever the body is asked for. */
  proceed(): void;
  /** Is called when `isFull` has become false. */
  resume(): void;
};

/** One body lets the event loop turn after this much work. Node would read up to 2 MiB from each socket first. */
const maxWorkMs = 2;
/** A body up to this size never waits for a step, because its request has just had its turn to start. */
const smallBytes = 4 * KiB;

export class ArrivingBody implements ByteSource {
  /** The input that has arrived after the body had failed. */
  droppedBytes = 0;
  readonly #feeder: Feeder;
  readonly #clock: Clock;
  readonly #time: typeof threadTime;
  #backlog: ByteQueue | undefined;
  #sink: ByteSink | undefined;
  #onDetached: (() => void) | undefined;
  #party = '';
  #arrivedBytes = 0;
  /** Unlike `#arrivedBytes`, this includes the framing. */
  #inputBytes = 0;
  #workedMs = 0;
  #needsStep = false;
  #hasEnded = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(feeder: Feeder, clock: Clock) {
    this.#feeder = feeder;
    this.#clock = clock;
    this.#time = threadTimeOf(clock);
  }

  /** The number of bytes that have arrived, once the body has been asked for. */
  get receivedBytes(): number {
    return this.#party === '' ? 0 : this.#arrivedBytes;
  }

  /** Whether the connection must stop reading. After a failure, it reads on and the bytes are dropped. */
  get isFull(): boolean {
    return this.#sink === undefined && !this.#hasEnded && this.#failure === undefined;
  }

  get waitsForServer(): boolean {
    return this.#needsStep;
  }

  async receive(sink: ByteSink, { signal }: CallOptions = {}): Promise<'full' | 'ended'> {
    assert(this.#sink === undefined, 'a body has one receiver at a time');
    this.#party = currentParty();
    this.#feeder.proceed();
    if (this.#arrivedBytes > smallBytes && this.#backlog?.bytes) this.#needsStep ||= this.#time.isPauseDue();
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      throwIfAborted(signal);
      if (this.#isConsumed) return 'ended';
      if (sink.wantedBytes === 0) return 'full';
      if (this.#needsStep) await this.#nextStep();
      else if (this.#backlog?.bytes) this.#writeBacklog(sink);
      else await this.#feeder.clientWait.during(this.#attach(sink, signal));
    }
  }

  /** Runs the parser, which calls `push`. The framing of tiny chunks costs far more than their bytes. */
  feed<T extends { readonly taken: number }>(availableBytes: number, parse: () => T): T {
    const isCharged = this.#party !== '';
    if (this.#sink !== undefined && this.#inputBytes + availableBytes > smallBytes) {
      this.#needsStep = this.#workedMs >= maxWorkMs || !this.#time.hasAllowance(this.#party);
      if (this.#needsStep) this.#detach();
    }
    const beganAtMs = this.#clock.monotonicMs();
    const result = parse();
    if (isCharged) this.#workedMs += this.#time.chargeSince(this.#party, beganAtMs);
    this.#inputBytes += result.taken;
    if (this.#failure !== undefined) this.droppedBytes += result.taken;
    return result;
  }

  /** Works like `feed`, for bytes without framing. */
  feedParsed(bytes: Uint8Array): void {
    this.feed(bytes.byteLength, () => {
      this.push(bytes);
      return { taken: bytes.byteLength };
    });
  }

  /** The bytes are used only during the call. This never throws, because the HTTP parser calls it. */
  push(bytes: Uint8Array): void {
    if (this.#failure !== undefined || bytes.byteLength === 0) return;
    this.#arrivedBytes += bytes.byteLength;
    try {
      this.#feeder.clientWait.received(bytes.byteLength);
      const written = this.#sink === undefined ? 0 : this.#write(this.#sink, bytes);
      if (written === bytes.byteLength) return;
      this.#backlog ??= new ByteQueue();
      this.#backlog.append(partOf(bytes, written, bytes.byteLength));
    } catch (error) {
      this.#stop(error);
    }
  }

  end(): void {
    this.#hasEnded = true;
    this.#detach();
  }

  /** Rejects the pending and all later calls of `receive`, unless the whole body has been received. */
  fail(error: CopysetError): void {
    if (!this.#isConsumed) this.#stop(error);
  }

  /** Drops the rest of the body as it arrives. */
  discard(): void {
    this.fail(new CopysetError('request.aborted', 'the request was answered before its body had arrived'));
  }

  get #isConsumed(): boolean {
    return this.#hasEnded && !this.#backlog?.bytes;
  }

  /** Returns the number of bytes that the sink got. Unless those are all, the sink is detached. */
  #write(sink: ByteSink, bytes: Uint8Array): number {
    let at = 0;
    while (at < bytes.byteLength && sink.wantedBytes > 0) {
      const part = partOf(bytes, at, sink.wantedBytes);
      at += part.byteLength;
      sink.write(part);
    }
    if (sink.wantedBytes === 0) this.#detach();
    return at;
  }

  #writeBacklog(sink: ByteSink): void {
    try {
      this.#backlog?.writeTo(sink);
    } catch (error) {
      this.#stop(error);
    }
  }

  async #nextStep(): Promise<void> {
    await this.#time.nextStep();
    this.#needsStep = false;
    this.#workedMs = 0;
  }

  /** Resolves when the sink is detached again. */
  #attach(sink: ByteSink, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const detach = () => this.#detach();
      signal?.addEventListener('abort', detach);
      this.#sink = sink;
      this.#onDetached = () => {
        signal?.removeEventListener('abort', detach);
        resolve();
      };
      this.#feeder.resume();
    });
  }

  #detach(): void {
    this.#onDetached?.();
    this.#onDetached = undefined;
    this.#sink = undefined;
  }

  #stop(error: unknown): void {
    this.#failure ??= { error };
    this.#backlog = undefined;
    this.#detach();
    this.#feeder.resume();
  }
}
