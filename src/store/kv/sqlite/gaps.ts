/**
 * Remembers a few ranges that have no keys. A search that finds nothing has verified the rows on both sides, so it also
 * answers all later searches between them. New objects often have neighboring keys, and the trash is mostly empty.
 */
import { compareBytes } from '../../../base/bytes.ts';

/** No key lies strictly between these two. Undefined stands for the start or the end of the table. */
export type Gap = { readonly after: Uint8Array | undefined; readonly before: Uint8Array | undefined };

const maxGaps = 8;

export class Gaps {
  /** The most recently used gap comes first. */
  #gaps: Gap[] = [];

  add(gap: Gap): void {
    if (this.#gaps.unshift(gap) > maxGaps) this.#gaps.pop();
  }

  lacks(key: Uint8Array): boolean {
    return this.#use((gap) => contains(gap, key));
  }

  /** Whether [from, to) is known to be empty. */
  lacksRange(from: Uint8Array, to: Uint8Array | undefined): boolean {
    const reachesEnd = ({ before }: Gap) => before === undefined || (to !== undefined && compareBytes(to, before) <= 0);
    return this.#use((gap) => contains(gap, from) && reachesEnd(gap));
  }

  /** Call this before a search can see the new key. Only the part above it is kept, because keys tend to ascend. */
  noteInsert(key: Uint8Array): void {
    // The key is copied, because its owner may reuse the memory after the commit.
    const narrowed = ({ before }: Gap) => ({ after: new Uint8Array(key), before });
    this.#gaps = this.#gaps.map((gap) => (contains(gap, key) ? narrowed(gap) : gap));
  }

  clear(): void {
    this.#gaps = [];
  }

  #use(fits: (gap: Gap) => boolean): boolean {
    const at = this.#gaps.findIndex(fits);
    if (at > 0) this.#gaps.unshift(...this.#gaps.splice(at, 1));
    return at >= 0;
  }
}

function contains({ after, before }: Gap, key: Uint8Array): boolean {
  return (
    (after === undefined || compareBytes(after, key) < 0) && (before === undefined || compareBytes(key, before) < 0)
  );
}
