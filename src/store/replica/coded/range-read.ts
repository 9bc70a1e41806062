/**
 * Reads a range of a coded block, although some of its volumes may be gone or slow.
 *
 * 1. Ask for the *parts* of the data fragments that make up the range. If they all arrive, nothing is decoded.
 * 2. If a part fails, or is late and a hedge is allowed, collect the same chunks of any k fragments. These are the
 *    *sources*. A part that has these chunks is a source too, so a whole block still costs k fragments.
 * 3. Describe the result, with the checksums of the original bytes, which come with the parity. join-fragments.ts
 *    decodes and checks the missing parts: for a download in the thread of its connection, and otherwise here.
 */
import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { computeAtOnce } from '../../../base/async/computation.ts';
import type { Permit } from '../../../base/async/semaphore.ts';
import { alignUp, emptyBytes, totalBytes } from '../../../base/bytes.ts';
import { give } from '../../../base/memory/block-memory.ts';
import type { ByteRange } from '../../../contracts/storage/byte-range.ts';
import { type ErasureCode, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import { chunkBytes, tableBytesOf } from '../../volume/stored-form.ts';
import type { ReadContext } from '../cached-copies.ts';
import { maxPatienceMs } from '../core/busy-links.ts';
import type { WantedSlot } from '../core/wanted.ts';
import { type FragmentsPiece, type InFragments, lengthOf, type MissingPart, type Stored } from '../piece.ts';
import { type FragmentRead, FragmentReads } from './fragment-reads.ts';
import {
  type FragmentRange,
  fragmentBytes,
  fragmentRanges,
  indexesBetween,
  parityBytes,
  tableOffset,
} from './fragments.ts';
import { joinFragments } from './join-fragments.ts';
import { runInSlices } from './kernel.ts';

export type RangeRequest = CallOptions & {
  readonly code: ErasureCode;
  readonly slots: readonly WantedSlot[];
  /** The range must not be empty. */
  readonly range: ByteRange;
  /** A whole fragment that the caller has read already. It is allowed only if the range is the whole block. */
  readonly known?: { readonly index: number; readonly payload: Uint8Array } | undefined;
};

export type LoadRequest = Omit<RangeRequest, 'known'> & { readonly mayHoldMemory: boolean };

/** `too-few`: fewer than k slots gave their fragment. `mismatch`: one of the fragments is wrong. */
export type RangeResult = Uint8Array | 'too-few' | 'mismatch';

export async function readRange(context: ReadContext, request: RangeRequest): Promise<RangeResult> {
  using read = new RangeRead(context, request, { mayBeInFile: false });
  const result = await read.run();
  return isInFragments(result) ? await read.join(result) : result;
}

/**
 * Works like `readRange`, but leaves local fragments in the page cache, and the work on their bytes to the reader. A
 * range within one such fragment results in `leftInPageCache`. `mismatch` can also mean that pages were evicted.
 */
export async function loadRange(context: ReadContext, request: LoadRequest): Promise<RangeResult | FragmentsPiece> {
  using read = new RangeRead(context, request, { mayBeInFile: true });
  const result = await read.run();
  if (!isInFragments(result)) return result;
  // A slow client may hold only what was reserved for it. The parity's padding and tables are too small to matter.
  const maxHeldBytes = request.mayHoldMemory ? lengthOf(result) + chunkBytes : 0;
  return read.handOver(result, maxHeldBytes) ?? (await read.join(result));
}

function isInFragments(result: RangeResult | InFragments): result is InFragments {
  return typeof result !== 'string' && 'parts' in result;
}

class RangeRead implements Disposable {
  readonly #context: ReadContext;
  readonly #request: RangeRequest;
  readonly #mayBeInFile: boolean;
  readonly #reads: FragmentReads;
  readonly #parts: readonly FragmentRange[];
  /** The whole chunks [from, to) that a source must have, as far as its fragment reaches. */
  readonly #window: { readonly from: number; readonly to: number };
  readonly #partReads = new Map<number, FragmentRead>();
  readonly #sources = new Map<number, FragmentRead>();
  #permit: Permit | undefined;

  constructor(context: ReadContext, request: RangeRequest, { mayBeInFile }: { readonly mayBeInFile: boolean }) {
    const { code, range, slots } = request;
    this.#context = context;
    this.#request = request;
    this.#mayBeInFile = mayBeInFile;
    this.#parts = fragmentRanges(code, range);
    const from = Math.min(...this.#parts.map((part) => part.from));
    const to = alignUp(Math.max(...this.#parts.map((part) => part.to)), chunkBytes);
    this.#window = { from: from - (from % chunkBytes), to: Math.min(to, parityBytes(code, range.of)) };
    this.#reads = new FragmentReads(context, slots, request);
  }

  [Symbol.dispose](): void {
    this.#reads[Symbol.dispose]();
    this.#permit?.release();
  }

  async run(): Promise<RangeResult | InFragments> {
    const { coding, clock } = this.#context;
    coding.countRead();
    // A single part becomes the result, for which the caller has reserved memory.
    if (this.#parts.length > 1) await this.#reserve();
    this.#askForParts();
    const startedMs = clock.monotonicMs();
    while (!this.#hasAllParts()) {
      if (this.#mustDecode(clock.monotonicMs() - startedMs) || this.#mayHedge()) return this.#readAround();
      await this.#reads.nextChange();
    }
    return this.#describeParts();
  }

  get #sourceBytes(): number {
    const { code, range } = this.#request;
    return Math.min(range.of, code.data * (this.#window.to - this.#window.from));
  }

  async #reserve(): Promise<void> {
    this.#permit ??= await this.#context.coding.readPool.acquire(this.#sourceBytes, { signal: this.#request.signal });
  }

  #askForParts(): void {
    const { known } = this.#request;
    if (known !== undefined) this.#addKnownSource(known.index, known.payload);
    const isJoined = this.#parts.length > 1;
    const query = isJoined ? { mayBeInFile: this.#mayBeInFile } : { prefersPageCache: this.#mayBeInFile };
    for (const range of this.#parts) {
      const { index } = range;
      if (index !== known?.index && !this.#reads.isReady(index)) continue;
      const read = this.#sources.get(index) ?? this.#reads.start(index, [{ ...query, range }]);
      this.#partReads.set(index, read);
      if (isJoined && range.to - range.from === range.of) this.#sources.set(index, read);
    }
  }

  #addKnownSource(index: number, bytes: Uint8Array): void {
    this.#sources.set(index, { index, state: 'done', results: [{ bytes }] });
  }

  #hasAllParts(): boolean {
    return this.#parts.every(({ index }) => this.#partReads.get(index)?.state === 'done');
  }

  #mustDecode(waitedMs: number): boolean {
    return this.#parts.some(({ index }) => {
      const state = this.#partReads.get(index)?.state ?? 'failed';
      return state === 'failed' || (state === 'late' && (waitedMs >= maxPatienceMs || !this.#reads.isReady(index)));
    });
  }

  /** A hedge is not limited if it costs one read, as it does for a whole block or a small one. */
  #mayHedge(): boolean {
    if (!this.#reads.all.some(({ state }) => state === 'late')) return false;
    const { coding } = this.#context;
    const { code, range } = this.#request;
    const costsOneRead = range.to - range.from === range.of || parityBytes(code, range.of) === range.of;
    if (!costsOneRead && !coding.takeHedge()) return false;
    this.#permit ??= coding.readPool.tryAcquire(this.#sourceBytes);
    return this.#permit !== undefined;
  }

  async #readAround(): Promise<RangeResult | InFragments> {
    const { code } = this.#request;
    await this.#reserve();
    for (const index of indexesBetween(0, code.data))
      if (this.#windowBytesOf(index) === 0) this.#addKnownSource(index, emptyBytes);
    do {
      if (this.#hasAllParts()) return this.#describeParts();
      const done = [...this.#sources.values()].filter(({ state }) => state === 'done');
      if (done.length >= code.data) return this.#describe(done);
      this.#askForSources();
    } while (await this.#reads.nextChange());
    return 'too-few';
  }

  /** The number of bytes that a data fragment has in the window. */
  #windowBytesOf(index: number): number {
    const { code, range } = this.#request;
    return Math.max(0, Math.min(this.#window.to, fragmentBytes(code, range.of, index)) - this.#window.from);
  }

  /** Starts reads until k sources have arrived or are expected in time. */
  #askForSources(): void {
    const { code, range } = this.#request;
    const isGood = ({ state }: FragmentRead) => state === 'done' || state === 'running';
    const lacking = code.data - [...this.#sources.values()].filter(isGood).length;
    const unasked = indexesBetween(0, fragmentCount(code)).filter((index) => {
      const part = this.#partReads.get(index);
      return !this.#sources.has(index) && (part === undefined || isGood(part));
    });
    const { from, to } = this.#window;
    const length = parityBytes(code, range.of);
    for (const index of this.#reads.readyFirst(unasked).slice(0, Math.max(0, lacking))) {
      const of = fragmentBytes(code, range.of, index);
      // The tables follow the parity, so they need a request of their own unless the window reaches them.
      const chunks = { from, to: to === length ? of : Math.min(to, of), of };
      const tables = index >= code.data && to < length ? [{ from: length, to: of, of }] : [];
      const queries = [chunks, ...tables].map((each) => ({ range: each, mayBeInFile: this.#mayBeInFile }));
      this.#sources.set(index, this.#reads.start(index, queries));
    }
  }

  #describeParts(): RangeResult | InFragments {
    const [first] = this.#partReads.values();
    return first !== undefined && this.#parts.length === 1 ? this.#reads.takeBytes(first) : this.#describe([]);
  }

  /** If a part is missing, at least k sources must have `arrived`. */
  #describe(arrived: readonly FragmentRead[]): InFragments | 'mismatch' {
    const { code, range } = this.#request;
    const found = this.#parts.map((part) => this.#find(part));
    if (found.every((part) => part !== undefined)) return { parts: found, sources: new Map() };
    const sources = arrived.toSorted((one, other) => one.index - other.index).slice(0, code.data);
    const parity = sources.find(({ index }) => index >= code.data)?.results.at(-1);
    assert(parity !== undefined, 'parity stands in for a missing data fragment');
    const tables = lastBytesOf(parity, tableOffset(code, range.of, code.data));
    if (tables === undefined) return 'mismatch';
    const start = this.#window.from;
    const missing = ({ index, from, to }: FragmentRange): MissingPart => {
      const table = tables.subarray(tableOffset(code, range.of, index) + tableBytesOf(start));
      return { index, from: from - start, to: to - start, of: this.#windowBytesOf(index), table };
    };
    return {
      parts: this.#parts.map((part, at) => found[at] ?? missing(part)),
      sources: new Map(sources.map(({ index, results }) => [index, results[0] as Stored])),
    };
  }

  /** Says where a part is, if it was read as a source or as a part. */
  #find({ index, from, to }: FragmentRange) {
    const source = this.#sources.get(index)?.results[0];
    const stored = source ?? this.#partReads.get(index)?.results[0];
    if (stored === undefined) return undefined;
    const start = source === undefined ? from : this.#window.from;
    assert(lengthOf(stored) >= to - start, 'a part has the size that was asked for');
    return { stored, from: from - start, to: to - start };
  }

  /** Makes the caller the owner of the fragments, unless they take more memory than that. */
  handOver(fragments: InFragments, maxHeldBytes: number): FragmentsPiece | undefined {
    const { parts, sources } = fragments;
    const used = new Set([...sources.values(), ...parts.flatMap((part) => ('stored' in part ? part.stored : []))]);
    const heldBytes = totalBytes([...used].flatMap((stored) => ('bytes' in stored ? [stored.bytes] : [])));
    if (heldBytes > maxHeldBytes) return undefined;
    this.#count(fragments);
    return { parts, sources, holdsMemory: heldBytes > 0, release: this.#reads.take(used) };
  }

  async join(fragments: InFragments): Promise<RangeResult> {
    using onFailure = new DisposableStack();
    const bytes = onFailure.adopt(this.#context.coding.buffers.take(lengthOf(fragments)), give);
    if ((await runInSlices(joinFragments(fragments, bytes), this.#request)) !== undefined) return 'mismatch';
    onFailure.move();
    this.#count(fragments);
    return bytes;
  }

  #count({ sources }: InFragments): void {
    if (sources.size > 0) this.#context.coding.counts.decodedReads += 1;
  }
}

/** Returns a verified copy, or undefined after a fault. */
function lastBytesOf(stored: Stored, count: number): Uint8Array | undefined {
  const [bytes, to] = [new Uint8Array(count), lengthOf(stored)];
  const end = { parts: [{ stored, from: to - count, to }], sources: new Map() };
  return computeAtOnce(joinFragments(end, bytes)) === undefined ? bytes : undefined;
}
