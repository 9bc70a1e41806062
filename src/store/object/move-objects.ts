/**
 * Moves a bucket's objects into the bucket's new placement class after its rule, its copies or its erasure code have
 * changed. Each object is read, verified and written to all volumes of its new copysets. A single commit then replaces
 * its block references. Until that commit, readers use the old blocks, which garbage collection deletes later. An
 * object is therefore always complete in one of the two classes.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { type CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { findBucket } from '../catalog/buckets.ts';
import { type BucketRecord, classOf, fullQuorumOf } from '../catalog/records/bucket.ts';
import type { MoveRecord } from '../catalog/records/move.ts';
import type { VersionRecord } from '../catalog/records/version.ts';
import { type Stored, unchanged } from '../catalog/stored.ts';
import { changeContent } from '../catalog/versions.ts';
import { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { moveContent } from './copies.ts';
import { MisplacedVersions } from './misplaced-versions.ts';

const largeBytes = 8 * 2 ** 20;

/** Allows many small objects or a few large objects to move at once. A large object needs memory for one block. */
const bounds = {
  atOnce: 32,
  maxBytes: 4 * largeBytes,
  bytesOf: ({ record }: Stored<VersionRecord>) => Math.min(record.bytes, largeBytes),
};

export type MoveProgress = {
  /** Reports how many bytes remain to be moved. */
  expect(bytes: number): void;
  /** Called after each moved object. The move waits for the returned promise before it continues. */
  onObject(bytes: number): Promise<void>;
  /** Called after each object for which there is no space. May throw to end the move. */
  onFull(error: CopysetError): void;
  /** Whether `onFull` was ever called. Large objects then move one at a time, because several may never fit. */
  wasFull?(): boolean;
  /** Asked before each object. If it resolves with true, the remaining objects are left for the next call. */
  mustWait?(classId: number): Promise<boolean>;
};

export type MoveResult = {
  /** Objects that could not be moved now, for example because a volume has no space. At least 1 after a stop. */
  readonly left: number;
  /** The number of objects that have a block without any intact copy. Retrying these immediately would not help. */
  readonly unreadable: number;
  /** The keys and error messages of the first `maxProblems` unreadable objects. */
  readonly problems: readonly { readonly key: string; readonly problem: string }[];
  /** The first of the `left` objects that has failed for another reason than space. */
  readonly failure?: { readonly key: string; readonly error: CopysetError } | undefined;
};

const maxProblems = 1_000;

/** Moves all objects that can be moved now. */
export async function moveObjects(
  context: ObjectContext,
  move: Stored<MoveRecord>,
  progress: MoveProgress,
  options: CallOptions = {},
): Promise<MoveResult> {
  const bucket = await bucketOf(context, move.record, options);
  const result =
    bucket === undefined
      ? { left: 0, unreadable: 0, problems: [] }
      : await moveAll(context, { bucket, stamp: move.record.stamp }, progress, options);
  // If another object has been added to the old class in the meantime, the bucket's move record has changed. This
  // commit then fails, and the record remains for the next call.
  if (result.left + result.unreadable === 0)
    await context.kv.commit({ expect: [unchanged(move)], delete: [move.key] }, options);
  return result;
}

async function moveAll(
  context: ObjectContext,
  { bucket, stamp }: { readonly bucket: BucketRecord; readonly stamp: number },
  progress: MoveProgress,
  options: CallOptions,
): Promise<MoveResult> {
  let [left, unreadable] = [0, 0];
  const problems: { key: string; problem: string }[] = [];
  if (await progress.mustWait?.(classOf(bucket))) return { left: 1, unreadable, problems };
  const misplaced = new MisplacedVersions(context, bucket, stamp, options);
  progress.expect(await misplaced.begin());
  let isReplaced = false;
  let failure: MoveResult['failure'];
  const work = async (version: Stored<VersionRecord>) => {
    const outcome = await moveVersion(context, bucket, version, options);
    isReplaced ||= outcome === 'replaced';
    if (outcome === true) {
      misplaced.noteMoved(version);
      await progress.onObject(version.record.bytes);
    } else if (outcome === false || outcome === 'replaced') left += 1;
    else if (outcome.code === 'disk.full') {
      left += 1;
      progress.onFull(outcome);
    } else if (outcome.code !== 'block.unavailable') {
      left += 1;
      failure ??= { key: version.record.key, error: outcome };
    } else {
      unreadable += 1;
      if (problems.length < maxProblems) problems.push({ key: version.record.key, problem: outcome.message });
    }
  };
  const untilStopped = async function* () {
    for await (const version of misplaced.scan()) {
      if (isReplaced || (await progress.mustWait?.(classOf(bucket)))) {
        left += 1;
        return;
      }
      yield version;
    }
  };
  const maxBytes = progress.wasFull?.() ? largeBytes : bounds.maxBytes;
  await eachBounded(untilStopped(), { ...bounds, maxBytes }, work, options);
  await misplaced.end({ isComplete: left + unreadable === 0 });
  return { left, unreadable, problems, failure };
}

/** Returns the bucket that is being moved, or undefined if it has been deleted. */
async function bucketOf(
  { kv }: ObjectContext,
  { bucket, bucketId }: MoveRecord,
  options: CallOptions,
): Promise<BucketRecord | undefined> {
  try {
    const { record } = await findBucket(kv, bucket, options);
    return record.id === bucketId ? record : undefined;
  } catch (error) {
    if (!isCopysetError(error, 'not_found')) throw error;
    return undefined;
  }
}

/**
 * Moves one version and returns true on success. Returns false if the version was changed or deleted in the meantime,
 * and `replaced` if the bucket has been given yet another class. An error is returned, so that the others still move.
 */
async function moveVersion(
  context: ObjectContext,
  bucket: BucketRecord,
  version: Stored<VersionRecord>,
  options: CallOptions,
): Promise<boolean | 'replaced' | CopysetError> {
  const session = new WriteSession(context, {
    classId: classOf(bucket),
    quorum: fullQuorumOf(bucket),
    isBackground: true,
  });
  try {
    const content = await moveContent(context, session, { source: version.record, options });
    // Another node may already have finished a later move. Nothing would then bring this version back.
    const current = await findBucket(context.kv, bucket.name, options);
    if (classOf(current.record) !== classOf(bucket)) return 'replaced';
    const change = { version, content, expect: [unchanged(current)] };
    const committing = { ...options, contents: [content] };
    return await session.commit((guard) => changeContent(context.kv, { ...change, guard }, options), committing);
  } catch (error) {
    throwIfBug(error);
    if (isCopysetError(error, 'request.aborted', 'closed')) throw error;
    return toCopysetError(error);
  } finally {
    session.end();
  }
}
