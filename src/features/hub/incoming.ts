/**
 * Clients upload large files before the commit that names them. Such a file waits in the repository's folder
 * `incoming/`, under its SHA-256. It becomes an object only after that hash has been verified.
 */
import { mapBounded } from '../../base/async/promises.ts';
import { mapInSteps, Steps } from '../../base/async/steps.ts';
import { type CopysetError, throwIfBug } from '../../base/errors.ts';
import { startHash } from '../../base/hash/hash.ts';
import { type ByteSink, type ByteSource, byteSourceOf } from '../../base/streams/byte-source.ts';
import { MiB } from '../../base/units.ts';
import { fileKey } from '../../contracts/hub/documents.ts';
import { hashMetadata, incomingPrefix, type RepositoryPlace } from '../../contracts/hub/layout.ts';
import type { Body, CompletedPart, ObjectHeaders } from '../../store/object/store.ts';
import { hubError } from './errors.ts';
import { type HubBucket, orMissing, type Repository } from './hub-bucket.ts';
import { commitIds } from './listings.ts';
import { findPlace } from './part-places.ts';
import type { HubCall } from './route.ts';

/** `sha256` has 64 hex digits in lower case, and `size` is in bytes. */
export type LargeFile = { readonly sha256: string; readonly size: number };

/** Larger files are stored in parts, because the store limits the size and the duration of one write. */
const defaultPartBytes = 1024 * MiB;
export const maxFileBytes = 10_000 * defaultPartBytes;

export function incomingKey(place: RepositoryPlace, sha256: string): string {
  return incomingPrefix(place) + sha256;
}

export function headersWithHash(hash: string): ObjectHeaders {
  return { metadata: { [hashMetadata]: hash } };
}

/**
 * Stores a file of any size in `incoming/`, if the sender may write there. Rejects with status 400, and stores nothing,
 * if the bytes do not have this hash and size. `onReceived` is called when all of them have arrived.
 */
export async function storeIncoming(
  call: Pick<HubCall, 'bucket' | 'require'>,
  place: RepositoryPlace,
  file: LargeFile & { readonly partBytes?: number; readonly onReceived?: () => void },
  buffers: Body['buffers'],
): Promise<void> {
  const { store, name } = call.bucket;
  const options = { ...call.bucket.options, isInternal: true };
  const { sha256, size, partBytes = defaultPartBytes } = file;
  const key = incomingKey(place, sha256);
  await call.require('s3:PutObject', key);
  const headers = headersWithHash(sha256);
  const source = verified(byteSourceOf(buffers), file, file.onReceived);
  if (size <= partBytes)
    return void (await store.put(name, key, { body: streamedBody(source, size), headers }, options));
  const upload = { bucket: name, key, id: await store.createUpload(name, key, { ...options, headers }) };
  try {
    const parts: CompletedPart[] = [];
    for (let from = 0; from < size; from += partBytes) {
      // The last part reads the source to its end, at which the hash is checked.
      const isLast = size - from <= partBytes;
      const body = isLast ? streamedBody(source, size - from) : streamedBody(nextBytes(source, partBytes), partBytes);
      const partPlace = await findPlace(call.bucket, upload, { offset: from, fileBytes: size });
      const { number, etag } = await store.putPart(upload, parts.length + 1, body, { ...options, place: partPlace });
      parts.push({ number, etag });
    }
    await store.completeUpload(upload, { parts, bytes: size }, options);
  } catch (error) {
    await source.close?.();
    // If the abort fails too, the upload is removed as a leftover.
    await store.abortUpload(upload).catch(throwIfBug);
    throw error;
  }
}

/** The store rejects the body unless it has exactly `declaredBytes`. */
export function streamedBody(buffers: Body['buffers'], declaredBytes: number | undefined): Body {
  return { buffers, declaredBytes, md5: undefined, seal: async () => ({ checksum: undefined }) };
}

/** The result throws instead of ending if its bytes are not the file. */
function verified(source: ByteSource, file: LargeFile, onReceived?: () => void): ByteSource {
  const hash = startHash('sha256');
  let leftBytes = file.size;
  return {
    async receive(sink, options) {
      const write = (bytes: Uint8Array) => {
        leftBytes -= bytes.byteLength;
        if (leftBytes < 0) throw wrongContent(file);
        hash.update(bytes);
        sink.write(bytes);
      };
      if (
        (await source.receive(
          sinkOf(() => sink.wantedBytes, write),
          options,
        )) === 'full'
      )
        return 'full';
      if (leftBytes > 0 || hash.copy().digest('hex') !== file.sha256) throw wrongContent(file);
      onReceived?.();
      return 'ended';
    },
    get waitsForServer() {
      return source.waitsForServer;
    },
    close: () => source.close?.(),
  };
}

