/** Limits the pages of `range` and `changes` in bytes. */
import { maxPageBytes } from './kv.ts';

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
