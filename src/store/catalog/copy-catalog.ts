/**
 * Makes one catalog equal to another by reading both in key order and writing only the differences. A copy can
 * therefore be interrupted and repeated, and a run that finds no difference proves that the catalogs are equal.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { compareBytes, equalBytes, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { Commit, Entry, Kv, Put, RangeResult } from '../kv/kv.ts';
import { untilAnswered } from '../kv/retried-reads.ts';
import { isCopied } from './history.ts';

export type CopyOptions = CallOptions & {
  /** Called with the number of the source's entries that were read since the last call. */
  readonly onProgress?: ((entries: number) => void) | undefined;
  /** With a clock, the calls that a database does not answer are repeated. */
  readonly clock?: Clock;
  /** If true, the differences are only counted, and nothing is written. */
  readonly onlyCompares?: boolean;
};

const entriesPerPage = 1_000;
/** A batch is sent when it reaches this size. That leaves room in the commit for one more value of maximum size. */
const bytesPerCommit = 512 * 1024;
const parallelCommits = 32;
/** The target's change log has no readers, and would otherwise become as large as the catalog. */
const bytesPerTrim = 16 * 1024 * 1024;

/** Copies all entries that `isCopied` accepts. Resolves with the number of entries that were different. */
export async function copyCatalog(from: Pick<Kv, 'range'>, to: Kv, options: CopyOptions = {}): Promise<number> {
  const writer = new BatchWriter(to, options);
  const [left, right] = [new EntryReader(from, options), new EntryReader(to, { ...options, onProgress: undefined })];
  let [source, target] = [await left.next(), await right.next()];
  while (source !== undefined || target !== undefined) {
    const order = compareKeys(source, target);
    if (order > 0) await writer.delete((target as Entry).key);
    else if (order < 0 || !equalBytes((source as Entry).value, (target as Entry).value)) {
      await writer.put(source as Entry);
    }
    if (order <= 0) source = left.takeBuffered() ?? (await left.next());
    if (order >= 0) target = right.takeBuffered() ?? (await right.next());
  }
  await writer.finish();
  return writer.differences;
}

function patiently<T>(call: () => Promise<T>, { clock, signal }: CopyOptions): Promise<T> {
  return clock === undefined ? call() : untilAnswered(call, clock, { signal });
}

/** A missing entry sorts last. */
function compareKeys(left: Entry | undefined, right: Entry | undefined): number {
  if (left === undefined) return 1;
  return right === undefined ? -1 : compareBytes(left.key, right.key);
}

/** Reads the entries that are copied, in key order and one page ahead. */
class EntryReader {
  readonly #kv: Pick<Kv, 'range'>;
  readonly #options: CopyOptions;
  #coming: Promise<RangeResult> | undefined;
  #page: readonly Entry[] = [];
  #at = 0;

  constructor(kv: Pick<Kv, 'range'>, options: CopyOptions) {
    this.#kv = kv;
    this.#options = options;
    this.#coming = this.#request(new Uint8Array(0));
  }

  /** Returns the next entry of the current page, or undefined at the end of the page. */
  takeBuffered(): Entry | undefined {
    return this.#page[this.#at++];
  }

  async next(): Promise<Entry | undefined> {
    while (this.#coming !== undefined) {
      const { entries, more } = await this.#coming;
      this.#page = entries.filter(isCopied);
      this.#at = 0;
      this.#coming = more ? this.#request(successor((entries.at(-1) as Entry).key)) : undefined;
      this.#options.onProgress?.(entries.length);
      const first = this.takeBuffered();
      if (first !== undefined) return first;
    }
    return undefined;
  }

  #request(from: Uint8Array): Promise<RangeResult> {
    const page = patiently(() => this.#kv.range({ from, limit: entriesPerPage }, this.#options), this.#options);
    page.catch(() => undefined); // `next` throws the error, unless the copy has failed before.
    return page;
  }
}

class BatchWriter {
  readonly #kv: Kv;
  readonly #options: CopyOptions;
  readonly #running = new Semaphore('commits of a copy', parallelCommits, 1);
  #puts: Put[] = [];
  #deletes: Uint8Array[] = [];
  #bytes = 0;
  #untrimmedBytes = 0;
  #failure: CopysetError | undefined;
  differences = 0;

  constructor(kv: Kv, options: CopyOptions) {
    this.#kv = kv;
    this.#options = options;
  }

  async put({ key, value }: Entry): Promise<void> {
    this.#puts.push({ key, value });
    await this.#recordDifference(key.byteLength + value.byteLength);
  }

  async delete(key: Uint8Array): Promise<void> {
    this.#deletes.push(key);
    await this.#recordDifference(key.byteLength);
  }

  async finish(): Promise<void> {
    await this.#send();
    await this.#running.acquire(parallelCommits, this.#options);
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #recordDifference(bytes: number): Promise<void> {
    this.differences += 1;
    if (this.#options.onlyCompares === true) {
      this.#puts = [];
      this.#deletes = [];
    }
    this.#bytes += bytes;
    const isFull = this.#puts.length + this.#deletes.length >= this.#kv.limits.maxOpsPerCommit;
    if (isFull || this.#bytes >= bytesPerCommit) await this.#send();
  }

  async #send(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    const commit: Commit = { put: this.#puts, delete: this.#deletes };
    if (this.#puts.length + this.#deletes.length === 0) return;
    this.#puts = [];
    this.#deletes = [];
    this.#untrimmedBytes += this.#bytes;
    this.#bytes = 0;
    const permit = await this.#running.acquire(1, this.#options);
    void this.#commit(commit).finally(() => permit.release());
    if (this.#untrimmedBytes < bytesPerTrim) return;
    this.#untrimmedBytes = 0;
    await patiently(() => this.#trim(), this.#options);
  }

  async #trim(): Promise<void> {
    await this.#kv.trim((await this.#kv.status(this.#options)).revision, this.#options);
  }

  async #commit(commit: Commit): Promise<void> {
    try {
      const { committed } = await patiently(() => this.#kv.commit(commit, this.#options), this.#options);
      if (!committed) throw new CopysetError('conflict', 'another process writes the catalog');
    } catch (error) {
      this.#failure ??= toCopysetError(error);
    }
  }
}
