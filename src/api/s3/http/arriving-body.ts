/**
 * Passes a request body from the callback of its socket straight to the sink of the operation. While no sink is
 * attached, the connection does not read. So the backlog has at most the rest of one read, which is about 64 KiB.
 *
 * While the connection's budget is used up, the sink is detached too. See docs/design/data-path.md.
 */
import { assert } from '../../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { ReadBudget } from '../../../base/net/read-budget.ts';
import { ByteQueue, partOf } from '../../../base/streams/byte-queue.ts';
import type { ByteSink, ByteSource } from '../../../base/streams/byte-source.ts';
import type { ClientWait } from './transport.ts';

type Feeder = {
  readonly clientWait: ClientWait;
  readonly budget: ReadBudget;
  /** Is called whenever the body is asked for. */
  proceed(): void;
  /** Is called when `isFull` has become false. */
  resume(): void;
};

export class ArrivingBody implements ByteSource {
  readonly #feeder: Feeder;
  #backlog: ByteQueue | undefined;
  #sink: ByteSink | undefined;
  #onDetached: (() => void) | undefined;
  #isAskedFor = false;
  #arrivedBytes = 0;
  #hasEnded = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(feeder: Feeder) {
    this.#feeder = feeder;
  }

  /** The number of bytes that have arrived, once the body has been asked for. */
  get receivedBytes(): number {
    return this.#isAskedFor ? this.#arrivedBytes : 0;
  }

  /** Whether the connection must stop reading. After a failure, it reads on and the bytes are dropped. */
  get isFull(): boolean {
    return this.#sink === undefined && !this.#hasEnded && this.#failure === undefined;
  }

  get waitsForServer(): boolean {
    return this.#feeder.budget.renewal !== undefined;
  }

  async receive(sink: ByteSink, { signal }: CallOptions = {}): Promise<'full' | 'ended'> {
    assert(this.#sink === undefined, 'a body has one receiver at a time');
    const { budget, clientWait } = this.#feeder;
    const limited = new LimitedSink(sink, budget);
    this.#isAskedFor = true;
    this.#feeder.proceed();
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      throwIfAborted(signal);
      if (this.#isConsumed) return 'ended';
      if (sink.wantedBytes === 0) return 'full';
      if (budget.renewal !== undefined) await budget.renewal;
      else if (this.#backlog?.bytes) budget.spend(() => this.#writeBacklog(limited));
      else await clientWait.during(this.#attach(limited, signal));
    }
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

  /** Resolves when the sink is detached again. */
  #attach(sink: ByteSink, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const detach = () => this.#detach();
      signal?.addEventListener('abort', detach);
      this.#sink = sink;
      this.#feeder.budget.onUsedUp = detach;
      this.#onDetached = () => {
        this.#feeder.budget.onUsedUp = undefined;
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

/** Wants nothing while the budget is used up. Tiny chunks of `aws-chunked` can make even a single read costly. */
class LimitedSink implements ByteSink {
  readonly #sink: ByteSink;
  readonly #budget: ReadBudget;

  constructor(sink: ByteSink, budget: ReadBudget) {
    this.#sink = sink;
    this.#budget = budget;
  }

  get wantedBytes(): number {
    return Math.min(this.#sink.wantedBytes, this.#budget.sliceBytes);
  }

  write(bytes: Uint8Array): void {
    this.#sink.write(bytes);
    this.#budget.noteInput();
  }
}
