/**
 * Prefetches what a reader will probably request next. streams.ts decides what that is; this file reads the data,
 * verified like any other read. Prefetching has the lowest priority: it reads a few pieces at a time and stops while
 * request bodies wait for memory or use half of it. Readers never depend on it, because whatever is not prefetched is
 * read normally. See docs/design/reads.md.
 */

import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import type { BodyMemory } from '../../../base/async/memory-budget.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { asBuffer } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { give } from '../../../base/memory/block-memory.ts';
import type { Counter, Metrics } from '../../../base/observe/metrics/metrics.ts';
import { MiB } from '../../../base/units.ts';
import type { MemoryCache } from '../../cache/memory-cache.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockStore } from '../../replica/block-store.ts';
import { minFileRangeBytes } from '../../replica/piece.ts';
import { maxCachedBytes } from '../content/cached-blocks.ts';
import { type PlacedRef, walkContent } from '../content/manifest.ts';
import { type BlockPart, type Piece, Pieces, pieceBytes } from './pieces.ts';
import { type AheadEffect, type StreamLimits, Streams } from './streams.ts';

export type ReadAheadOptions = {
  readonly clock: Clock;
  readonly blocks: BlockStore;
  readonly cache: MemoryCache;
  readonly memory: BodyMemory;
  readonly metrics: Metrics;
  readonly limits?: StreamLimits;
};

/** The memory for unread prefetched data, as a fraction of the memory budget. It comes on top of that budget. */
const heldFraction = 1 / 8;
/** Prefetching stops while bodies use more than this fraction of the memory budget. */
const busyFraction = 1 / 2;
const maxPiecesAtOnce = 4;
const maxQueuedPieces = 1024;

type Job = { readonly stream: number; readonly part: BlockPart };
type Range = { readonly from: number; readonly to: number };

export class ReadAhead {
  readonly #options: ReadAheadOptions;
  readonly #streams: Streams;
  readonly #pieces: Pieces;
  readonly #contents: BoundedMap<string, Content & { readonly bytes: number }>;
  readonly #stopped = new AbortController();
  readonly #inFlight = new InFlight();
  readonly #fetchedBytes: Counter;
  readonly #dropped: Counter;
  readonly #limits: StreamLimits;
  #queue: Job[] = [];
  /** `#working` counts all running tasks, and `#fetching` counts those that are fetching a piece. */
  #working = 0;
  #fetching = 0;