function wrongContent({ sha256, size }: LargeFile): CopysetError {
  const problem = `The uploaded file does not have the announced size of ${size} bytes and SHA-256 ${sha256}`;
  return hubError('BadRequest', `${problem}. Upload it again, and do not change it meanwhile`);
}

/** Returns a source that ends after so many bytes, and leaves the rest for later. */
function nextBytes(source: ByteSource, count: number): ByteSource {
  let leftBytes = count;
  return {
    async receive(sink, options) {
      const write = (bytes: Uint8Array) => {
        leftBytes -= bytes.byteLength;
        sink.write(bytes);
      };
      const result = await source.receive(
        sinkOf(() => Math.min(leftBytes, sink.wantedBytes), write),
        options,
      );
      return leftBytes === 0 ? 'ended' : result;
    },
    get waitsForServer() {
      return source.waitsForServer;
    },
  };
}

function sinkOf(wantedBytes: () => number, write: ByteSink['write']): ByteSink {
  return {
    get wantedBytes() {
      return wantedBytes();
    },
    write,
  };
}

/** An object that holds the content of a large file. */
export type Content = { readonly key: string; readonly size: number };

type ContentQuery = {
  readonly sha256: string;
  /** If set, content of another size is not found. */
  readonly size?: number | undefined;
};

type SearchOptions = {
  /** Whether to search all commits, which is slow. Otherwise only those of the first branches and tags are searched. */
  readonly inAllCommits?: boolean;
};

const maxSearchedRefs = 8;
const lookupsAtOnce = 16;

/**
 * Finds for each query an object with its hash that the sender may read, in `incoming/` or in a commit of the
 * repository. Other repositories are never searched, because knowing a hash must not give access to the content. Each
 * call reads each commit once, so ask for many files together.
 */
export async function findContents(
  call: Pick<HubCall, 'bucket' | 'may'>,
  repository: Repository,
  queries: readonly ContentQuery[],
  { inAllCommits = false }: SearchOptions = {},
): Promise<(Content | undefined)[]> {
  const { store, name, options } = call.bucket;
  const steps = new Steps();
  const found = new Map<ContentQuery, Content>();
  const missing = new Map<string, ContentQuery[]>();
  await mapInSteps(queries, (query) => missing.getOrInsertComputed(query.sha256, () => []).push(query));
  const look = async ([sha256, key]: readonly [string, string]) => {
    if (steps.isPauseDue()) await steps.pause(options);
    const info = await orMissing(store.head(name, key, options));
    if (info?.headers.metadata[hashMetadata] !== sha256) return;
    const { fitting = [], others } = Object.groupBy(missing.get(sha256) ?? [], ({ size = info.bytes }) =>
      size === info.bytes ? 'fitting' : 'others',
    );
    if (fitting.length === 0 || !(await call.may('s3:GetObject', key))) return;
    for (const query of fitting) found.set(query, { key, size: info.bytes });
    if (others === undefined) missing.delete(sha256);
    else missing.set(sha256, others);
  };
  const incoming = await mapInSteps(missing.keys(), (sha256) => [sha256, incomingKey(repository, sha256)] as const);
  await mapBounded(incoming, lookupsAtOnce, look);
  for await (const id of missing.size === 0 ? [] : commitsToSearch(call.bucket, repository, inAllCommits)) {
    const commit = await call.bucket.readCommit(repository, id);
    if (commit === undefined) continue;
    const keys = new Map<string, string>();
    await mapInSteps(commit.files, (file) => {
      if (file.sha256 !== undefined && missing.has(file.sha256))
        keys.set(file.sha256, fileKey(repository, commit, file));
    });
    await mapBounded([...keys], lookupsAtOnce, look);
    if (missing.size === 0) break;
  }
  return await mapInSteps(queries, (query) => found.get(query));
}

async function* commitsToSearch(bucket: HubBucket, repository: Repository, inAllCommits: boolean) {
  const { branches, tags, unlisted = [] } = repository.document;
  const skipped = new Set(unlisted.map(({ commit }) => commit));
  const ofRefs = [...new Set([...branches, ...tags].map(({ commit }) => commit))].slice(0, maxSearchedRefs);
  for (const ids of inAllCommits ? [ofRefs, commitIds(bucket, repository)] : [ofRefs]) {
    for await (const id of ids) {
      if (skipped.has(id)) continue;
      skipped.add(id);
      yield id;
    }
  }
}
