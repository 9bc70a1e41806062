/**
 * Commits objects that the store has already, without an upload.
 *
 * 1. The client copies them over S3 into a folder below `incoming/`. So the S3 API decides who may read each source,
 *    and a token of the hub opens no other bucket. A later change of a source does not affect its copy.
 * 2. This route hashes each copy. It passes a small file to the commit, and copies a large one to its place in
 *    `incoming/`. The store verifies the hash of that copy, because the client can still replace its source.
 * 3. The folder is removed. If the server dies first, that happens with the other leftovers.
 */

import type { Reply } from '../../api/s3/operation.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { startHash } from '../../base/hash/hash.ts';
import { KiB, MiB } from '../../base/units.ts';
import { maxFiles } from '../../contracts/hub/documents.ts';
import {
  lostEncryption,
  type PublishProgress,
  type PublishRequest,
  type PublishResult,
  publishRequestSchema,
  stagingPrefix,
} from '../../contracts/hub/intake.ts';
import { hashMetadata } from '../../contracts/hub/layout.ts';
import type { BucketInfo, ListedObject, ObjectInfo, ObjectReader } from '../../store/object/store.ts';
import { commit } from './changes/commit.ts';
import type { FileChange } from './changes/file-changes.ts';
import { reserveCommit } from './changes/memory.ts';
import { purgeBelow } from './changes/removal.ts';
import { findBranch } from './changes/repository.ts';
import { hubError } from './errors.ts';
import { type Repository, readBytes } from './hub-bucket.ts';
import { headersWithHash, incomingKey } from './incoming.ts';
import { objectsBelow } from './listings.ts';
import { readJson } from './request-body.ts';
import type { HubCall, Route } from './route.ts';
import { userName } from './user-name.ts';
import { workReply } from './work-reply.ts';
import { findWritable } from './writable.ts';

/** An upload follows the same rule: a file is large above this size, or with a zero among its first bytes. */
const maxSmallBytes = MiB;
const sampleBytes = 512;
const filesAtOnce = 8;
/** The store verifies two hashes of a team at a time, and the wait of a third would count against its deadline. */
const slowFilesAtOnce = 2;
const slowBytes = 64 * MiB;
const cleanupMs = 60_000;

type Publishing = PublishRequest & {
  readonly call: HubCall;
  readonly repository: Repository;
  readonly prefix: string;
  readonly progress: PublishProgress;
  /** The copies that the sender may delete. */
  readonly removable: Set<string>;
  /** The bucket's default, which every file of a commit gets. */
  readonly encryption: BucketInfo['encryption'];
};

async function publish(call: HubCall): Promise<Reply> {
  const { store, name, options } = call.bucket;
  const repository = await findWritable(call);
  const branch = findBranch(repository, call.params.revision ?? '').name;
  const request = await readJson(call, publishRequestSchema, 64 * KiB);
  const { encryption } = await store.headBucket(name, options);
  const [prefix, progress] = [stagingPrefix(repository, request.folder), { bytes: 0 }];
  return workReply(
    call,
    commitFolder({ ...request, call, repository, prefix, progress, encryption, removable: new Set() }, branch),
    progress,
  );
}

async function commitFolder(task: Publishing, branch: string): Promise<PublishResult> {
  const { call, repository, prefix, files, summary } = task;
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeFolder(task).catch(throwIfBug));
  await noteRemovable(task);
  async function* changes(): AsyncGenerator<FileChange> {
    let count = 0;
    for await (const group of inGroups(objectsBelow(call.bucket, prefix))) {
      count += group.length;
      using _ = await call.memory.acquireMore(group.length * maxSmallBytes, call);
      const atOnce = group.some(({ bytes }) => bytes > slowBytes) ? slowFilesAtOnce : filesAtOnce;
      yield* await mapBounded(group, atOnce, ({ key }) => changeOf(task, key));
    }
    if (count !== files)
      throw hubError('BadRequest', `${prefix} has ${count} files instead of ${files}. Copy them again`);
    cleanup.use(await reserveCommit(call, repository, branch, count));
  }
  const about = { branch, title: summary, author: userName(call.identity) };
  return { commit: await commit(call, repository, { ...about, changes: changes() }) };
}