  constructor(options: ReadAheadOptions) {
    this.#options = options;
    const heldBytes = Math.floor(options.memory.capacity * heldFraction);
    this.#limits = options.limits ?? {
      minWindowBytes: MiB,
      maxWindowBytes: Math.min(16 * MiB, heldBytes / 2),
      maxStreams: 128,
      maxAheadBytes: heldBytes,
    };
    this.#contents = new BoundedMap(this.#limits.maxStreams);
    this.#streams = new Streams(this.#limits);
    const { fetched, used, wasted, dropped } = countersOf(options.metrics);
    this.#fetchedBytes = fetched;
    this.#dropped = dropped;
    this.#pieces = new Pieces(heldBytes, { used, wasted });
    options.metrics.observed('copyset_read_ahead_held_bytes', 'Prefetched bytes that were not read yet.', () => [
      { value: this.#pieces.heldBytes },
    ]);
    options.metrics.observed('copyset_read_ahead_used_ratio', 'Share of prefetched data that was used.', () => [
      { value: this.#pieces.usedRatio },
    ]);
  }

  /** Call this for every range that is read. `isImmediate` means that the data was available without I/O. */
  observe(
    content: Content & { readonly bytes: number },
    range: Range,
    { key, isImmediate = false }: { readonly key: string; readonly isImmediate?: boolean },
  ): void {
    const { bytes: of } = content;
    if (this.#stopped.signal.aborted || (range.from === 0 && range.to === of)) return;
    if (isImmediate && this.#streams.count === 0) return;
    const object = identityOf(content);
    if (!isImmediate) this.#contents.set(object, content);
    this.#perform(this.#streams.read({ object, ...range, of, isImmediate, isSafetensors: isSafetensorsKey(key) }));
  }

  /** Whether no prefetched data is waiting to be read. */
  get isIdle(): boolean {
    return this.#pieces.heldBytes === 0;
  }

  /** Waits for the running fetches of the part, and rejects only on abort. Returns undefined if no fetch is running. */
  arrival(part: BlockPart, { signal }: CallOptions = {}): Promise<unknown> | undefined {
    const arriving = this.#pieces.across(part).flatMap((piece) => piece.arriving ?? []);
    return arriving.length === 0 ? undefined : raceAbort(Promise.all(arriving), signal);
  }

  /** Returns the prefetched bytes of the part, if all are available. To keep them, call `hold` at once. */
  held(part: BlockPart): Uint8Array | undefined {
    return this.#pieces.bytesOf(part);
  }

  /** Call this after a reader has received the part. */
  used(part: BlockPart): void {
    this.#pieces.use(part);
  }

  /** Resolves when all current work has finished. */
  async settled(): Promise<void> {
    while (this.#working > 0 || this.#queue.length > 0) await this.#inFlight.settled();
  }

  async stop(): Promise<void> {
    this.#stopped.abort();
    this.#queue = [];
    await this.settled();
    this.#pieces.clear();
  }

  #perform(effects: readonly AheadEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === 'cancel') this.#queue = this.#queue.filter(({ stream }) => stream !== effect.stream);
      else if (effect.kind === 'fetch') this.#begin(this.#enqueue(effect));
      else this.#begin(this.#readHeader(effect.object));
    }
  }

  /** Tracks a background task. Its errors are only counted, because a reader of the same data will get them too. */
  #begin(work: Promise<void>): void {
    const counted = async () => {
      this.#working += 1;
      try {
        await work;
      } catch {
        this.#dropped.add(1, { reason: 'failed' });
      } finally {
        this.#working -= 1;
      }
    };
    void this.#inFlight.track(counted());
  }

  async #enqueue({ stream, object, from, to }: AheadEffect & { readonly kind: 'fetch' }): Promise<void> {
    const content = this.#contents.get(object);
    if (content === undefined) return;
    for await (const placed of walkContent(this.#options, content, { from, to, signal: this.#stopped.signal })) {
      if (this.#hasFileRange(partWithin(content.classId, placed, { from, to }))) continue;
      for (const part of piecesWithin(content.classId, placed, { from, to })) {
        if (this.#queue.length < maxQueuedPieces) this.#queue.push({ stream, part });
        else this.#dropped.add(1, { reason: 'queue_full' });
      }
    }
    this.#work();
  }

  async #readHeader(object: string): Promise<void> {
    const content = this.#contents.get(object);
    if (content === undefined || content.bytes < lengthFieldBytes) return;
    const { blocks } = this.#options;
    const { signal } = this.#stopped;
    for await (const { ref } of walkContent(this.#options, content, { from: 0, to: lengthFieldBytes, signal })) {
      const range = { from: 0, to: Math.min(lengthFieldBytes, ref.bytes), of: ref.bytes };
      const first = await blocks.read({ name: ref.name, classId: content.classId }, { signal, range });
      const dataFrom = dataStart(first, content.bytes);
      if (dataFrom !== undefined) this.#perform(this.#streams.header(object, dataFrom));
      return;
    }
  }

  #work(): void {
    while (this.#fetching < maxPiecesAtOnce && this.#queue.length > 0) {
      const job = this.#queue.shift();
      if (job === undefined || this.#pieces.has(job.part)) continue;
      this.#fetching += 1;
      this.#begin(
        this.#fetch(job.part).finally(() => {
          this.#fetching -= 1;
          this.#work();
        }),
      );
    }
  }

  async #fetch(part: BlockPart): Promise<void> {
    const bytes = part.range.to - part.range.from;
    const { memory } = this.#options;
    if (memory.inUse + bytes > memory.capacity * busyFraction) return this.#dropped.add(1, { reason: 'busy' });
    using permit = memory.tryAcquire(bytes);
    if (permit === undefined) return this.#dropped.add(1, { reason: 'busy' });
    const { promise, resolve } = Promise.withResolvers<void>();
    const piece: Piece = { part, arriving: promise, bytes: undefined, usedTo: part.range.from };
    if (!this.#pieces.add(piece)) return this.#dropped.add(1, { reason: 'no_room' });
    try {
      const isNew = await this.#fill(piece);
      if (isNew) piece.arriving = undefined;
      else this.#pieces.remove(piece);
    } catch (error) {
      this.#pieces.remove(piece);
      throw error;
    } finally {
      resolve();
    }
  }

