/** Moves the objects of a bucket to its new placement, and cold objects to its cold placement. */
import { equalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { BackgroundJob, JobRules, JobRunner } from '../../base/jobs/runner.ts';
import { counted } from '../../base/text/counted.ts';
import { dayMs } from '../../base/units.ts';
import type { BucketId, VolumeId } from '../../contracts/storage/ids.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { allMoves, type MoveRecord, moveCodec, movesIn, readFirstMoves } from '../catalog/records/move.ts';
import { firstRecord, restWhileEmpty, type Stored } from '../catalog/stored.ts';
import { type MoveProgress, type MoveResult, moveObjects } from '../object/move-objects.ts';
import { nameOfVolume } from '../replica/volume-names.ts';
import type { Storage } from '../startup/storage.ts';
import { whyMoveMustWait } from './move-gate.ts';
import { throttleOf } from './move-throttle.ts';

/** The delay before retrying objects that could not be moved, for example because a volume was full. */
const retryMs = 5_000;
/**
 * A move waits for space as long as it takes. It fails after this time if the catalog is full, or if volumes refuse its
 * blocks although they report free space.
 */
const fullTimeoutMs = 90_000;
const minuteMs = 60_000;

type NamedBucket = Pick<BucketRecord, 'id' | 'name'>;

/** While the catalog is old, no blocks are deleted, so a moved object would take twice its space. */
const rules: JobRules = { on: 'coordinator', withOldCatalog: 'pause', pauseMs: 2_000 };

/** Each bucket gets a background job of its own, so that a long move neither hides nor delays one that has failed. */
export function startMovers(storage: Storage, jobs: Jobs, runner: JobRunner): void {
  const movers = new Map<BucketId, BackgroundJob>();
  const moving = { ...rules, retryMs: minuteMs, stalledAfterMs: dayMs, advancedAtMs: () => jobs.advancedAtMs('move') };
  const startMover = (bucket: NamedBucket) =>
    runner.group({ subject: { bucket: bucket.name } }).every('object mover', moving, async ({ signal }) => {
      if (await findMove(storage, bucket.id, signal)) await jobs.finished(startMove(storage, jobs, bucket), { signal });
    });
  runner.every('search for moves', rules, async (call) => {
    const moves = await readFirstMoves(storage.context.kv, call);
    const names = new Map(moves.map(({ record }) => [record.bucketId, record.bucket]));
    for (const [id, mover] of movers) {
      if (names.has(id)) continue;
      movers.delete(id);
      await mover.stop();
    }
    for (const [id, name] of names) movers.getOrInsertComputed(id, () => startMover({ id, name }));
    return movers.size === 0 ? restWhileEmpty(storage.context.kv, allMoves) : undefined;
  });
}

/**
 * Starts the job that moves a bucket, unless it is already running, and returns the job's id. The job fails if some
 * objects have no intact copy, if there is no space for them, or if every pass for a minute has had another error.
 */
export function startMove(storage: Storage, jobs: Jobs, bucket: NamedBucket): string {
  return jobs.start({ kind: 'move', bucket: bucket.name, scope: bucket.id, unit: 'bytes' }, (job) =>
    moveBucket(storage, bucket, job),
  );
}

async function moveBucket(storage: Storage, { id, name: bucket }: NamedBucket, job: JobControl): Promise<void> {
  const progress = progressOf(storage, job);
  const { clock } = storage.repair;
  let failingSinceMs: number | undefined;
  for (;;) {
    const move = await findMove(storage, id, job.signal);
    if (move === undefined) return;
    const { left, unreadable, problems, failure, waitsFor } = await moveObjects(storage.context, move, progress, job);
    // A restart or an election must not end the command that watches the move.
    failingSinceMs = failure && (failingSinceMs ?? clock.monotonicMs());
    if (failure !== undefined && clock.monotonicMs() - (failingSinceMs ?? 0) >= minuteMs)
      throw notMoved(bucket, failure);
    // The other class may have been asked last, which has cleared the reason that the job shows.
    for (const classId of waitsFor) await progress.mustWait(classId);
    if (left === 0 && waitsFor.size > 0) await waitForClasses(storage, { move, classes: waitsFor, progress }, job);
    else if (left > 0) await clock.sleep(retryMs, job);
    else if (unreadable > 0) {
      for (const { key, problem } of problems) job.find({ where: `s3://${bucket}/${key}`, problem });
      throw new CopysetError(
        'block.unavailable',
        `${counted(unreadable, 'object')} could not be read intact and did not move. Repair restores what it can, ` +
          'and the move tries again every minute. Reconnect missing volumes, and upload again only what ' +
          '`copyset object lost` still lists.',
      );
    }
  }
}

type Waiting = {
  readonly move: Stored<MoveRecord>;
  readonly classes: ReadonlySet<number>;
  readonly progress: Required<MoveProgress>;
};

/** Another pass would only read the bucket's records again, until one of the classes is ready or the work changes. */
async function waitForClasses(storage: Storage, { move, classes, progress }: Waiting, job: JobControl): Promise<void> {
  for (;;) {
    await storage.repair.clock.sleep(retryMs, job);
    const now = await findMove(storage, move.record.bucketId, job.signal);
    if (now === undefined || !equalBytes(now.value, move.value)) return;
    for (const classId of classes) if (!(await progress.mustWait(classId))) return;
  }
}

function notMoved(bucket: string, { key, error }: NonNullable<MoveResult['failure']>): CopysetError {
  const problem = `Some objects did not move, and the move tries again every minute: ${error.message}`;
  return new CopysetError(error.code, `${problem} (${error.hint}). One of them is s3://${bucket}/${key}`, {
    cause: error,
  });
}

function findMove({ context }: Storage, id: BucketId, signal: AbortSignal): Promise<Stored<MoveRecord> | undefined> {
  return firstRecord(context.kv, moveCodec, movesIn(id), { signal });
}

/**
 * Returns the callbacks that track a move's progress. They abort the move if full volumes have blocked it for too long.
 */
function progressOf(storage: Storage, job: JobControl): Required<MoveProgress> {
  const { clock } = storage.repair;
  // Each class has its own full volumes, because a conversion that was reversed may need no space at all.
  const full = new Map<number, Set<VolumeId>>();
  let fullSinceMs: number | undefined;
  let leftBytes = 0;
  let wasFull = false;
  return {
    expect: (bytes) => {
      leftBytes = bytes;
      job.expect(bytes);
    },
    moveBlock: (block, work) => throttleOf(storage.context).run(block, work, job),
    onObject: async (bytes) => {
      leftBytes -= bytes;
      fullSinceMs = undefined;
      full.clear();
      job.advance(bytes);
    },
    mustWait: async (classId) => {
      const reason = await whyMoveMustWait(storage.repair, classId, full.get(classId) ?? new Set(), job);
      if (reason !== undefined) fullSinceMs = undefined;
      job.waitFor(reason);
      return reason !== undefined;
    },
    wasFull: () => wasFull,
    onFull: (error, classId) => {
      wasFull = true;
      const { volumes = [] } = error.details as { readonly volumes?: readonly VolumeId[] };
      const ofClass = full.getOrInsert(classId, new Set());
      for (const id of volumes) ofClass.add(id);
      fullSinceMs ??= clock.monotonicMs();
      if (clock.monotonicMs() - fullSinceMs < fullTimeoutMs) return;
      // If the error names no volumes, it is the catalog that is full.
      throw ofClass.size === 0 ? error : noSpace(storage, ofClass, leftBytes);
    },
  };
}

function noSpace({ registry }: Storage, full: ReadonlySet<VolumeId>, leftBytes: number): CopysetError {
  const places = [...full].map((id) => `${nameOfVolume(registry, id)} at ${registry.get(id)?.entry.path}`).join(', ');
  const gibibytes = Math.ceil((10 * leftBytes) / 2 ** 30) / 10;
  return new CopysetError(
    'disk.full',
    `No space on ${full.size === 1 ? 'volume' : 'volumes'} ${places}. The objects that are left stay where they are ` +
      `and need up to ${gibibytes} GiB there. Add a volume of the same kind or free space. The move tries again ` +
      'every minute.',
  );
}
