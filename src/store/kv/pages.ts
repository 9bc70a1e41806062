/** Limits the pages of `range` and `changes` in bytes. */
import { type Change, maxPageBytes, type Put } from './kv.ts';

export function bytesOfEntry({ key, value }: Put): number {
  return key.byteLength + value.byteLength;
}

export function bytesOfChange({ puts, deletes }: Change): number {
  return puts.reduce((sum, put) => sum + bytesOfEntry(put), 0) + deletes.reduce((sum, key) => sum + key.byteLength, 0);
}

export function bytesOfChanges(changes: readonly Change[]): number {
  return changes.reduce((sum, change) => sum + bytesOfChange(change), 0);
}

/** Returns the items up to and including the one that fills a page. It does not ask for any further item. */
export function firstPage<T>(items: Iterable<T>, bytesOf: (item: T) => number): T[] {
  const page: T[] = [];
  let bytes = 0;
  for (const item of items) {
    page.push(item);
    bytes += bytesOf(item);
    if (bytes >= maxPageBytes) break;
  }
  return page;
}
