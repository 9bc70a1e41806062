/**
 * Fetches the parts of a download ahead of the client, and yields them in order. Consecutive blocks lie on different
 * volumes, so a download reads from as many volumes at once as its window reaches.
 *
 * The window counts bytes, because blocks differ in size. It doubles whenever the client has to wait for a volume, and
 * shrinks while the volumes are faster than the client or overloaded. So only downloads that gain from memory get it.
 */
import { assert } from '../../../base/assert.ts';
import { fitsNow } from '../../../base/async/memory-budget.ts';
import { MiB } from '../../../base/units.ts';
import type { ObjectContext } from '../context.ts';

/** The number of parts that are always fetched while an earlier one is sent. Storage engines have a higher latency. */
const minPartsAhead = { disks: 1, network: 3 } as const;
const maxParts = 256;
/**
 * The largest window, for each volume. Blocks are placed at random, so some volumes would be idle with only one block
 * for each.
 */
const bytesPerVolume = 32 * MiB;
/** Windows grow only while bodies use less than this fraction of the memory budget, which leaves room for others. */
const memoryFraction = 1 / 2;
/** A shorter wait is the time of a read from the page cache. */
const minWaitMs = 1;
/** A longer wait means that disks or links have long queues. A larger window would only make them longer. */
const maxWaitMs = 500;
/** For each part that was ready in time, the window shrinks by this fraction of the part. */
const shrinkFraction = 1 / 4;

type Releasable = { release(): void };

export type WindowPart<T> = {
  readonly bytes: number;
  /** The part is another fragment of the previous part's block. These are fetched together if memory allows. */
  readonly continuesBlock?: boolean;
  /** `isExtra` is true for a part beyond those that every download fetches ahead. */
  readonly fetch: (isExtra: boolean) => Promise<T>;
};

type WindowContext = Pick<ObjectContext, 'blocks' | 'clock' | 'memory'>;

/** Yields the result of each part's `fetch`. When the consumer stops, the results that it did not get are released. */
export async function* inWindow<T extends Releasable>(
  context: WindowContext,
  classId: number,
  parts: AsyncIterable<WindowPart<T>>,
): AsyncGenerator<T> {
  const window = new ReadWindow<T>(context, classId);
  try {
    for await (const part of parts) {
      while (!window.hasCapacityFor(part)) yield await window.next();
      window.add(part);
    }
    while (!window.isEmpty) yield await window.next();
  } finally {
    window.releaseUnread();
  }
}

class ReadWindow<T extends Releasable> {
  readonly #context: WindowContext;
  readonly #classId: number;
  readonly #minParts: number;
  readonly #parts: { readonly bytes: number; readonly piece: Promise<T> }[] = [];
  #heldBytes = 0;
  #limitBytes = 0;

  constructor(context: WindowContext, classId: number) {
    this.#context = context;
    this.#classId = classId;
    this.#minParts = 1 + minPartsAhead[context.blocks.waitReason(classId)];
  }

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  hasCapacityFor({ bytes, continuesBlock = false }: WindowPart<T>): boolean {
    if (this.#parts.length < this.#minParts) return true;
    if (this.#parts.length >= maxParts || (!continuesBlock && this.#heldBytes + bytes > this.#limitBytes)) return false;
    const { memory } = this.#context;
    if (memory.waiting > 0 || memory.inUse + bytes > memory.capacity * memoryFraction) return false;
    // The client's share must keep space for the slices in which the earlier parts are sent.
    return fitsNow(memory, [bytes, bytes]);
  }

  add({ bytes, fetch }: WindowPart<T>): void {
    const piece = fetch(this.#parts.length >= this.#minParts);
    // `next` awaits the piece. If an earlier part fails first, this rejection must not go unhandled.
    piece.catch(() => undefined);
    this.#parts.push({ bytes, piece });
    this.#heldBytes += bytes;
  }

  /** Waits for the oldest part, and adapts the window. */
  async next(): Promise<T> {
    const { clock } = this.#context;
    const oldest = this.#parts.shift();
    assert(oldest !== undefined, 'the window is not empty');
    const startedMs = clock.monotonicMs();
    const piece = await oldest.piece;
    this.#limitBytes = this.#limitAfter(clock.monotonicMs() - startedMs, oldest.bytes);
    this.#heldBytes -= oldest.bytes;
    return piece;
  }

  #limitAfter(waitedMs: number, partBytes: number): number {
    if (waitedMs < minWaitMs) return Math.max(0, this.#limitBytes - partBytes * shrinkFraction);
    if (waitedMs > maxWaitMs) return this.#limitBytes / 2;
    return Math.min(2 * this.#heldBytes, this.#context.blocks.volumeCount(this.#classId) * bytesPerVolume);
  }

  releaseUnread(): void {
    for (const { piece } of this.#parts.splice(0)) {
      piece.then(
        (unread) => unread.release(),
        () => undefined, // A failed fetch has nothing to release.
      );
    }
  }
}
