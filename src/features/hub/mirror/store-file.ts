/** Stores one file of a mirror. Only a file whose hash matches becomes an object. */

import { memoize } from '../../../base/collections/memoize.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { isAboutAccess, isTransient } from '../../../clients/hub/failure.ts';
import { verified } from '../../../clients/hub/verify.ts';
import type { Sections } from '../../../contracts/checkpoints/safetensors/boundaries.ts';
import { type Commit, hashOf } from '../../../contracts/hub/documents.ts';
import { commitsPrefix, hashMetadata, isCommitId } from '../../../contracts/hub/layout.ts';
import type { Fence } from '../../../store/object/app-lock-contract.ts';
import type { CompletedPart, ObjectHeaders, UploadPath } from '../../../store/object/store.ts';
import { copyFile } from '../changes/prefix.ts';
import { bodyOf, type HubBucket, orMissing } from '../hub-bucket.ts';
import { readEither } from '../lookup.ts';
import { watchHeader } from '../part-places.ts';
import { holdsFile } from '../routes/download.ts';
import type { MirrorContext } from './context.ts';
import { fetchMetadata, isMirror, type MirroredFile, type Progress } from './contract.ts';
import {
  fetchReplaced,
  findProgress,
  findUploads,
  keyOf,
  minPartBytes,
  openPart,
  partBytesOf,
  partEnd,
} from './parts.ts';

/** A file up to this size is verified before any client gets a byte of it. */
export const maxSmallBytes = MiB;
/** The first part is also stored when it has this size, so that clients get something at once. */
const earlyBytes = 4 * KiB;
/** A file with the same hash is looked for in this many of the commits that were stored last. */
const maxSearchedCommits = 16;
/** These pauses end before a client gives up, which it does after ten seconds. */
const downloadRetries = { maxAttempts: 4, firstPauseMs: 500, maxPauseMs: 2000 };

type Storing = MirroredFile & {
  /** Only a small file may be stored without a lock. */
  readonly fence: Fence | undefined;
  /** If set, the fetch of a large file stops as soon as some bytes are stored. */
  readonly isHeadStart: boolean;
  /** Is called before the upstream is asked for the file. */
  readonly confirmPlace: () => Promise<void>;
  readonly onProgress: (progress: Progress) => void;
  /** Is called if clients may have read wrong bytes, before the parts with those bytes are deleted. */
  readonly onMismatch: () => Promise<void>;
};

export async function isStored({ store, name, options }: HubBucket, target: MirroredFile): Promise<boolean> {
  const info = await orMissing(store.head(name, keyOf(target), options));
  return info !== undefined && holdsFile(info, target.file);
}

export async function storeFile(context: MirrorContext, bucket: HubBucket, task: Storing): Promise<void> {
  if (await isStored(bucket, task)) return;
  try {
    if (!(await copyEqualFile(bucket, task))) {
      await context.requireFreeSpace(bucket.options);
      await task.confirmPlace();
      await (task.file.size <= maxSmallBytes ? fetchWhole : fetchInParts)(context, bucket, task);
    }
  } catch (error) {
    if (isCopysetError(error, 'request.digest_mismatch')) context.upstream.counters.mismatches.add();
    throw error;
  }
  // The repository may have been deleted or made private while the file was on its way.
  const repository = await readEither({ bucket }, task.place);
  const isInPlace = repository?.isPrivate === task.place.isPrivate && repository.document.isDeleted !== true;
  // After an import, the file belongs to a commit of the local repository.
  if (isInPlace && (isMirror(repository) || (await bucket.readCommit(task.place, task.commit)))) return;
  await bucket.store.delete(bucket.name, keyOf(task), bucket.options);
  throw new CopysetError('closed', `${task.place.id} was deleted or made private during a fetch`);
}

function headersOf({ file, fence }: Storing): ObjectHeaders {
  return { metadata: { [hashMetadata]: hashOf(file), ...(fence && { [fetchMetadata]: String(fence.token) }) } };
}