  /** Fetches the data of a piece. Returns false without fetching if the data is already cached. */
  async #fill(piece: Piece): Promise<boolean> {
    const { block, range } = piece.part;
    const { blocks, cache } = this.#options;
    const { signal } = this.#stopped;
    if (this.#hasFileRange(piece.part)) return false;
    if (range.of <= maxCachedBytes && cache.get(block.name) !== undefined) return false;
    const read = await (range.of > minFileRangeBytes
      ? blocks.readOrFileRange(block, range, { signal })
      : blocks.read(block, { signal, range }));
    this.#fetchedBytes.add(range.to - range.from);
    if (!(read instanceof Uint8Array)) read.release();
    else if (this.#hasFileRange(piece.part)) give(read);
    else piece.bytes = read;
    return true;
  }

  #hasFileRange({ block, range }: BlockPart): boolean {
    const fileRange = range.of > minFileRangeBytes ? this.#options.blocks.fileRange(block, range) : undefined;
    fileRange?.release();
    return fileRange !== undefined;
  }
}

function countersOf(metrics: Metrics) {
  const bytes = (kind: string, help: string) => metrics.counter(`copyset_read_ahead_${kind}_bytes_total`, help);
  return {
    fetched: bytes('fetched', 'Prefetched bytes.'),
    used: bytes('used', 'Prefetched bytes that were read.'),
    wasted: bytes('wasted', 'Prefetched bytes that were dropped unread.'),
    dropped: metrics.counter('copyset_read_ahead_dropped_total', 'Prefetch requests that were dropped, by reason.'),
  };
}

/** Identifies an object by its content, so that objects with equal content use the same prefetched data. */
function identityOf({ manifest, blocks, bytes }: Content & { readonly bytes: number }): string {
  return `${manifest?.name ?? `${blocks[0]?.name}-${blocks.at(-1)?.name}`}:${bytes}`;
}

function partWithin(classId: number, { ref, at }: PlacedRef, window: Range): BlockPart {
  const of = ref.bytes;
  const range = { from: Math.max(window.from - at, 0), to: Math.min(window.to - at, of), of };
  return { block: { name: ref.name, classId }, range };
}

/**
 * Splits a block into the pieces to prefetch. A small block is fetched whole. For a larger block, only the pieces that
 * overlap the window are fetched, starting at the chunk in which the window begins.
 */
function piecesWithin(classId: number, placed: PlacedRef, window: Range): BlockPart[] {
  const {
    block,
    range: { from: wanted, to: end, of },
  } = partWithin(classId, placed, window);
  if (of <= pieceBytes) return [{ block, range: { from: 0, to: of, of } }];
  const parts: BlockPart[] = [];
  for (let from = wanted - (wanted % minFileRangeBytes); from < end; from += pieceBytes - (from % pieceBytes))
    parts.push({ block, range: { from, to: Math.min(from + pieceBytes - (from % pieceBytes), of), of } });
  return parts;
}

/**
 * Loaders of safetensors files read eight bytes, which contain the length of the header, then the header, then the
 * tensors (https://github.com/huggingface/safetensors#format).
 */
const lengthFieldBytes = 8;
/** The reference implementation of safetensors rejects headers that are longer than this. */
const maxHeaderBytes = 100_000_000;

export function isSafetensorsKey(key: string): boolean {
  return key.endsWith('.safetensors');
}

/**
 * Returns the offset at which the tensors start in a safetensors file of `of` bytes, given the file's first bytes.
 * Returns undefined if the file has another format.
 */
export function dataStart(first: Uint8Array, of: number): number | undefined {
  if (first.byteLength < lengthFieldBytes) return undefined;
  const headerBytes = asBuffer(first).readBigUInt64LE(0);
  const start = lengthFieldBytes + Number(headerBytes);
  return headerBytes > 0n && headerBytes <= BigInt(maxHeaderBytes) && start <= of ? start : undefined;
}
