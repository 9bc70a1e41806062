/**
 * What `{ signal }` means in every asynchronous call: checked before the call, raced against it, and the listener is
 * removed afterwards. Aborted work still runs to its end, and its owner frees resources only then.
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

/** Settles as `work` does, or rejects as soon as the signal aborts. `work` itself goes on. */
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
        reject(error); // no effect after an abort; whoever owns the work handles its error
      },
    );
  });
}

/**
 * Aborts with its parent until it is disposed. Unlike `AbortSignal.any` it leaves nothing for the garbage collector.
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