function writeOptions({ options }: HubBucket, { fence }: Storing) {
  return { ...options, condition: fence && { fence }, isInternal: true };
}

const filesByHash = memoize((commit: Commit) => Map.groupBy(commit.files, hashOf));

/** Copies a stored file of the same repository that has the same hash. The copy shares its blocks. */
async function copyEqualFile(bucket: HubBucket, task: Storing): Promise<boolean> {
  const { store, name, options } = bucket;
  const { place, file, fence } = task;
  const prefix = commitsPrefix(place);
  const { objects } = await store.list(name, { prefix, delimiter: '', after: '', limit: 1000 }, options);
  const newest = objects.toSorted((left, right) => right.modifiedAtMs - left.modifiedAtMs).slice(0, maxSearchedCommits);
  for (const id of newest.map(({ key }) => key.slice(prefix.length, -'.json'.length)).filter(isCommitId)) {
    const commit = await bucket.readCommit(place, id);
    for (const equal of (commit && filesByHash(commit).get(hashOf(file))?.slice(0, 4)) ?? []) {
      const source = { place, commit: id, file: { ...file, path: equal.path } };
      if (!(await isStored(bucket, source))) continue;
      const writing = { headers: headersOf(task), condition: fence && { fence } };
      if (await copyFile(bucket, file, { source: keyOf(source), key: keyOf(task), ...writing })) return true;
    }
  }
  return false;
}

/**
 * As long as nothing is stored, clients wait in silence, and must soon learn of a failure. Later they get single bytes
 * (follow-fetch.ts), so the fetch can wait for the upstream.
 */
async function* download({ upstream }: MirrorContext, { options }: HubBucket, task: Storing, from: number) {
  const { place, commit, file } = task;
  const patience = file.size > maxSmallBytes && { patientFrom: earlyBytes };
  const call = { from, signal: options.signal, retries: downloadRetries, ...patience };
  for await (const chunk of upstream.client.download(place, commit, file, call)) {
    upstream.counters.fetchedBytes.add(chunk.byteLength);
    yield chunk;
  }
}

async function fetchWhole(context: MirrorContext, bucket: HubBucket, task: Storing): Promise<void> {
  const chunks = await Array.fromAsync(verified(task.file, download(context, bucket, task, 0)));
  const object = { body: bodyOf(Buffer.concat(chunks)), headers: headersOf(task) };
  await bucket.store.put(bucket.name, keyOf(task), object, writeOptions(bucket, task));
}

async function fetchInParts(context: MirrorContext, bucket: HubBucket, task: Storing): Promise<void> {
  const { store, options } = bucket;
  const earlier = await continueUpload(bucket, task);
  const upload = { bucket: bucket.name, key: keyOf(task), id: earlier.id };
  const parts: CompletedPart[] = [];
  // The stored bytes are read again, because the state of a hash cannot be saved.
  async function* chunks() {
    yield* readStored(bucket, task, { earlier, parts });
    yield* download(context, bucket, task, earlier.bytes);
  }
  try {
    if (earlier.bytes > 0) task.onProgress(earlier);
    if (earlier.bytes > 0 && task.isHeadStart) return;
    await storeParts(context, bucket, task, { upload, earlier, parts, chunks: verified(task.file, chunks()) });
    if (task.isHeadStart) return;
    await store.completeUpload(upload, { parts, bytes: task.file.size }, writeOptions(bucket, task));
  } catch (error) {
    if (isCopysetError(error, 'request.digest_mismatch')) await task.onMismatch();
    const isEmpty = earlier.bytes === 0 && parts.length === 0;
    if (isEmpty || !canContinueAfter(error)) await store.abortUpload(upload, options).catch(throwIfBug);
    throw error;
  }
}

