/**
 * Keeps recently used segments open for reads, and limits the number of open files. A segment that is dropped, because
 * it was deleted or others are used more, closes after its last reader.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import type { Disk, DiskFile } from '../../disk/disk.ts';
import type { SharedFileRange } from '../page-cache.ts';
import { segmentPath } from './paths.ts';

type Entry = {
  readonly segment: number;
  readonly file: Promise<DiskFile>;
  readonly closed: PromiseWithResolvers<void>;
  opened: DiskFile | undefined;
  users: number;
};

export class OpenSegments {
  readonly #disk: Disk;
  readonly #maxOpen: number;
  /** The most recently used one is last. */
  readonly #entries = new Map<number, Entry>();
  /** Dropped segments that still have readers. */
  readonly #leaving = new Set<Entry>();

  constructor(disk: Disk, maxOpen: number) {
    this.#disk = disk;
    this.#maxOpen = maxOpen;
  }

  /** Runs `work` with the open segment and keeps it open meanwhile. Rejects with `disk.not_found` if it is missing. */
  async use<T>(segment: number, work: (file: DiskFile) => Promise<T>, options: CallOptions = {}): Promise<T> {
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
   * A range of an open segment that is in the page cache. The file stays open until the range is released, exactly
   * once.
   */
  share(segment: number, position: number, bytes: number): SharedFileRange | undefined {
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

  /** Like `readNow` of its file; false if it is not open. */
  readNow(segment: number, into: Uint8Array, position: number): boolean {
    return this.#entries.get(segment)?.opened?.readCached?.(into, position) ?? false;
  }

  /** Like `change` of its file; undefined if it is not open. */
  changeOf(segment: number): string | undefined {
    return this.#entries.get(segment)?.opened?.changeMarker?.();
  }

  /** Drops a segment that was deleted or is rarely used. */
  drop(segment: number): void {
    const entry = this.#entries.get(segment);
    if (entry === undefined) return;
    this.#entries.delete(segment);
    this.#leaving.add(entry);
    this.#closeUnused(entry);
  }

  /** For a dropped and deleted segment: resolves when its last reader is done. */
  async unread(segment: number): Promise<void> {
    const readers = [...this.#leaving].filter((entry) => entry.segment === segment);
    await Promise.all(readers.map(({ closed }) => closed.promise));
  }

  /** Drops all; resolves when the last reader is done. */
  async close(): Promise<void> {
    for (const segment of [...this.#entries.keys()]) this.drop(segment);
    await Promise.all([...this.#leaving].map(({ closed }) => closed.promise));
  }

  #entry(segment: number): Entry {
    const entry = this.#entries.get(segment) ?? this.#open(segment);
    this.#entries.delete(segment);
    this.#entries.set(segment, entry);
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= this.#maxOpen) break;
      this.drop(oldest);
    }
    return entry;
  }

  #open(segment: number): Entry {
    const file = this.#disk.open(segmentPath(segment), 'read');
    const entry: Entry = { segment, file, closed: Promise.withResolvers<void>(), opened: undefined, users: 0 };
    file.then(
      (opened) => {
        entry.opened = opened;
      },
      () => this.#dropFailed(segment, entry),
    );
    return entry;
  }

  /** Removes a segment that could not be opened, so that the next reader tries again. */
  #dropFailed(segment: number, entry: Entry): void {
    if (this.#entries.get(segment) === entry) this.drop(segment);
  }

  #closeUnused(entry: Entry): void {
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
