/** Runs the requests for fragments that belong to one read, and notices which of them fail or are late. */
import { type CallOptions, LinkedAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { ReadContext } from '../cached-copies.ts';
import type { WantedSlot } from '../core/wanted.ts';
import { armHedge, type ReadRequest, readCopies } from '../read-copies.ts';
import { isReady } from './slot-health.ts';

type Query = Pick<ReadRequest, 'range' | 'prefersPageCache' | 'asStored' | 'blockBytes'>;

export type FragmentRead = {
  readonly index: number;
  state: 'running' | 'late' | 'failed' | 'done';
  /** The verified answer to each query, once the read is done. */
  results: readonly Uint8Array[];
  error?: unknown;
};

/** The error is created only once, because capturing a stack trace is slow. */
const readIsOver = new CopysetError('request.aborted', 'other fragments were read');

export function isPending({ state }: FragmentRead): boolean {
  return state === 'running' || state === 'late';
}

/** Disposing of this object aborts the unfinished reads, and reuses the buffers that were not taken. */
export class FragmentReads implements Disposable {
  readonly all: FragmentRead[] = [];
  readonly #context: ReadContext;
  readonly #slots: readonly WantedSlot[];
  readonly #abort: LinkedAbort;
  #wake: (() => void) | undefined;

  constructor(context: ReadContext, slots: readonly WantedSlot[], { signal }: CallOptions) {
    this.#context = context;
    this.#slots = slots;
    this.#abort = new LinkedAbort(signal);
  }

  isReady(index: number): boolean {
    return isReady(this.#context, this.#slots[index] as WantedSlot);
  }

  /** Moves the fragments whose volumes are not expected to answer to the end. */
  readyFirst(indexes: readonly number[]): number[] {
    return indexes.toSorted((one, other) => Number(this.isReady(other)) - Number(this.isReady(one)));
  }

  /** Starts to read a fragment from the holders of its slot. */
  start(index: number, queries: readonly Query[]): FragmentRead {
    const read: FragmentRead = { index, state: 'running', results: [] };
    this.all.push(read);
    const change = (fields: Partial<FragmentRead>) => {
      Object.assign(read, fields);
      this.#wake?.();
    };
    const slot = this.#slots[index] as WantedSlot;
    const asked = slot.holders[0];
    const next = this.#slots.findLast((other) => other !== slot && isReady(this.#context, other))?.holders[0];
    const cancel = asked && armHedge(this.#context, queries[0] ?? {}, { asked, next }, () => change({ state: 'late' }));
    Promise.all(queries.map((query) => this.#ask(slot, query)))
      .finally(cancel)
      .then(
        (results) => change({ state: 'done', results }),
        (error: unknown) => change({ state: 'failed', error }),
      );
    return read;
  }

  #ask({ address, holders, earlier }: WantedSlot, query: Query): Promise<Uint8Array> {
    const owedOn = earlier.length === 0 ? holders : [];
    return readCopies(this.#context, address, { ...query, holders, owedOn, signal: this.#abort.signal });
  }

  /**
   * Waits until a read changes its state. While one is late, it also returns regularly, so that the caller can decide
   * again. Returns false if there is nothing to wait for.
   */
  async nextChange(): Promise<boolean> {
    throwIfAborted(this.#abort.signal);
    if (!this.all.some(isPending)) return false;
    const { clock, hedge } = this.#context;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    const cancel = this.all.some(({ state }) => state === 'late') ? clock.timer(hedge.maxMs, resolve) : undefined;
    await promise;
    cancel?.();
    throwIfAborted(this.#abort.signal);
    for (const { state, error } of this.all) if (state === 'failed') throwIfBug(error);
    return true;
  }

  /** Returns the first result of a finished read. Its buffer then belongs to the caller. */
  take(read: FragmentRead): Uint8Array {
    const [first] = read.results;
    read.results = [];
    return first as Uint8Array;
  }

  [Symbol.dispose](): void {
    if (this.all.some(({ state }) => state !== 'done')) this.#abort.abort(readIsOver);
    this.#abort[Symbol.dispose]();
    for (const { results } of this.all) for (const bytes of results) this.#context.coding.buffers.give(bytes);
  }
}
