/** A folder loses its last file first, so that an interrupted deletion leaves none that only looks complete. */
import { isLastFile, lastFilesAround } from './names.ts';

/** A last file goes first if the listing has at most this many files of its folder before it. */
const maxReadAhead = 100_000;
/** The number of objects that one request can delete. */
const batchSize = 1000;

export class DeleteOrder {
  readonly #staying = new Set<string>();

  /** Regroups a listing. Each batch must be deleted before the next is taken. Versions keep their order. */
  async *batches<T extends { readonly key: string }>(pages: AsyncIterable<readonly T[]> | Iterable<readonly T[]>) {
    const waiting: T[] = [];
    for await (const page of pages) {
      const { last = [], other = [] } = Object.groupBy(page, ({ key }) => (isLastFile(key) ? 'last' : 'other'));
      while (last.length > 0) yield last.splice(0, batchSize);
      for (const item of other) waiting.push(item);
      while (waiting.length >= maxReadAhead + batchSize) yield waiting.splice(0, batchSize);
    }
    while (waiting.length > 0) yield waiting.splice(0, batchSize);
  }

  /** Records that a file could not be deleted. */
  stays(key: string): void {
    if (isLastFile(key)) this.#staying.add(key);
  }

  /** Whether the file must stay, because a last file above it does. */
  isNeeded(key: string): boolean {
    return this.#staying.size > 0 && lastFilesAround(key).some((last) => this.#staying.has(last));
  }
}

export const lastFileStays = 'kept, because the file that marks its folder as complete was not deleted';
