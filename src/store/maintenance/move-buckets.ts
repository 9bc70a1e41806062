import { counted } from '../../base/counted.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { allMoves, type MoveRecord, moveCodec } from '../catalog/records/move.ts';
import { collectRecords, type Stored, scanRecords } from '../catalog/stored.ts';
import { type MoveProgress, moveObjects } from '../object/move-objects.ts';
import { Pacer } from '../replica/core/pacing.ts';
import { type Storage, usersAreServed } from '../startup/storage.ts';
import { obstacleToMove } from './move-gate.ts';
import { pace } from './repair-throttle.ts';

/** The delay before retrying objects that could not be moved, for example because a volume was full. */
const retryMs = 5_000;
/**
 * A move waits for room as long as it takes. It fails after this time if the catalog is full, or if volumes refuse its
 * blocks although they report room.
 */
const fullTimeoutMs = 90_000;

export async function moveRound(storage: Storage, jobs: Jobs, signal: AbortSignal): Promise<void> {
  const moves = await collectRecords(storage.context.kv, moveCodec, allMoves, { signal });
  const running = moves.map(({ bucket }) => jobs.finished(startMove(storage, jobs, bucket), { signal }));
  const ended = await Promise.allSettled(running);
  const [error] = ended.flatMap((end) => (end.status === 'rejected' ? toCopysetError(end.reason) : []));
  if (error !== undefined) throw error;
}

/**
 * Starts the job that moves a bucket, unless it is already running, and returns the job's id. The job fails if some
 * objects have no intact copy, or if there is no space for them.
 */
export function startMove(storage: Storage, jobs: Jobs, bucket: string): string {
  return jobs.start({ kind: 'move', bucket, unit: 'bytes' }, (job) => moveBucket(storage, bucket, job));
}

async function moveBucket(storage: Storage, bucket: string, job: JobControl): Promise<void> {
  const progress = progressOf(storage, job);
  for (;;) {
    const move = await findMove(storage, bucket, job.signal);
    if (move === undefined) return;
    const { left, unreadable, problems } = await moveObjects(storage.context, move, progress, job);
    if (left > 0) await storage.repair.clock.sleep(retryMs, job);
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

async function findMove(
  storage: Storage,
  bucket: string,
  signal: AbortSignal,
): Promise<Stored<MoveRecord> | undefined> {
  for await (const move of scanRecords(storage.context.kv, moveCodec, allMoves, { signal }))
    if (move.record.bucket === bucket) return move;
  return undefined;
}

/**
 * Returns the callbacks that track a move's progress. They abort the move if full volumes have blocked it for too long.
 */
function progressOf(storage: Storage, job: JobControl): MoveProgress {
  const { clock } = storage.repair;
  const throttle = createThrottle(storage, job);
  const full = new Set<VolumeId>();
  let fullSinceMs: number | undefined;
  let leftBytes = 0;
  let wasFull = false;
  let target: number | undefined;
  return {
    expect: (bytes) => {
      leftBytes = bytes;
      job.expect(bytes);
    },
    onObject: async (bytes) => {
      leftBytes -= bytes;
      fullSinceMs = undefined;
      full.clear();
      job.advance(bytes);
      await throttle();
    },
    mustWait: async (classId) => {
      // A conversion that was reversed may need no room at all.
      if (classId !== target) full.clear();
      target = classId;
      const obstacle = await obstacleToMove(storage.repair, classId, full, job);
      if (obstacle !== undefined) fullSinceMs = undefined;
      job.waitFor(obstacle);
      return obstacle !== undefined;
    },
    wasFull: () => wasFull,
    onFull: (error) => {
      wasFull = true;
      const { volumes = [] } = error.details as { readonly volumes?: readonly VolumeId[] };
      for (const id of volumes) full.add(id);
      fullSinceMs ??= clock.monotonicMs();
      if (clock.monotonicMs() - fullSinceMs < fullTimeoutMs) return;
      // If the error names no volumes, it is the catalog that is full.
      throw full.size === 0 ? error : noSpace(storage, full, leftBytes);
    },
  };
}

function noSpace({ registry }: Storage, full: ReadonlySet<VolumeId>, leftBytes: number): CopysetError {
  const places = [...full].map((id) => `${id} at ${registry.get(id)?.entry.path}`).join(', ');
  const gibibytes = Math.ceil((10 * leftBytes) / 2 ** 30) / 10;
  return new CopysetError(
    'disk.full',
    `No space on ${full.size === 1 ? 'volume' : 'volumes'} ${places}. The objects that are left stay where they are ` +
      `and need up to ${gibibytes} GiB there. Add a volume of the same kind or free space, then run the command ` +
      'again.',
  );
}

/** Returns a function to call after each unit of work. That function pauses as long as `pace` requires. */
function createThrottle(storage: Storage, job: JobControl): () => Promise<void> {
  const { clock } = storage.repair;
  const pacer = new Pacer(pace);
  let workedSinceMs = clock.monotonicMs();
  return async () => {
    const restMs = pacer.restAfter(clock.monotonicMs() - workedSinceMs, { areBusy: usersAreServed(storage) });
    if (restMs >= 1) await clock.sleep(restMs, job);
    workedSinceMs = clock.monotonicMs();
  };
}
