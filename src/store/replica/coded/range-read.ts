/**
 * Reads a range of a coded block, although some of its volumes may be gone or slow.
 *
 * 1. Ask for the *parts* of the data fragments that make up the range. If they all arrive, nothing is decoded.
 * 2. If a part fails, or is late and a hedge is allowed, collect the same chunks of any k fragments. These are the
 *    *sources*. A part that has these chunks is a source too, so a whole block still costs k fragments.
 * 3. Decode the missing parts, and check them against the checksums of the original bytes, which come with the parity.
 */
import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Permit } from '../../../base/async/semaphore.ts';
import type { ByteRange } from '../../../base/byte-range.ts';
import { alignUp, emptyBytes } from '../../../base/bytes.ts';
import { type ErasureCode, fragmentCount } from '../../../base/erasure-code.ts';
import { chunkBytes, chunksMatch, tableBytesOf } from '../../volume/stored-form.ts';
import type { ReadContext } from '../cached-copies.ts';
import { maxPatienceMs } from '../core/busy-links.ts';
import type { WantedSlot } from '../core/wanted.ts';
import { type FragmentRead, FragmentReads } from './fragment-reads.ts';
import {
  type FragmentRange,
  fragmentBytes,
  fragmentRanges,
  indexesBetween,
  parityBytes,
  tableOffset,
} from './fragments.ts';
import { computeFragments, inTurns } from './kernel.ts';

export type RangeRequest = CallOptions & {
  readonly code: ErasureCode;
  readonly slots: readonly WantedSlot[];
  /** The range must not be empty. */
  readonly range: ByteRange;
  /** Lets a range within one fragment stay in the page cache. The result is then `leftInPageCache`. */
  readonly prefersPageCache?: boolean | undefined;
  /** A whole fragment that the caller has read already. It is allowed only if the range is the whole block. */
  readonly known?: { readonly index: number; readonly payload: Uint8Array } | undefined;
};

/** `too-few`: fewer than k slots gave their fragment. `mismatch`: one of the fragments is wrong. */
export type RangeResult = Uint8Array | 'too-few' | 'mismatch';

export async function readRange(context: ReadContext, request: RangeRequest): Promise<RangeResult> {
  using read = new RangeRead(context, request);
  return await read.run();
}

class RangeRead implements Disposable {
  readonly #context: ReadContext;
  readonly #request: RangeRequest;
  readonly #reads: FragmentReads;
  readonly #parts: readonly FragmentRange[];
  /** The whole chunks [from, to) that a source must have, as far as its fragment reaches. */
  readonly #window: { readonly from: number; readonly to: number };
  readonly #partReads = new Map<number, FragmentRead>();
  readonly #sources = new Map<number, FragmentRead>();
  #permit: Permit | undefined;

  constructor(context: ReadContext, request: RangeRequest) {
    const { code, range, slots } = request;
    this.#context = context;
    this.#request = request;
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

  async run(): Promise<RangeResult> {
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
    return this.#joinParts();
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
    const prefersPageCache = this.#request.prefersPageCache && !isJoined;
    for (const range of this.#parts) {
      const { index } = range;
      if (index !== known?.index && !this.#reads.isReady(index)) continue;
      const read = this.#sources.get(index) ?? this.#reads.start(index, [{ range, prefersPageCache }]);
      this.#partReads.set(index, read);
      if (isJoined && range.to - range.from === range.of) this.#sources.set(index, read);
    }
  }

  #addKnownSource(index: number, bytes: Uint8Array): void {
    this.#sources.set(index, { index, state: 'done', results: [bytes] });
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

  async #readAround(): Promise<RangeResult> {
    const { code } = this.#request;
    await this.#reserve();
    for (const index of indexesBetween(0, code.data))
      if (this.#windowBytesOf(index) === 0) this.#addKnownSource(index, emptyBytes);
    do {
      if (this.#hasAllParts()) return this.#joinParts();
      const done = [...this.#sources.values()].filter(({ state }) => state === 'done');
      if (done.length >= code.data) return this.#decode(done.sort((one, other) => one.index - other.index));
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
      const chunks = { range: { from, to: to === length ? of : Math.min(to, of), of } };
      const tables = index >= code.data && to < length ? [{ range: { from: length, to: of, of } }] : [];
      this.#sources.set(index, this.#reads.start(index, [chunks, ...tables]));
    }
  }

  /** Returns the bytes of a part, if they were read as a part or as a source. */
  #bytesOf({ index, from, to }: FragmentRange): Uint8Array | undefined {
    const inSource = this.#sources.get(index)?.results[0]?.subarray(from - this.#window.from, to - this.#window.from);
    return inSource ?? this.#partReads.get(index)?.results[0];
  }

  #joinParts(): Uint8Array {
    const [first] = this.#partReads.values();
    if (first !== undefined && this.#parts.length === 1) return this.#reads.take(first);
    return this.#layOut().result;
  }

  /**
   * Copies the parts that have arrived into a new buffer, and returns the gaps for the others. The gaps span the whole
   * window, so the first and the last can reach beyond the result.
   */
  #layOut(): { readonly result: Uint8Array; readonly gaps: Map<number, Uint8Array> } {
    const { range } = this.#request;
    const places = this.#parts.map((part) => {
      const bytes = this.#bytesOf(part);
      assert(bytes === undefined || bytes.byteLength === part.to - part.from, 'a part has the size that was asked for');
      const skipped = bytes === undefined ? part.from - this.#window.from : 0;
      return { index: part.index, bytes, skipped, size: bytes?.byteLength ?? this.#windowBytesOf(part.index) };
    });
    const buffer = this.#context.coding.buffers.take(places.reduce((sum, { size }) => sum + size, 0));
    const gaps = new Map<number, Uint8Array>();
    let at = 0;
    for (const { index, bytes, size } of places) {
      if (bytes === undefined) gaps.set(index, buffer.subarray(at, at + size));
      else buffer.set(bytes, at);
      at += size;
    }
    const start = places[0]?.skipped ?? 0;
    return { result: buffer.subarray(start, start + range.to - range.from), gaps };
  }

  /** `arrived` has at least k sources, in the order of their indexes. */
  async #decode(arrived: readonly FragmentRead[]): Promise<RangeResult> {
    const { code, range, signal } = this.#request;
    const { result, gaps } = this.#layOut();
    if (gaps.size === 0) return result;
    const sources = arrived.slice(0, code.data);
    const parity = sources.find(({ index }) => index >= code.data)?.results.at(-1);
    assert(parity !== undefined, 'parity stands in for a missing data fragment');
    const known = new Map(sources.map(({ index, results }) => [index, results.slice(0, 1)]));
    await inTurns(computeFragments(known, gaps), { signal });
    const tables = parity.subarray(-tableOffset(code, range.of, code.data));
    for (const [index, decoded] of gaps) {
      const at = tableOffset(code, range.of, index) + tableBytesOf(this.#window.from);
      if (!chunksMatch(decoded, tables.subarray(at, at + tableBytesOf(decoded.byteLength)))) return 'mismatch';
    }
    this.#context.coding.counts.decodedReads += 1;
    return result;
  }
}
