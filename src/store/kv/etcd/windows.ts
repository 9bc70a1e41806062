/**
 * Divides ranges into windows, because etcd visits every key of a range, whatever the limit. About one entry in a
 * thousand is a boundary, and is listed under a key of its own (transaction.ts). Boundaries are only hints: one that is
 * missing, outdated or damaged costs time, but changes no result. docs/design/catalog.md has the reasons.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { compareBytes, equalBytes, successor } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { bytesOfEntry } from '../change-codec.ts';
import type { Commit } from '../kv.ts';
import { type Page, type Range, type Read, zeroKey } from './answers.ts';
import type { KeySpace } from './transaction.ts';

/** From this age on, the list is read again in the background. At twice this age, most reads wait for that. */
const reloadAfterMs = 30_000;
const minReloadPauseMs = 1_000;
const boundariesPerPage = 2_000;
/** By chance, one window in ten million has this many times the average number of keys. */
const crowdedFactor = 16;

/** etcd cannot limit an answer in bytes. The first read is therefore small, and shows how large the records are. */
export const firstReadRecords = 64;
const maxReadRecords = 1_024;

/** Returns how many records like those of the page fill `bytes`, or undefined if the page is empty. */
export function recordsFilling(bytes: number, { records }: Page): number | undefined {
  if (records.length === 0) return undefined;
  const meanBytes = records.reduce((sum, record) => sum + bytesOfEntry(record), 0) / records.length;
  return Math.max(1, Math.min(Math.ceil(bytes / meanBytes), maxReadRecords));
}

/** Asks for fewer records if they are so much larger than expected that the connection refuses the answer. */
export async function readAtMost<T>(records: number, read: (limit: bigint) => Promise<T>): Promise<T> {
  try {
    return await read(BigInt(records));
  } catch (error) {
    if (records <= firstReadRecords || !isCopysetError(error, 'request.too_large')) throw error;
    return read(BigInt(firstReadRecords));
  }
}

export class Windows {
  readonly #space: KeySpace;
  readonly #clock: Clock;
  readonly #read: (read: Read) => Promise<Page | undefined>;
  /** The keys of the entries that are boundaries, in order and without the prefix. */
  #boundaries: Uint8Array[] = [];
  #loadedAtMs = Number.NEGATIVE_INFINITY;
  /** Until this time, reads make do with the list as it is. */
  #pausedToMs = Number.NEGATIVE_INFINITY;
  #loading: Promise<void> | undefined;

  /** `read` need not verify its answer. */
  constructor(space: KeySpace, clock: Clock, read: (read: Read) => Promise<Page | undefined>) {
    this.#space = space;
    this.#clock = clock;
    this.#read = read;
  }

  /** Whether the caller should wait for a new list before it asks for a window. */
  get areOutdated(): boolean {
    return this.#ageMs >= 2 * reloadAfterMs;
  }

  load(): Promise<void> {
    this.#loading ??= this.#load().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  /** Keeps the old list if the new one cannot be read. */
  async tryToLoad({ signal }: CallOptions): Promise<void> {
    if (this.#clock.monotonicMs() < this.#pausedToMs) return;
    const loading = this.load().catch((error: unknown) => {
      throwIfBug(error);
      this.#pause();
    });
    await raceAbort(loading, signal);
  }

  loadSoonIfOld(): void {
    if (this.#ageMs >= reloadAfterMs && this.#loading === undefined) void this.tryToLoad({});
  }

  /** The new list may have the same empty windows, so the next reads do not ask for it again. */
  async loadAfterEmptyWindows(call: CallOptions): Promise<void> {
    const before = this.#boundaries;
    await this.tryToLoad(call);
    if (this.#boundaries !== before) this.#pause();
  }

  /** Returns the beginning of the range, which probably has enough records. It is never empty unless the range is. */
  first(range: Range, records: number): Range {
    const space = this.#space;
    const { key, rangeEnd } = range;
    if (compareBytes(key, space.end) >= 0) return range;
    const at = (space.isEntry(key) ? this.#countUpTo(space.ofEntry(key)) : 0) + this.#gapsFor(records) - 1;
    const [boundary, following] = [this.#boundaries[at], this.#boundaries[at + 1]];
    if (boundary === undefined || following === undefined) return range;
    const isInside = (end: Uint8Array) =>
      compareBytes(key, end) < 0 && (compareBytes(end, rangeEnd) < 0 || equalBytes(rangeEnd, zeroKey));
    // The last boundary of a range ends no window, so that a small range takes one read even if it has a boundary.
    if (!isInside(space.inside(following))) return range;
    const end = space.inside(boundary);
    return isInside(end) ? { key, rangeEnd: end } : range;
  }

  /** A window with far too many keys shows that other clients have added boundaries. */
  noteAnswer({ count }: Page, records: number): void {
    const isCrowded = count > (this.#gapsFor(records) + crowdedFactor) * this.#space.keysPerWindow;
    if (isCrowded && this.#ageMs >= minReloadPauseMs) this.#loadedAtMs = Number.NEGATIVE_INFINITY;
  }

  noteCommit(commit: Commit): void {
    for (const { key, isDeleted } of this.#space.boundariesIn(commit)) {
      const at = this.#countUpTo(key);
      const previous = this.#boundaries[at - 1];
      const isKnown = previous !== undefined && equalBytes(previous, key);
      if (isDeleted && isKnown) this.#boundaries.splice(at - 1, 1);
      if (!isDeleted && !isKnown) this.#boundaries.splice(at, 0, Uint8Array.from(key));
    }
  }

  #pause(): void {
    this.#pausedToMs = this.#clock.monotonicMs() + minReloadPauseMs;
  }

  get #ageMs(): number {
    return this.#clock.monotonicMs() - this.#loadedAtMs;
  }

  #gapsFor(records: number): number {
    return 1 + Math.round(records / this.#space.keysPerWindow);
  }

  /** Returns the number of boundaries that are not after the key. */
  #countUpTo(key: Uint8Array): number {
    let [low, high] = [0, this.#boundaries.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareBytes(this.#boundaries[middle] as Uint8Array, key) <= 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  async #load(): Promise<void> {
    const { boundaries } = this.#space;
    const keys: Uint8Array[] = [];
    for (let from = boundaries.key; ;) {
      const page = await this.#read({ ...boundaries, key: from, keysOnly: true, limit: BigInt(boundariesPerPage) });
      for (const { key } of page?.records ?? []) keys.push(key.subarray(boundaries.key.byteLength));
      const last = page?.records.findLast(({ key }) => compareBytes(key, from) >= 0);
      if (page?.more !== true || last === undefined) break;
      from = successor(last.key);
    }
    // A damaged key can be out of order.
    this.#boundaries = keys.sort(compareBytes);
    this.#loadedAtMs = this.#clock.monotonicMs();
  }
}
