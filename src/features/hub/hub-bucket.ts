/** Reads and writes the documents of repositories. Nothing here checks permissions. */

import type { Computation } from '../../base/async/computation.ts';
import type { BodyMemory } from '../../base/async/memory-budget.ts';
import { computeInSteps, encodeInSteps, Steps } from '../../base/async/steps.ts';
import { asBuffer, copyOf } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { type PooledBuffer, unpooled } from '../../base/streams/byte-source.ts';
import type { Requester } from '../../base/teams/fair-shares.ts';
import { objectPieces } from '../../base/text/json.ts';
import { KiB } from '../../base/units.ts';
import {
  type Commit,
  type CommitDocument,
  damagedDocument,
  type ListEntry,
  limitFiles,
  maxDocumentBytes,
  maxRepositoryBytes,
  parsingCommit,
  parsingList,
  parsingRepository,
  type RepositoryDocument,
} from '../../contracts/hub/documents.ts';
import { commitKey, listKey, type RepositoryPlace, repositoryKey } from '../../contracts/hub/layout.ts';
import { filesOfLists, readLists } from '../../contracts/hub/lists.ts';
import type { WriteOrigin } from '../../contracts/s3/notifications.ts';
import type { Body, ObjectInfo, ObjectStore, WriteCondition } from '../../store/object/store.ts';
import { type DocumentCache, parsedOrDamaged } from './document-cache.ts';
import { hubError } from './errors.ts';

export type Repository = RepositoryPlace & {
  readonly document: RepositoryDocument;
  /** The ETag of the document, which a change expects. */
  readonly etag: string;
  readonly modifiedAtMs: number;
};

/** The options for all calls of the object API that belong to one request. */
type StoreOptions = { readonly signal: AbortSignal; readonly requester?: Requester; readonly origin?: WriteOrigin };

type Dependencies = {
  readonly store: ObjectStore;
  readonly name: string;
  readonly documents: DocumentCache;
  /** The sender's share of the memory for documents that are being parsed. */
  readonly memory?: BodyMemory;
  /** Collects the keys of the repositories' documents that the request reads or writes. */
  readonly repositoryKeys?: Set<string> | undefined;
};

/** A repository's document is rarely larger. Up to this size, it is read before any permission is checked. */
const smallBytes = 16 * KiB;

export class HubBucket {
  readonly store: ObjectStore;
  readonly name: string;
  readonly options: StoreOptions;
  /** The total size of the documents that were asked for. A request that reads many must limit it. */
  documentBytes = 0;
  readonly #deps: Dependencies;

  constructor(deps: Dependencies, options: StoreOptions) {
    this.store = deps.store;
    this.name = deps.name;
    this.#deps = deps;
    this.options = options;
  }

