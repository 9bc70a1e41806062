/** Limits the blocks that are on their way from one site, or have arrived and are still being written. */
import { abortedError, type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { maxBundle } from './answer.ts';
import type { LinkMeter } from './link-meter.ts';

/** A window holds this many blocks, or bundles of smaller ones, if the memory allows it. */
const minBlocks = 4;
const leastWindowMs = 3_000;

/** The memory that all windows of a process share. It is separate from that for clients and for other nodes. */
export class WindowMemory {
  readonly capacityBytes: number;
  /** The windows that have blocks. */
  readonly active = new Set<Window>();

  /** Takes a quarter of the process's `memory-bytes`. */
  constructor(memoryBytes: number) {
    this.capacityBytes = Math.floor(memoryBytes / 4);
  }
}

type Waiter = { readonly bytes: number; readonly grant: () => void };

/**
 * Active windows get equal shares of the memory. An empty window always admits one block, so a site that hangs cannot
 * stop the blocks from the others.
 */
export class Window {
  readonly #memory: WindowMemory;
  readonly #meter: LinkMeter;
  readonly #requestBytes: () => number;
  /** The callers bound this queue. */
  readonly #waiters = new Set<Waiter>();
  #held = { blocks: 0, bytes: 0 };
  #lastBlockBytes = 0;

  constructor(memory: WindowMemory, meter: LinkMeter, requestBytes: () => number) {
    this.#requestBytes = requestBytes;
    this.#memory = memory;
    this.#meter = meter;
  }

  get bytes(): number {
    return Math.min(this.#shareBytes, Math.max(this.#measuredBytes, minBlocks * this.#lastBlockBytes));
  }

  /** Works like `bytes`, but has the least number of blocks only if they cross the link in a few seconds. */
  get measuredBytes(): number {
    return Math.min(this.bytes, Math.max(this.#measuredBytes, this.#meter.delivered.bytesWithin(leastWindowMs)));
  }

  get #measuredBytes(): number {
    return Math.max(minBlocks * Math.min(maxBundle.bytes, this.#requestBytes()), this.#meter.windowBytes);
  }

  get #shareBytes(): number {
    const { capacityBytes, active } = this.#memory;
    return Math.floor(capacityBytes / (active.size + (active.has(this) ? 0 : 1)));
  }

  /** Waits for a place, in the order of the calls. Dispose of the result exactly once. */
  async enter(bytes: number, { signal }: CallOptions): Promise<Disposable> {
    throwIfAborted(signal);
    const { promise, resolve, reject } = Promise.withResolvers<Disposable>();
    const onAbort = () => {
      this.#waiters.delete(waiter);
      reject(abortedError(signal as AbortSignal));
      this.#admit();
    };
    const grant = () => {
      signal?.removeEventListener('abort', onAbort);
      resolve(this.#take(bytes));
    };
    const waiter = { bytes, grant };
    signal?.addEventListener('abort', onAbort, { once: true });
    this.#waiters.add(waiter);
    this.#admit();
    return await promise;
  }

  #admit(): void {
    for (const waiter of this.#waiters) {
      if (!this.#fits(waiter.bytes)) return;
      this.#waiters.delete(waiter);
      waiter.grant();
    }
  }

  #fits(bytes: number): boolean {
    const held = this.#held;
    if (held.blocks === 0) return true;
    const { capacityBytes, active } = this.#memory;
    const usedBytes = active.values().reduce((sum, window) => sum + window.#held.bytes, 0);
    if (usedBytes + bytes > capacityBytes || held.bytes + bytes > this.#shareBytes) return false;
    return held.blocks < minBlocks || held.bytes + bytes <= this.#measuredBytes;
  }

  #take(bytes: number): Disposable {
    const { active } = this.#memory;
    const busy = this.#meter.delivered.begin();
    active.add(this);
    this.#held = { blocks: this.#held.blocks + 1, bytes: this.#held.bytes + bytes };
    // The short last block of an object must not shrink the window.
    this.#lastBlockBytes = Math.max(bytes, Math.ceil(0.9 * this.#lastBlockBytes));
    const leave = () => {
      busy[Symbol.dispose]();
      this.#held = { blocks: this.#held.blocks - 1, bytes: this.#held.bytes - bytes };
      for (const window of active) window.#admit();
      if (this.#held.blocks === 0) active.delete(this);
    };
    return { [Symbol.dispose]: leave };
  }
}
