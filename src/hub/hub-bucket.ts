/** Reads and writes the documents of repositories. Nothing here checks permissions. */
import type { Requester } from '../base/async/fair-shares.ts';
import { utf8 } from '../base/bytes.ts';
import { CopysetError, isCopysetError } from '../base/errors.ts';
import type { WriteOrigin } from '../base/notifications.ts';
import {
  type Commit,
  maxDocumentBytes,
  parseCommit,
  parseRepository,
  type RepositoryDocument,
} from '../hub-format/documents.ts';
import { commitKey, type RepositoryPlace, repositoryKey } from '../hub-format/layout.ts';
import type { Body, ObjectInfo, ObjectStore, WriteCondition } from '../object/store.ts';
import { hubError } from './errors.ts';

export type Repository = RepositoryPlace & {
  readonly document: RepositoryDocument;
  /** The ETag of the document, which a change expects. */
  readonly etag: string;
  readonly modifiedAtMs: number;
};

/** The options for all calls of the object API that belong to one request. */
type StoreOptions = { readonly signal: AbortSignal; readonly requester?: Requester; readonly origin?: WriteOrigin };

type Parts = { readonly store: ObjectStore; readonly name: string; readonly commits: CommitCache };

export class HubBucket {
  readonly store: ObjectStore;
  readonly name: string;
  readonly options: StoreOptions;
  readonly #commits: CommitCache;

  constructor({ store, name, commits }: Parts, options: StoreOptions) {
    this.store = store;
    this.name = name;
    this.#commits = commits;
    this.options = options;
  }

  /** Returns the same bucket for work that must not end when the client disconnects. */
  withSignal(signal: AbortSignal): HubBucket {
    return new HubBucket({ store: this.store, name: this.name, commits: this.#commits }, { ...this.options, signal });
  }

  async readRepository(place: RepositoryPlace): Promise<Repository | undefined> {
    const key = repositoryKey(place);
    const found = await orMissing(this.#readText(key));
    if (found === undefined) return undefined;
    const { type, id, isPrivate } = place;
    const { etag, modifiedAtMs } = found.info;
    return { type, id, isPrivate, document: parseRepository(found.text, key), etag, modifiedAtMs };
  }

  /**
   * Replaces the document that has this `etag`, or creates one if `etag` is undefined. Resolves with false if another
   * change came first. This write is the moment at which a commit, a branch or a tag becomes visible.
   */
  async writeRepository(place: RepositoryPlace & { readonly etag?: string }, document: RepositoryDocument) {
    const condition = place.etag === undefined ? ({ ifNoneMatch: '*' } as const) : { ifMatch: [place.etag] };
    try {
      await this.#writeJson(repositoryKey(place), document, condition);
      return true;
    } catch (error) {
      if (isCopysetError(error, 'precondition_failed') || isMissing(error)) return false;
      throw error;
    }
  }

  async readCommit(place: RepositoryPlace, id: string): Promise<Commit | undefined> {
    const key = commitKey(place, id);
    const current = await orMissing(this.store.head(this.name, key, this.options));
    return (
      current &&
      (await this.#commits.read({ bucket: this.name, info: current }, async () => {
        const found = await orMissing(this.#readText(key));
        return found && parseCommit(found.text, key);
      }))
    );
  }

  /** Outside a mirror, all files of the commit must be stored before this call. */
  async writeCommit(place: RepositoryPlace, commit: Commit): Promise<void> {
    await this.#writeJson(commitKey(place, commit.id), commit, undefined);
  }

  async #readText(key: string): Promise<{ readonly text: string; readonly info: ObjectInfo }> {
    const { info, buffers } = await this.store.get(this.name, key, this.options);
    return { info, text: (await readBytes(buffers, maxDocumentBytes, key)).toString() };
  }

  async #writeJson(key: string, value: unknown, condition: WriteCondition | undefined): Promise<void> {
    const bytes = utf8(JSON.stringify(value));
    if (bytes.byteLength > maxDocumentBytes)
      throw hubError('TooLarge', `${key} would exceed ${maxDocumentBytes} bytes; use fewer files or shorter names`);
    const object = { body: bodyOf(bytes), headers: { contentType: 'application/json', metadata: {} } };
    await this.store.put(this.name, key, object, { ...this.options, condition });
  }
}

/** The size of the documents in the cache. It has room for the largest one. */
const maxCachedBytes = maxDocumentBytes;

/**
 * Keeps parsed commits, because a client asks for each file of a commit separately. An entry is used only while the
 * object has the same ETag, so it cannot be stale.
 */
export class CommitCache {
  /** The most recently used entry comes last. */
  readonly #entries = new Map<string, { readonly commit: Commit; readonly bytes: number }>();
  readonly #loading = new Map<string, Promise<Commit | undefined>>();
  #bytes = 0;

  async read({ bucket, info }: { bucket: string; info: ObjectInfo }, load: () => Promise<Commit | undefined>) {
    const name = `${bucket}/${info.key} ${info.etag}`;
    const commit = this.#entries.get(name)?.commit ?? (await this.#loadOnce(name, load));
    if (commit === undefined) return undefined;
    if (!this.#entries.delete(name)) this.#bytes += info.bytes;
    this.#entries.set(name, { commit, bytes: info.bytes });
    for (const [oldest, { bytes }] of this.#entries) {
      if (this.#bytes <= maxCachedBytes) break;
      this.#entries.delete(oldest);
      this.#bytes -= bytes;
    }
    return commit;
  }

  /** Parallel requests share one copy of a large document. If the first one fails, the others read it again. */
  async #loadOnce(name: string, load: () => Promise<Commit | undefined>): Promise<Commit | undefined> {
    const running = this.#loading.get(name);
    if (running !== undefined) return await running.catch(load);
    const loading = load().finally(() => this.#loading.delete(name));
    this.#loading.set(name, loading);
    return await loading;
  }
}

function isMissing(error: unknown): error is CopysetError {
  return error instanceof CopysetError && error.code === 'not_found' && error.details.what === 'object';
}

/** Resolves with undefined instead of rejecting if the object does not exist. */
export function orMissing<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => (isMissing(error) ? undefined : Promise.reject(error)));
}

export function bodyOf(bytes: Uint8Array): Body {
  async function* buffers() {
    yield { bytes, release: () => undefined };
  }
  const seal = async () => ({ checksum: undefined });
  return { buffers: buffers(), declaredBytes: bytes.byteLength, md5: undefined, seal };
}

/** Collects a body in memory. `what` names the body in the error for one that is too large. */
export async function readBytes(source: Body['buffers'], maxBytes: number, what: string): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const buffer of source) {
    bytes += buffer.bytes.byteLength;
    pieces.push(Buffer.from(buffer.bytes));
    buffer.release();
    if (bytes > maxBytes) throw hubError('TooLarge', `${what} is larger than ${maxBytes} bytes`);
  }
  return Buffer.concat(pieces);
}