  /** Returns the same bucket for work that must not end when the client disconnects. */
  withSignal(signal: AbortSignal): HubBucket {
    return new HubBucket(this.#deps, { ...this.options, signal });
  }

  /** Calls `beforeLarge` before it reads more than a few KiB. That function rejects to prevent the read. */
  async readRepository(place: RepositoryPlace, beforeLarge?: () => Promise<void>): Promise<Repository | undefined> {
    const key = repositoryKey(place);
    this.#deps.repositoryKeys?.add(key);
    const reader = await orMissing(this.store.get(this.name, key, this.options));
    if (reader === undefined) return undefined;
    const { type, id, isPrivate } = place;
    function* parse(text: string, { etag, modifiedAtMs }: ObjectInfo): Computation<Repository> {
      return { type, id, isPrivate, document: yield* parsingRepository(text, key), etag, modifiedAtMs };
    }
    if (reader.info.bytes <= smallBytes) {
      this.documentBytes += reader.info.bytes;
      const text = (await readBytes(reader.buffers, smallBytes, key)).toString();
      return await computeInSteps(parse(text, reader.info));
    }
    await reader.buffers[Symbol.asyncIterator]().return?.();
    await beforeLarge?.();
    return await this.#readCached(reader.info, maxRepositoryBytes, parse);
  }

  /**
   * Replaces the document that has this `etag`, or creates one if `etag` is undefined. Resolves with false if another
   * change came first. This write is the moment at which a commit, a branch or a tag becomes visible.
   */
  async writeRepository(place: RepositoryPlace & { readonly etag?: string }, document: RepositoryDocument) {
    const condition = place.etag === undefined ? ({ ifNoneMatch: '*' } as const) : { ifMatch: [place.etag] };
    this.#deps.repositoryKeys?.add(repositoryKey(place));
    return await isWritten(
      this.#writeJson(repositoryKey(place), [JSON.stringify(document)], maxRepositoryBytes, condition),
    );
  }

  /** Reads only the commit's own document, which lacks the files of a large commit. */
  async readCommitDocument(place: RepositoryPlace, id: string): Promise<CommitDocument | undefined> {
    return (await this.#findCommit(place, id))?.document;
  }

  /** Reads a commit with all its files. Rejects with `format.damaged` if a document is invalid or a list is missing. */
  async readCommit(place: RepositoryPlace, id: string): Promise<Commit | undefined> {
    const found = await this.#findCommit(place, id);
    if (found === undefined) return undefined;
    const { info, document } = found;
    if (document.lists === undefined) return document as Commit;
    const moreBytes = document.lists.reduce((sum, { bytes }) => sum + bytes, 0);
    if (moreBytes > maxDocumentBytes) throw damagedDocument(info.key, 'its lists are too large');
    const load = async () => {
      const lists = await this.readLists(place, document);
      if (lists === undefined) return undefined;
      const files = limitFiles(await computeInSteps(filesOfLists(lists), this.options), info.key);
      return { info, parsed: { ...document, files }, moreBytes };
    };
    return await this.#deps.documents.read(`files in ${this.name}`, info, load);
  }

  /** Reads the lists of a commit, except the first `skipped`. Resolves with undefined if the commit has been pruned. */
  async readLists(place: RepositoryPlace, commit: CommitDocument, skipped = 0): Promise<ListEntry[][] | undefined> {
    return await readLists(place, commit.lists?.slice(skipped), {
      readList: async (key, maxBytes) => {
        const current = await orMissing(this.store.head(this.name, key, this.options));
        return current && (await this.#readCached(current, maxBytes, (text) => parsingList(text, key)));
      },
      readCommitAgain: () => this.readCommitDocument(place, commit.id),
    });
  }

  /** Resolves with the size of the document in bytes. */
  async writeList(place: RepositoryPlace, folder: string, entries: readonly ListEntry[]): Promise<number> {
    return await this.#writeJson(
      listKey(place, folder),
      objectPieces({ format: 1 }, 'entries', entries),
      maxDocumentBytes,
    );
  }

  /** Outside a mirror, all files and lists of the commit must be stored before this call. */
  async writeCommit(place: RepositoryPlace, commit: CommitDocument, condition?: WriteCondition): Promise<void> {
    const json = commit.files === undefined ? [JSON.stringify(commit)] : objectPieces(commit, 'files', commit.files);
    await this.#writeJson(commitKey(place, commit.id), json, maxDocumentBytes, condition);
  }

  /** Records that the prefix of a commit is complete. Resolves with false if the commit has no document. */
  async markFilled(place: RepositoryPlace, id: string): Promise<boolean> {
    const found = await this.#findCommit(place, id);
    if (found === undefined || found.document.isFilled === true) return found !== undefined;
    const { key, etag } = found.info;
    const json = [JSON.stringify({ ...found.document, isFilled: true })];
    if (await isWritten(this.#writeJson(key, json, maxDocumentBytes, { ifMatch: [etag] }))) return true;
    return (await this.readCommitDocument(place, id))?.isFilled === true;
  }

  async #findCommit(place: RepositoryPlace, id: string) {
    const key = commitKey(place, id);
    function* parse(text: string, info: ObjectInfo): Computation<{ info: ObjectInfo; document: CommitDocument }> {
      return { info, document: yield* parsingCommit(text, key) };
    }
    const current = await orMissing(this.store.head(this.name, key, this.options));
    return current && (await this.#readCached(current, maxDocumentBytes, parse));
  }

  async #readCached<T>(
    current: ObjectInfo,
    maxBytes: number,
    parse: (text: string, info: ObjectInfo) => Computation<T>,
  ) {
    const { key } = current;
    if (current.bytes > maxBytes) throw damagedDocument(key, `it is larger than ${maxBytes} bytes`);
    this.documentBytes += current.bytes;
    const load = async () => {
      using _ = await this.#deps.memory?.acquireMore(Math.max(1, current.bytes), this.options);
      const reader = await orMissing(this.store.get(this.name, key, this.options));
      if (reader === undefined) return undefined;
      const text = await computeInSteps(decoding(await readPieces(reader.buffers, maxBytes, key)), this.options);
      return {
        info: reader.info,
        parsed: await parsedOrDamaged(computeInSteps(parse(text, reader.info), this.options)),
      };
    };
    return await this.#deps.documents.read(this.name, current, load);
  }

  async #writeJson(key: string, json: Iterable<string>, maxBytes: number, condition?: WriteCondition): Promise<number> {
    const bytes = await encodeInSteps(json);
    if (bytes.byteLength > maxBytes)
      throw hubError('TooLarge', `${key} would exceed ${maxBytes} bytes; use fewer files or shorter names`);
    const object = { body: bodyOf(bytes), headers: { contentType: 'application/json', metadata: {} } };
    await this.store.put(this.name, key, object, { ...this.options, condition });
    return bytes.byteLength;
  }
}

/** Resolves with false instead of rejecting if the condition of the write is not met. */
export async function isWritten(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (isCopysetError(error, 'precondition_failed') || isMissing(error)) return false;
    throw error;
  }
}

function isMissing(error: unknown): error is CopysetError {
  return error instanceof CopysetError && error.code === 'not_found' && error.details.what === 'object';
}

/** Resolves with undefined instead of rejecting if the object does not exist. */
export function orMissing<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => (isMissing(error) ? undefined : Promise.reject(error)));
}

