/**
 * Moves a bucket's objects into the classes in which they belong, after its placement has changed or after they have
 * become cold. Each object is read, verified and written to all volumes of its new copysets. A single commit then
 * replaces its block references. Until that commit, readers use the old blocks, which garbage collection deletes later.
 * An object is therefore always complete in one of the two classes.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { type CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import { classFor, ownClassesOf, placingFor } from '../catalog/bucket-classes.ts';
import { findBucket } from '../catalog/buckets.ts';
import { type BucketRecord, classOf, fullQuorumOf } from '../catalog/records/bucket.ts';
import { isConversion, type MoveRecord, movesIn } from '../catalog/records/move.ts';
import type { VersionRecord } from '../catalog/records/version.ts';
import { deleteRange, type Stored, unchanged } from '../catalog/stored.ts';
import { changeContent } from '../catalog/versions.ts';
import { withRetriedReads } from '../kv/retried-reads.ts';
import { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { type MoveBlock, moveContent } from './copies.ts';
import { MisplacedVersions } from './misplaced-versions.ts';
import { countQueuedBytes, scanQueued } from './queued-versions.ts';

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
  readonly moveBlock?: MoveBlock;
  /** Called after each moved object. */
  onObject(bytes: number): Promise<void>;
  /** Called after each object for which there is no space. May throw to end the move. */
  onFull(error: CopysetError, classId: ClassId): void;
  /** Whether `onFull` was ever called. Large objects then move one at a time, because several may never fit. */
  wasFull?(): boolean;
  /** Asked before each object. If it resolves with true, the objects for this class are left for the next call. */
  mustWait?(classId: number): Promise<boolean>;
};

export type MoveResult = {
  /** Objects that could not be moved now, for example because a volume has no space. */
  readonly left: number;
  /** The classes for which further objects were not tried, because `mustWait` said so. */
  readonly waitsFor: ReadonlySet<ClassId>;
  /** The number of objects that have a block without any intact copy. Retrying these immediately would not help. */
  readonly unreadable: number;
  /** The keys and error messages of the first `maxProblems` unreadable objects. */
  readonly problems: readonly { readonly key: string; readonly problem: string }[];
  /** The first of the `left` objects that has failed for another reason than space. */
  readonly failure?: { readonly key: string; readonly error: CopysetError } | undefined;
};

const maxProblems = 1_000;

/** Moves all objects that can be moved now. `move` is the bucket's conversion, or else its first queued move. */
export async function moveObjects(
  context: ObjectContext,
  move: Stored<MoveRecord>,
  progress: MoveProgress,
  options: CallOptions = {},
): Promise<MoveResult> {
  const bucket = await bucketOf(context, move.record, options);
  const pass: Pass = { left: 0, unreadable: 0, problems: [], waitsFor: new Set() };
  if (bucket === undefined) await deleteRange(context.kv, movesIn(move.record.bucketId), [], options);
  else {
    const moving = { context, bucket, progress, pass, options };
    if (isConversion(move)) await convert(moving, move);
    // Objects that a conversion cannot move must not hold up the queue.
    if (!isConversion(move) || (bucket.cold !== undefined && pass.left + pass.unreadable > 0)) await moveQueued(moving);
  }
  return pass;
}

type Pass = { -readonly [Field in keyof MoveResult]: MoveResult[Field] } & {
  readonly problems: MoveResult['problems'][number][];
  readonly waitsFor: Set<ClassId>;
};

type Moving = {
  readonly context: ObjectContext;
  readonly bucket: BucketRecord;
  readonly progress: MoveProgress;
  readonly pass: Pass;
  readonly options: CallOptions;
};

async function convert(moving: Moving, move: Stored<MoveRecord>): Promise<void> {
  const { context, bucket, progress, pass, options } = moving;
  const classes = ownClassesOf(bucket);
  for (const classId of classes) if (await progress.mustWait?.(classId)) pass.waitsFor.add(classId);
  if (pass.waitsFor.size === classes.length) return;
  // A class that has to wait may get no object at all.
  pass.waitsFor.clear();
  const misplaced = new MisplacedVersions(context, bucket, move.record.stamp, options);
  progress.expect(await misplaced.begin());
  await moveAll(moving, misplaced.scan(), { classes: classes.length, onMoved: (each) => misplaced.noteMoved(each) });
  const isComplete = pass.left + pass.unreadable + pass.waitsFor.size === 0;
  await misplaced.end({ isComplete });
  // If another object has been added to the old class in the meantime, the bucket's move record has changed. This
  // commit then fails, and the record remains for the next call.
  if (isComplete) await context.kv.commit({ expect: [unchanged(move)], delete: [move.key] }, options);
}

async function moveQueued(moving: Moving): Promise<void> {
  const { context, bucket, progress, pass, options } = moving;
  if (pass.waitsFor.size > 0) return;
  const kv = withRetriedReads(context.kv, context.clock);
  const bytes = await countQueuedBytes(kv, bucket, options);
  if (bytes > 0) progress.expect(bytes);
  await moveAll(moving, scanQueued(kv, bucket, options), { classes: 1 });
}

/** The work stops when this many `classes` have to wait. Until then, the versions for the others go on moving. */
type MoveOptions = { readonly classes: number; readonly onMoved?: (version: Stored<VersionRecord>) => void };

async function moveAll(
  moving: Moving,
  versions: AsyncIterable<Stored<VersionRecord>>,
  { classes, onMoved }: MoveOptions,
): Promise<void> {
  const { bucket, progress, pass, options } = moving;
  let isReplaced = false;
  const work = async (version: Stored<VersionRecord>) => {
    const { key, bytes } = version.record;
    const outcome = await moveVersion(moving, version);
    isReplaced ||= outcome === 'replaced';
    if (outcome === true) {
      onMoved?.(version);
      await progress.onObject(bytes);
    } else if (outcome === false || outcome === 'replaced') pass.left += 1;
    else if (outcome.code === 'disk.full') {
      pass.left += 1;
      progress.onFull(outcome, classFor(bucket, version.record));
    } else if (outcome.code !== 'block.unavailable') {
      pass.left += 1;
      pass.failure ??= { key, error: outcome };
    } else if (!pass.problems.some((each) => each.key === key && each.problem === outcome.message)) {
      pass.unreadable += 1;
      if (pass.problems.length < maxProblems) pass.problems.push({ key, problem: outcome.message });
    }
  };
  const untilStopped = async function* () {
    for await (const version of versions) {
      if (isReplaced) return;
      const classId = classFor(bucket, version.record);
      if (!pass.waitsFor.has(classId) && !(await progress.mustWait?.(classId))) yield version;
      else if (pass.waitsFor.add(classId).size >= classes) return;
    }
  };
  const maxBytes = progress.wasFull?.() ? largeBytes : bounds.maxBytes;
  await eachBounded(untilStopped(), { ...bounds, maxBytes }, work, options);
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
  { context, bucket, progress: { moveBlock }, options }: Moving,
  version: Stored<VersionRecord>,
): Promise<boolean | 'replaced' | CopysetError> {
  const placing = placingFor(bucket, version.record);
  const classId = classOf(placing);
  const session = new WriteSession(context, { classId, quorum: fullQuorumOf(placing), isBackground: true });
  try {
    const content = await moveContent(context, session, { source: version.record, options, moveBlock });
    // Another node may already have finished a later move. Nothing would then bring this version back.
    const current = await findBucket(context.kv, bucket.name, options);
    if (classFor(current.record, version.record) !== classId) return 'replaced';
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
