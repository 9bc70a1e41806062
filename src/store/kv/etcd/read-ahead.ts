/**
 * Keeps the changes that a watch has delivered beyond a page. For every watch, etcd reads the whole rest of its history
 * and sends 1,000 revisions, so a reader that is far behind should need as few watches as possible.
 */
import { type Change, maxPageBytes, type Revision } from '../kv.ts';
import { bytesOfChange, firstPage } from '../pages.ts';

type Position = { readonly cluster: string; readonly after: Revision };

export class ReadAhead {
  #kept: (Position & { readonly changes: readonly Change[] }) | undefined;

  /** Returns the first page of the changes, and keeps the rest. */
  firstPageOf(changes: readonly Change[], limit: number, cluster: string): Change[] {
    const page = firstPage(changes.slice(0, limit), bytesOfChange);
    const last = page.at(-1);
    if (last !== undefined && page.length < changes.length)
      this.#kept = { cluster, after: last.revision, changes: changes.slice(page.length) };
    return page;
  }

  /** Returns undefined unless a full page was kept for this position. */
  nextPage({ cluster, after }: Position, limit: number): Change[] | undefined {
    if (this.#kept?.after !== after || this.#kept.cluster !== cluster) return undefined;
    const { changes } = this.#kept;
    this.#kept = undefined;
    const page = this.firstPageOf(changes, limit, cluster);
    const bytes = page.reduce((sum, change) => sum + bytesOfChange(change), 0);
    return page.length === limit || bytes >= maxPageBytes ? page : undefined;
  }

  /** Frees what a reader has left behind. */
  trim(upTo: Revision): void {
    if (this.#kept !== undefined && this.#kept.after < upTo) this.#kept = undefined;
  }
}