/** Catches the error for a damaged document, which then counts as missing. */
export function unlessDamaged(error: unknown): undefined {
  if (!isCopysetError(error, 'format.damaged')) throw error;
  return undefined;
}

export function bodyOf(bytes: Uint8Array): Body & { readonly buffers: AsyncIterable<PooledBuffer> } {
  async function* buffers() {
    yield unpooled(bytes);
  }
  const seal = async () => ({ checksum: undefined });
  return { buffers: buffers(), declaredBytes: bytes.byteLength, md5: undefined, seal };
}

/** Collects a body in memory. `what` names the body in the error for one that is too large. */
export async function readBytes(source: AsyncIterable<PooledBuffer>, maxBytes: number, what: string): Promise<Buffer> {
  return Buffer.concat(await readPieces(source, maxBytes, what));
}

async function readPieces(source: AsyncIterable<PooledBuffer>, maxBytes: number, what: string): Promise<Buffer[]> {
  const steps = new Steps();
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const buffer of source) {
    bytes += buffer.bytes.byteLength;
    pieces.push(asBuffer(copyOf(buffer.bytes)));
    buffer.release();
    if (bytes > maxBytes) throw hubError('TooLarge', `${what} is larger than ${maxBytes} bytes`);
    if (steps.isPauseDue()) await steps.pause();
  }
  return pieces;
}

const bytesPerYield = 128 * KiB;

function* decoding(pieces: readonly Buffer[]): Computation<string> {
  const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
  let text = '';
  for (const piece of pieces) {
    for (let at = 0; at < piece.byteLength; at += bytesPerYield) {
      text += decoder.decode(piece.subarray(at, at + bytesPerYield), { stream: true });
      yield;
    }
  }
  return text + decoder.decode();
}
