/**
 * Fills the prefix from which S3 clients read a large commit. The files are copied from the shared folders, and then
 * one conditional write sets `isFilled` in the commit's document. A filling that was interrupted continues where it
 * has stopped. A prune deletes the document before the prefix, so it either sees all copies, or that write fails.
 */
import { filtering } from '../../../base/async/computation.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { computeInSteps } from '../../../base/async/steps.ts';
import { deadline } from '../../../base/clock.ts';
import { perThread } from '../../../base/collections/per-thread.ts';
import type { CopysetError } from '../../../base/errors.ts';
import { KiB } from '../../../base/units.ts';
import { type Commit, fileKey, type HubFile, hashOf, hasPrefix } from '../../../contracts/hub/documents.ts';
import { hashMetadata, type RepositoryPlace, revisionPrefix } from '../../../contracts/hub/layout.ts';
import type { CopyOptions, ObjectInfo } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';
import { type HubBucket, isWritten, orMissing } from '../hub-bucket.ts';
import { objectsBelow } from '../listings.ts';
import { requireQuota } from '../quota.ts';
import type { HubCall } from '../route.ts';
import { bytesPerFile } from './memory.ts';
import { deleteBelow, inParallel } from './removal.ts';
import type { Writer } from './repository.ts';
import { fileIn } from './tree.ts';

type Filler = Writer & Partial<Pick<HubCall, 'memory'>>;

const cleanupMs = 60_000;

/** All workers of a job ask for the same prefix at once, so they wait for the first one instead of copying again. */
const running = perThread(() => new Map<string, Promise<void>>());

/**
 * Resolves when the prefix of the commit is complete. The sender must be allowed to read all its files. Rejects with
 * status 404 if the commit is pruned meanwhile, 413 if the quota is too small, and 500 if a file is damaged.
 */
export async function fillPrefix(filler: Filler, place: RepositoryPlace, id: string): Promise<void> {
  const { bucket } = filler;
  const name = `${bucket.name}/${revisionPrefix(place, id)}`;
  while (running().has(name)) await running().get(name);
  const ended = Promise.withResolvers<void>();
  running().set(name, ended.promise);
  try {
    const commit = await bucket.readCommit(place, id);
    if (commit === undefined) throw pruned(place, id);
    if (!hasPrefix(commit)) await fillOrUndo(filler, place, commit);
  } finally {
    running().delete(name);
    ended.resolve();
  }
}

async function fillOrUndo(filler: Filler, place: RepositoryPlace, commit: Commit): Promise<void> {
  const { bucket, clock } = filler;
  try {
    await copyMissing(filler, place, commit);
    if (!(await bucket.markFilled(place, commit.id))) throw pruned(place, commit.id);
  } catch (error) {
    // This outlasts the client, because the repository may have become private, and no later cleanup finds the copies.
    using limit = deadline(clock, cleanupMs, 'removing the prefix of a pruned commit');
    const detached = bucket.withSignal(limit.signal);
    // While the commit exists, its copies must stay, because another request may rely on them.
    if ((await detached.readCommitDocument(place, commit.id)) !== undefined) throw error;
    await deleteBelow(detached, revisionPrefix(place, commit.id));
    throw pruned(place, commit.id);
  }
}

async function copyMissing({ bucket, require, memory }: Filler, place: RepositoryPlace, commit: Commit) {
  using _ = await memory?.acquireMore(bytesPerFile * (1 + commit.files.length), bucket.options);
  const prefix = revisionPrefix(place, commit.id);
  const isRight = new Map<HubFile, boolean>();
  for await (const { key, bytes, metadata } of objectsBelow(bucket, prefix)) {
    const file = fileIn(commit.files, key.slice(prefix.length));
    if (file !== undefined) isRight.set(file, bytes === file.size && metadata[hashMetadata] === hashOf(file));
  }
  const missing = await computeInSteps(
    filtering(commit.files, (file) => isRight.get(file) !== true),
    bucket.options,
  );
  // A copy shares its content, but its record counts at least this much.
  await requireQuota(bucket, [{ size: missing.length * KiB }], 'The prefix of this revision');
  const copy = async (file: HubFile) => {
    const [source, key] = [fileKey(place, commit, file), prefix + file.path];
    await require('s3:GetObject', source, key);
    // Another node may be filling the same prefix, and a bucket with versioning would keep both copies.
    const condition = isRight.has(file) ? undefined : ({ ifNoneMatch: '*' } as const);
    const copyOrFail = async () => {
      if (!(await copyFile(bucket, file, { source, key, condition }))) throw damagedFile(bucket, source);
    };
    await isWritten(copyOrFail());
  };
  await eachBounded(missing, inParallel, copy, bucket.options);
}

type Copy = Pick<CopyOptions, 'condition' | 'headers'> & { readonly source: string; readonly key: string };

/** Resolves with false if the source is missing. Rejects with status 500 if it is not this file. */
export async function copyFile(bucket: HubBucket, file: HubFile, { source, key, ...more }: Copy): Promise<boolean> {
  const check = ({ bytes, headers }: ObjectInfo) => {
    if (bytes !== file.size || headers.metadata[hashMetadata] !== hashOf(file)) throw damagedFile(bucket, source);
  };
  const from = { bucket: bucket.name, key: source, condition: check };
  const copying = bucket.store.copy(from, { bucket: bucket.name, key }, { ...bucket.options, ...more });
  return (await orMissing(copying)) !== undefined;
}

export function damagedFile({ name }: HubBucket, key: string): CopysetError {
  const problem = `s3://${name}/${key} was deleted or replaced over S3`;
  return hubError('FileDamaged', `${problem}. Restore that object, or replace or delete the file in a new commit`);
}

function pruned(place: RepositoryPlace, id: string): CopysetError {
  return hubError('RevisionNotFound', `Commit ${id} of ${place.id} has just been pruned or moved`);
}
