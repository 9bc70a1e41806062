/**
 * Cancellation. Every asynchronous call checks its `signal` before it starts, rejects as soon as the signal aborts, and
 * removes its listener afterwards. The underlying work still runs to completion, and the caller must not free resources
 * before then.
 */
import { CopysetError } from '../errors.ts';

/** The last parameter of every asynchronous call. */
export type CallOptions = { readonly signal?: AbortSignal | undefined };

/** The error of an aborted call. The reason given to `abort(reason)` becomes its cause. */
export function abortedError(signal: AbortSignal): CopysetError {
  if (signal.reason instanceof CopysetError) return signal.reason;
  return new CopysetError('request.aborted', 'the operation was aborted', { cause: signal.reason });
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw abortedError(signal);
}

/** Settles as `work` does, or rejects as soon as the signal aborts. `work` itself keeps running. */
export function raceAbort<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(abortedError(signal));
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort);
    work.then(
      (value) => {
        signal.removeEventListener('abort', onAbort);
        resolve(value);
      },
      (error) => {
        signal.removeEventListener('abort', onAbort);
        // After an abort this has no effect, and the code that started `work` must handle the error.
        reject(error);
      },
    );
  });
}

/**
 * An abort controller that also aborts when its parent signal does, until it is disposed. Unlike `AbortSignal.any`, it
 * detaches from the parent on disposal instead of relying on the garbage collector.
 */
export class LinkedAbort implements Disposable {
  readonly signal: AbortSignal;
  readonly #controller = new AbortController();
  readonly #parent: AbortSignal | undefined;
  readonly #onAbort = () => this.#controller.abort(this.#parent?.reason);
  readonly #onDispose: (() => void) | undefined;

  constructor(parent: AbortSignal | undefined, onDispose?: () => void) {
    this.#onDispose = onDispose;
    this.#parent = parent;
    this.signal = this.#controller.signal;
    if (parent?.aborted) this.#onAbort();
    else parent?.addEventListener('abort', this.#onAbort);
  }

  abort(reason: unknown): void {
    this.#controller.abort(reason);
  }

  [Symbol.dispose](): void {
    this.#parent?.removeEventListener('abort', this.#onAbort);
    this.#onDispose?.();
  }
}

/** A signal that aborts as soon as one of `signals` does. */
export function anySignal(...signals: readonly (AbortSignal | undefined)[]): AbortSignal {
  const given = signals.filter((signal) => signal !== undefined);
  return given.length === 1 ? (given[0] as AbortSignal) : AbortSignal.any(given);
}
