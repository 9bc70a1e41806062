/** Runs the requests for fragments that belong to one read, and notices which of them fail or are late. */

import { assert } from '../../../base/assert.ts';
import { type CallOptions, LinkedAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { give } from '../../../base/memory/block-memory.ts';
import { type CopyRange, describeCopy, type ReadContext } from '../cached-copies.ts';
import type { WantedSlot } from '../core/wanted.ts';
import type { Stored } from '../piece.ts';
import { armHedge, leftInPageCache, type ReadRequest, readCopies } from '../read-copies.ts';
import { isReady } from './slot-health.ts';

type Query = Pick<ReadRequest, 'range' | 'prefersPageCache' | 'asStored' | 'blockBytes'> & {
  /** Lets the answer be an unverified range of a file in the page cache. */
  readonly mayBeInFile?: boolean;
};

export type FragmentRead = {
  readonly index: number;
  state: 'running' | 'late' | 'failed' | 'done';
  /** The answer to each query, once the read is done. */
  results: readonly Stored[];
  error?: unknown;
};

/** The error is created only once, because capturing a stack trace is slow. */
const readIsOver = new CopysetError('request.aborted', 'other fragments were read');

export function isPending({ state }: FragmentRead): boolean {
  return state === 'running' || state === 'late';
}

/** Disposing of this object aborts the unfinished reads, and releases the results that were not taken. */
export class FragmentReads implements Disposable {
  readonly all: FragmentRead[] = [];
  readonly #context: ReadContext;
  readonly #slots: readonly WantedSlot[];
  readonly #abort: LinkedAbort;
  /** The function that releases each result. */
  readonly #held = new Map<Stored, () => void>();
  #isDisposed = false;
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

  async #ask({ address, holders, earlier }: WantedSlot, query: Query): Promise<Stored> {
    const owedOn = earlier.length === 0 ? holders : [];
    const request = { ...query, holders, owedOn, signal: this.#abort.signal };
    const { range, mayBeInFile } = query;
    if (mayBeInFile && range !== undefined) {
      const resident = this.#describe(holders, { address, range });
      if (resident !== undefined) return resident;
      const bytes = await readCopies(this.#context, address, { ...request, prefersPageCache: true });
      const loaded = bytes === leftInPageCache ? this.#describe(holders, { address, range }) : this.#holdBytes(bytes);
      if (loaded !== undefined) return loaded;
    }
    return this.#holdBytes(await readCopies(this.#context, address, request));
  }

  #describe(holders: WantedSlot['holders'], wanted: CopyRange): Stored | undefined {
    const volumes = holders.flatMap((id) => this.#context.registry.volume(id) ?? []);
    const piece = describeCopy(this.#context, volumes, wanted, {});
    return piece && this.#hold({ span: piece.span, chunks: piece.chunks, isDirect: false }, () => piece.release());
  }

  #holdBytes(bytes: Uint8Array): Stored {
    return this.#hold({ bytes }, () => give(bytes));
  }

  #hold(result: Stored, release: () => void): Stored {
    if (this.#isDisposed) release();
    else this.#held.set(result, release);
    return result;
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

  /** Returns the first result of a finished read into memory. Its buffer then belongs to the caller. */
  takeBytes({ results: [first] }: FragmentRead): Uint8Array {
    assert(first !== undefined && 'bytes' in first, 'the fragment was read into memory');
    this.#held.delete(first);
    return first.bytes;
  }

  /** Keeps these results until the returned function is called. */
  take(results: Iterable<Stored>): () => void {
    const taken = new DisposableStack();
    for (const result of results) {
      const release = this.#held.get(result);
      if (release !== undefined) taken.defer(release);
      this.#held.delete(result);
    }
    return () => taken.dispose();
  }

  [Symbol.dispose](): void {
    if (this.all.some(({ state }) => state !== 'done')) this.#abort.abort(readIsOver);
    this.#abort[Symbol.dispose]();
    this.#isDisposed = true;
    for (const release of this.#held.values()) release();
  }
}