/** Whether a later fetch can use the parts. Otherwise they would only fill the bucket's quota. */
function canContinueAfter(error: unknown): boolean {
  if (isCopysetError(error, 'hub.unreachable')) return isTransient(error) || isAboutAccess(error);
  return !isCopysetError(
    error,
    'request.digest_mismatch',
    'request.too_large',
    'not_found',
    'access.denied',
    'disk.full',
  );
}

/** Returns the upload of an earlier fetch, or a new one. Aborts all other uploads for the key. */
async function continueUpload(bucket: HubBucket, task: Storing): Promise<Progress> {
  const { store, name, options } = bucket;
  const key = keyOf(task);
  const earlier = await findProgress(bucket, task);
  for (const { id } of await findUploads(bucket, task))
    if (id !== earlier?.id) await store.abortUpload({ bucket: name, key, id }, options);
  if (earlier !== undefined) return earlier;
  const id = await store.createUpload(name, key, {
    signal: options.signal,
    headers: headersOf(task),
    isInternal: true,
  });
  return { id, starts: [], bytes: 0 };
}

type Dependencies = {
  readonly earlier: Progress;
  /** Gets the ETag of each part whose bytes were hashed. So the upload cannot be completed with any other bytes. */
  readonly parts: CompletedPart[];
};

async function* readStored(
  bucket: HubBucket,
  task: Storing,
  { earlier, parts }: Dependencies,
): AsyncGenerator<Uint8Array> {
  const { id, starts, bytes } = earlier;
  for (const [at, start] of starts.entries()) {
    const number = at + 1;
    const reader = await openPart(bucket, task, { part: { id, number } });
    if (reader?.info.bytes !== (starts[number] ?? bytes) - start) throw fetchReplaced(task);
    parts[number - 1] = { number, etag: reader.info.etag };
    for await (const buffer of reader.buffers) {
      const copy = new Uint8Array(buffer.bytes);
      buffer.release();
      yield copy;
    }
  }
}

type PartWriting = Dependencies & { readonly upload: UploadPath; readonly chunks: AsyncIterable<Uint8Array> };

/**
 * Each part is collected before it is written, so that a slow upstream holds none of the memory for requests. Memory
 * that the store has been given is not changed again.
 */
async function storeParts(
  context: MirrorContext,
  { store, options }: HubBucket,
  task: Storing,
  writing: PartWriting,
): Promise<void> {
  const { upload, earlier, parts, chunks } = writing;
  const { file } = task;
  const partBytes = partBytesOf(file);
  const header = watchHeader(file.size);
  let sections: Sections | undefined;
  const starts: number[] = [];
  let [part, offset, end, bytes, storedBytes] = [new Uint8Array(0), 0, 0, 0, earlier.bytes];
  for await (const chunk of chunks) {
    // A header is shorter than the first part, so the sections are known before that part ends.
    sections ??= header?.watch(chunk);
    for (let rest = chunk; rest.byteLength > 0;) {
      if (bytes === end) {
        offset = bytes;
        starts.push(offset);
        part = new Uint8Array(Math.min(partBytes + minPartBytes, file.size - offset));
      }
      end = partEnd(file, sections ?? [], offset);
      const piece = rest.subarray(0, end - bytes);
      part.set(piece, bytes - offset);
      rest = rest.subarray(piece.byteLength);
      bytes += piece.byteLength;
      const isDue = bytes === end || (storedBytes === 0 && bytes >= earlyBytes && bytes < partBytes);
      if (!isDue || bytes <= storedBytes) continue;
      const number = starts.length;
      await context.requireFreeSpace(options);
      const call = { ...options, isInternal: true, place: { offset, fileBytes: file.size, sections } };
      const { etag } = await store.putPart(upload, number, bodyOf(part.subarray(0, bytes - offset)), call);
      parts[number - 1] = { number, etag };
      storedBytes = bytes;
      task.onProgress({ id: upload.id, starts: [...starts], bytes });
      if (task.isHeadStart) return;
    }
  }
}
