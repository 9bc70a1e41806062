/**
 * Keeps recently used segments open for reading, and limits the number of open files. When a segment is dropped,
 * because it was deleted or evicted, its file is closed after its last reader has finished.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import type { OpenFileRange } from '../page-cache.ts';

type Entry<Id> = {
  readonly segment: Id;
  readonly file: Promise<DiskFile>;
  readonly closed: PromiseWithResolvers<void>;
  opened: DiskFile | undefined;
  users: number;
};

export class OpenSegments<Id = number> {
  readonly #disk: Disk;
  readonly #maxOpen: number;
  readonly #pathOf: (segment: Id) => string;
  /** The open segments, with the most recently used segment last. */
  readonly #entries = new Map<Id, Entry<Id>>();
  /** Dropped segments that still have readers. */
  readonly #leaving = new Set<Entry<Id>>();

  constructor(disk: Disk, maxOpen: number, pathOf: (segment: Id) => string) {
    this.#pathOf = pathOf;
    this.#disk = disk;
    this.#maxOpen = maxOpen;
  }

  /** Runs `work` with the open segment and keeps it open meanwhile. Rejects with `disk.not_found` if it is missing. */
  async use<T>(segment: Id, work: (file: DiskFile) => Promise<T>, options: CallOptions = {}): Promise<T> {
    const entry = this.#entry(segment);
    entry.users++;
    try {
      return await work(entry.opened ?? (await raceAbort(entry.file, options.signal)));
    } finally {
      entry.users--;
      this.#closeUnused(entry);
    }
  }

  /**
   * Returns a range of an open segment if the range is in the page cache. The file stays open until `release` is
   * called, which must happen exactly once.
   */
  fileRange(segment: Id, position: number, bytes: number): OpenFileRange | undefined {
    const entry = this.#entries.get(segment);
    const span = entry?.opened?.cachedRange?.(position, bytes);
    if (entry === undefined || span === undefined) return undefined;
    entry.users++;
    const release = () => {
      entry.users--;
      this.#closeUnused(entry);
    };
    return { span, release };
  }

  /** Reads from the page cache without waiting. Returns false if the segment is not open or the data is not cached. */
  readNow(segment: Id, into: Uint8Array, position: number): boolean {
    return this.#entries.get(segment)?.opened?.readCached?.(into, position) ?? false;
  }

  /** Returns a value that changes whenever the segment's file is written, or undefined if the segment is not open. */
  changeOf(segment: Id): string | undefined {
    return this.#entries.get(segment)?.opened?.changeMarker?.();
  }

  /** Drops a segment that was deleted or is rarely used. */
  drop(segment: Id): void {
    const entry = this.#entries.get(segment);
    if (entry === undefined) return;
    this.#entries.delete(segment);
    this.#leaving.add(entry);
    this.#closeUnused(entry);
  }

  /** Drops all segments, and resolves when the last reader has finished. */
  async close(): Promise<void> {
    for (const segment of [...this.#entries.keys()]) this.drop(segment);
    await Promise.all([...this.#leaving].map(({ closed }) => closed.promise));
  }

  #entry(segment: Id): Entry<Id> {
    const entry = this.#entries.get(segment) ?? this.#open(segment);
    this.#entries.delete(segment);
    this.#entries.set(segment, entry);
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= this.#maxOpen) break;
      this.drop(oldest);
    }
    return entry;
  }

  #open(segment: Id): Entry<Id> {
    const file = this.#disk.open(this.#pathOf(segment), 'read');
    const entry: Entry<Id> = { segment, file, closed: Promise.withResolvers<void>(), opened: undefined, users: 0 };
    file.then(
      (opened) => {
        entry.opened = opened;
      },
      () => this.#dropFailed(segment, entry),
    );
    return entry;
  }

  /** Removes a segment that could not be opened, so that the next reader tries again. */
  #dropFailed(segment: Id, entry: Entry<Id>): void {
    if (this.#entries.get(segment) === entry) this.drop(segment);
  }

  #closeUnused(entry: Entry<Id>): void {
    if (entry.users > 0 || !this.#leaving.has(entry)) return;
    const closing = closeOpened(entry.file).then(() => this.#leaving.delete(entry));
    entry.closed.resolve(closing.then(() => undefined));
  }
}

/** Ignores errors, because the file was only read. */
async function closeOpened(opening: Promise<DiskFile>): Promise<void> {
  const [opened] = await Promise.allSettled([opening]);
  if (opened.status === 'fulfilled') await Promise.allSettled([opened.value.close()]);
}