async function* inGroups(objects: AsyncIterable<ListedObject>): AsyncGenerator<ListedObject[]> {
  const group: ListedObject[] = [];
  for await (const object of objects) if (group.push(object) === filesAtOnce) yield group.splice(0);
  if (group.length > 0) yield group;
}

async function changeOf(task: Publishing, key: string): Promise<FileChange> {
  const { call, repository, prefix, progress } = task;
  const { store, name: bucket, options } = call.bucket;
  const path = key.slice(prefix.length);
  await call.require('s3:GetObject', key);
  const info = await store.head(bucket, key, options);
  requireEncryption(task, path, info);
  const open = (): Promise<ObjectReader> => store.get(bucket, key, options);
  const content = info.bytes > maxSmallBytes ? undefined : await readBytes((await open()).buffers, maxSmallBytes, key);
  if (content !== undefined && !content.subarray(0, sampleBytes).includes(0)) {
    progress.bytes += info.bytes;
    return { kind: 'small', path, content };
  }
  // The store has verified this field. The other hashes of an object may be the client's word, or cover only parts.
  const known = info.headers.metadata[hashMetadata];
  const { sha256, countedBytes } =
    known?.length === 64 ? { sha256: known, countedBytes: 0 } : await hashContent(task, await open());
  const target = { bucket, key: incomingKey(repository, sha256) };
  await call.require('s3:PutObject', target.key);
  const copy = await store.copy({ bucket, key }, target, { ...options, headers: headersWithHash(sha256), tags: {} });
  progress.bytes += info.bytes - countedBytes;
  // Both copies count against a quota, so the first one does not wait for the end.
  if (task.removable.has(key)) await purgeBelow(call.bucket, key, (version) => version.key === key);
  return { kind: 'large', path, sha256, size: copy.bytes };
}

/** The progress grows by half of the bytes, because the store reads them once more. */
async function hashContent({ call, progress }: Publishing, reader: ObjectReader) {
  const [hash, steps] = [startHash('sha256'), new Steps()];
  let countedBytes = 0;
  for await (const buffer of reader.buffers) {
    const half = buffer.bytes.byteLength >> 1;
    hash.update(buffer.bytes);
    buffer.release();
    countedBytes += half;
    progress.bytes += half;
    if (steps.isPauseDue()) await steps.pause(call);
  }
  return { sha256: hash.digest('hex'), countedBytes };
}

/** The command checks this before it copies anything, but only if its key may read the bucket's default. */
function requireEncryption(task: Publishing, path: string, { encryption: own }: ObjectInfo): void {
  if (task.allowsOtherEncryption) return;
  const problem = lostEncryption({ ...own, path }, { ...task.encryption, name: task.call.bucket.name });
  if (problem !== undefined) throw hubError('BadRequest', problem);
}

/** No permission can be checked once the client has gone away, and the folder must be removed then too. */
async function noteRemovable({ call, prefix, removable }: Publishing): Promise<void> {
  for await (const { key } of objectsBelow(call.bucket, prefix)) {
    if (removable.size === maxFiles) return;
    if (await call.may('s3:DeleteObject', key)) removable.add(key);
  }
}

async function removeFolder({ call, prefix, removable }: Publishing): Promise<void> {
  using limit = deadline(call.clock, cleanupMs, 'removing the copies for a commit');
  await purgeBelow(call.bucket.withSignal(limit.signal), prefix, ({ key }) => removable.has(key));
}

export const publishRoute: Route = {
  name: 'HubPublish',
  methods: ['POST'],
  path: '/api/:type/:id/publish/:revision',
  isWrite: true,
  handle: publish,
};
