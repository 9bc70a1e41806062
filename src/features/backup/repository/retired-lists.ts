/**
 * The lists of *retired* packs and segments. A retired file can be read, but no new snapshot may rely on it, because it
 * is damaged or about to be deleted. Retirement is final: a delete can arrive long after its job has ended, so a list
 * never changes, and is removed only when all its files are gone.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import type { Documents } from './documents.ts';

const readsAtOnce = 16;

export class RetiredLists {
  /** The names of the lists of which no copy is intact. Any file may be retired while there is one. */
  damaged: readonly string[] = [];
  readonly #documents: Documents;
  readonly #newId: () => string;
  #lists = new Map<string, readonly string[]>();
  #ids = new Set<string>();

  constructor(documents: Documents, newId: () => string) {
    this.#documents = documents;
    this.#newId = newId;
  }

  /** Whether the lists, as they were last read or written, name this pack or segment. */
  has(id: string): boolean {
    return this.#ids.has(id);
  }

  /** Call this before listing the files, because a list disappears after them. */
  async read(options: CallOptions): Promise<void> {
    const names = [...(await this.#documents.list('retired', options)).keys()];
    const [lists, damaged] = [new Map<string, readonly string[]>(), [] as string[]];
    await mapBounded(names, readsAtOnce, async (name) => {
      const { content, isMissing } = await this.#documents.read(name, options);
      if (content !== undefined) lists.set(name, fromUtf8(content)?.split('\n') ?? []);
      else if (!isMissing) damaged.push(name);
    });
    this.#lists = lists;
    this.#ids = new Set([...lists.values()].flat());
    this.damaged = damaged;
  }

  /** Writes a list of those files that are not retired yet. */
  async add(ids: readonly string[], options: CallOptions): Promise<void> {
    const added = ids.filter((id) => !this.has(id));
    if (added.length === 0) return;
    const name = `retired/${this.#newId()}`;
    await this.#documents.write(name, utf8(added.join('\n')), options);
    this.#lists.set(name, added);
    for (const id of added) this.#ids.add(id);
  }

  /** Removes the lists whose files are all gone. `existing` must come from a listing that began after `read`. */
  async removeFinished(existing: ReadonlySet<string>, options: CallOptions): Promise<void> {
    for (const [name, ids] of this.#lists) {
      if (ids.some((id) => existing.has(id))) continue;
      await this.#documents.delete(name, options);
      this.#lists.delete(name);
    }
  }
}
