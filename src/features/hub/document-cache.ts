/**
 * Keeps parsed documents, because a client asks for each file of a commit separately. It also remembers that a document
 * is damaged, so that asking for it again costs nothing. An entry is used only while the object has the same ETag, so
 * it cannot be stale.
 */
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { KiB } from '../../base/units.ts';
import { maxDocumentBytes, maxRepositoryBytes } from '../../contracts/hub/documents.ts';
import type { ObjectInfo } from '../../store/object/store.ts';

/** The size of the documents in the cache. It is enough for the largest commit, its lists and its repository. */
const maxCachedBytes = 2 * maxDocumentBytes + maxRepositoryBytes;
/** A failure, and even an empty document, counts this much. */
const minEntryBytes = KiB;

type Loaded<T> = {
  /** The object that was really read, which may be newer than the one that was asked for. */
  readonly info: ObjectInfo;
  readonly parsed: T | CopysetError;
  /** The size of the other documents whose content `parsed` keeps in memory. */
  readonly moreBytes?: number;
};
type Load<T> = () => Promise<Loaded<T> | undefined>;

/** Returns the error `format.damaged` instead of throwing it. */
export async function parsedOrDamaged<T>(parsing: Promise<T>): Promise<T | CopysetError> {
  try {
    return await parsing;
  } catch (error) {
    if (isCopysetError(error, 'format.damaged')) return error;
    throw error;
  }
}

export class DocumentCache {
  /** The most recently used entry comes last. */
  readonly #entries = new Map<string, Loaded<unknown>>();
  readonly #loading = new Map<string, Promise<Loaded<unknown> | undefined>>();
  #bytes = 0;

  /**
   * Resolves with undefined if the object is gone. `scope` has the bucket's name. All calls for one scope and key must
   * load the same type of value.
   */
  async read<T>(scope: string, current: ObjectInfo, load: Load<T>): Promise<T | undefined> {
    const name = nameOf(scope, current);
    const loaded = (this.#entries.get(name) ?? (await this.#loadOnce(name, load))) as Loaded<T> | undefined;
    if (loaded === undefined) return undefined;
    this.#keep(nameOf(scope, loaded.info), loaded);
    if (loaded.parsed instanceof CopysetError) throw loaded.parsed;
    return loaded.parsed;
  }

  #keep(name: string, loaded: Loaded<unknown>): void {
    this.#drop(name);
    this.#entries.set(name, loaded);
    this.#bytes += bytesOf(loaded);
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= maxCachedBytes) break;
      this.#drop(oldest);
    }
  }

  #drop(name: string): void {
    const entry = this.#entries.get(name);
    if (entry !== undefined) this.#bytes -= bytesOf(entry);
    this.#entries.delete(name);
  }

  /** Parallel requests share one copy of a large document. If the first one fails, another one reads it again. */
  async #loadOnce(name: string, load: Load<unknown>): Promise<Loaded<unknown> | undefined> {
    const running = this.#loading.get(name);
    if (running !== undefined) return await running.catch(() => this.#loadOnce(name, load));
    const loading = load().finally(() => this.#loading.delete(name));
    this.#loading.set(name, loading);
    return await loading;
  }
}

function nameOf(scope: string, { key, etag }: ObjectInfo): string {
  return `${scope}/${key} ${etag}`;
}

function bytesOf({ info, parsed, moreBytes = 0 }: Loaded<unknown>): number {
  return Math.max(minEntryBytes, parsed instanceof CopysetError ? 0 : info.bytes + moreBytes);
}
