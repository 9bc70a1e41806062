/**
 * The job that restores missing copies. It moves partitions after a layout change and works through the repair queue,
 * both at once, so that an urgent block never waits for a long move. In a site, every node does its own share.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { settlesWithin } from '../../base/clock.ts';
import { type CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { Rest } from '../../base/jobs/runner.ts';
import { partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { repairMemory } from '../../contracts/storage/memory-needs.ts';
import { ownClassesOf } from '../catalog/bucket-classes.ts';
import { allRepairs } from '../catalog/repair-queue.ts';
import { isEmptyRange } from '../catalog/stored.ts';
import type { Revision } from '../kv/kv.ts';
import { type ClassLayout, planOf } from '../layout/layout.ts';
import { lackingVolumes } from '../replica/core/listed-block.ts';
import type { Holdings } from '../replica/core/may-fail.ts';
import { wanted } from '../replica/core/wanted.ts';
import type { InventoryItem } from '../replica/inventory.ts';
import { hasOwnMoves, movePartitions } from '../replica/move-partitions.ts';
import { maxShortQueue } from '../replica/queue-summary.ts';
import type { OnUnit } from '../replica/repair-block.ts';
import {
  ownRepairs,
  processRepairQueue,
  type QueueOptions,
  queuesUrgentRepair,
  type RepairQueueReport,
} from '../replica/repair-queued.ts';
import type { Storage } from '../startup/storage.ts';
import { repairThrottle } from './repair-throttle.ts';

export type RepairShare = {
  /** Whether this process fills the volume. By default, it fills all. */
  readonly isOwn?: (id: VolumeId) => boolean;
  /** The most that is written to one volume per second. By default, there is no limit. */
  readonly bytesPerSecond?: number | undefined;
  /** Gets the error of each pass over the queue that fails while partitions move, and undefined when that is over. */
  readonly onQueuePass?: ((failure: CopysetError | undefined) => void) | undefined;
};

/**
 * The known number of blocks with fewer than M good copies: those in the repair queue, and those of moving partitions.
 */
export async function countUnderReplicated(
  storage: Storage,
  { layouts, queued }: Holdings,
  signal: AbortSignal,
): Promise<number> {
  const short = new Set(layouts.filter(isShort).map(({ classId }) => classId));
  let [ofShortClasses, ofOthers] = [0, 0];
  for (const [classId, { blocks }] of queued) {
    if (short.has(classId)) ofShortClasses += blocks;
    else ofOthers += blocks;
  }
  // In a class with too few volumes, every block is a gap, whether it is queued or not.
  return ofOthers + Math.max(ofShortClasses, await countGaps(storage, layouts, signal));
}

/**
 * Counts blocks of moving partitions that are missing on a volume of their copyset. Classes without blocks are skipped.
 * In a large store, the number is estimated from a sample.
 */
async function countGaps(storage: Storage, layouts: readonly ClassLayout[], signal: AbortSignal): Promise<number> {
  const used = new Set((await storage.context.buckets.all({ signal })).flatMap(ownClassesOf));
  const short = layouts.filter((layout) => used.has(layout.classId) && isShort(layout)).map(({ classId }) => classId);
  let gaps = 0;
  for (const isUsed of [true, false]) {
    const classes = layouts.filter(({ classId }) => used.has(classId) === isUsed);
    const moving = new Set(classes.flatMap((layout) => [...layout.moving.keys()]));
    const partitions = isUsed && short.length > 0 ? new Set(Array(partitionCount).keys()) : moving;
    let found = 0;
    const visit = ({ address, stored }: InventoryItem) => {
      const layout = classes.find(({ classId }) => classId === address.classId);
      if (layout === undefined) return;
      const partition = partitionOf(address.name);
      const isLacking = lackingVolumes(wanted(layout, address.name), stored).length > 0;
      if (short.includes(address.classId) || (layout.moving.has(partition) && isLacking)) found += 1;
    };
    const { listed, extent } = await storage.repair.inventory.sample(partitions, visit, { signal });
    // The sample may consist of finished partitions whose end is not committed yet, so it cannot prove that all is
    // well.
    const unlisted = isUsed ? partitions.size - listed.size : 0;
    gaps += found === 0 ? unlisted : Math.round((found * partitions.size) / extent);
  }
  return gaps;
}

/** Whether the layout's copysets have fewer volumes than the required number of copies. */
export function isShort(layout: ClassLayout): boolean {
  return (layout.copysets[0]?.length ?? 0) < layout.copies;
}

/** Whether any partition moves or any block is in the repair queue. */
export async function hasWork(storage: Storage, signal: AbortSignal | undefined): Promise<boolean> {
  const [layouts, isQueueEmpty] = await Promise.all([
    storage.layouts.loadAll({ signal }),
    isEmptyRange(storage.repair.kv, allRepairs, { signal }),
  ]);
  return !isQueueEmpty || layouts.some(({ moving }) => moving.size > 0);
}

/**
 * Limits the memory for the list of unreadable blocks after a disaster. Further blocks are reported as lost only if no
 * volume has them at all.
 */
const maxUnreadable = 200_000;
/** How often the queue is read again while partitions move. */
const queuePauseMs = 2_000;
const minEntriesPerLane = 100;
const maxLanes = 32;

/**
 * Repairs everything that can be repaired now. Returns true if all remaining blocks are unreadable on every volume, so
 * that another attempt would not help.
 */
export async function repairAll(storage: Storage, job: JobControl, share: RepairShare = {}): Promise<boolean> {
  const { repair } = storage;
  const memoryBytes = Math.floor(repairMemory.share * storage.context.memory.capacity);
  const call = { signal: job.signal, isOwn: share.isOwn, memoryBytes };
  const throttle = repairThrottle(storage, share.bytesPerSecond, job);
  const left = { moves: 0, queue: 0 };
  const expect = (kind: keyof typeof left, blocks: number) => {
    left[kind] = Math.max(0, blocks);
    job.expect(left.moves + left.queue);
  };
  const onUnit = (kind: keyof typeof left): OnUnit => {
    return async (unit) => {
      storage.repaired.blocks += unit.ok ? 1 : 0;
      storage.repaired.bytes += unit.bytes;
      job.advance(unit.ok ? 1 : 0);
      expect(kind, left[kind] - 1);
      await throttle(unit);
    };
  };
  const onPlan = (blocks: number) => expect('moves', blocks);
  const moving = movePartitions(repair, onUnit('moves'), { ...call, onPlan });
  let readingMs = 0;
  const restMs = () => Math.min(rest.maxMsIfLong, rest.factor * readingMs) - queuePauseMs;
  const [{ stuck }, report] = await allDone([
    moving,
    repeatWhile(storage, moving, { ...call, restMs, onRun: share.onQueuePass }, async () => {
      const beganMs = repair.clock.monotonicMs();
      const { entries, targets } = await countOwnRepairs(storage, call);
      readingMs = await timeForLongQueue(storage, beganMs, call);
      expect('queue', entries);
      const lanes = Math.max(1, Math.min(targets, maxLanes, Math.floor(entries / minEntriesPerLane)));
      return repairQueue(storage, onUnit('queue'), { ...call, lanes });
    }),
  ]);
  job.expect(0);
  return stuck === 0 && report.left > 0 && report.left === report.unreadable;
}

/** Runs `work` again and again while `other` runs, and once more afterwards. `onRun` gets the failures before that. */
async function repeatWhile<T>(
  storage: Storage,
  other: Promise<unknown>,
  {
    restMs,
    onRun,
    ...call
  }: QueueOptions & { readonly restMs: () => number; readonly onRun: RepairShare['onQueuePass'] },
  work: () => Promise<T>,
): Promise<T> {
  const { kv, clock } = storage.repair;
  const { signal } = call;
  const endsWithin = (ms: number) => settlesWithin(other, ms, { clock, signal });
  const noteFailure = (error: unknown) => {
    throwIfBug(error);
    onRun?.(toCopysetError(error));
  };
  const workAndRest = async () => {
    const { revision } = await kv.status({ signal });
    await work().then(() => onRun?.(undefined), noteFailure);
    await restUnlessUrgent(storage, { ms: restMs(), revision, endsWithin }, call);
  };
  try {
    while (!(await endsWithin(queuePauseMs))) await workAndRest().catch(noteFailure);
  } finally {
    onRun?.(undefined);
  }
  return work();
}

/** Makes one pass over the queue, and records which blocks have no readable copy. */
async function repairQueue(storage: Storage, onUnit: OnUnit, options: QueueOptions): Promise<RepairQueueReport> {
  const found = new Set<string>();
  const record: OnUnit = (unit) => {
    const { unreadable } = unit;
    if (unreadable !== undefined && found.size < maxUnreadable) found.add(`${unreadable.classId} ${unreadable.name}`);
    return onUnit(unit);
  };
  const report = await processRepairQueue(storage.repair, record, options);
  storage.unreadable.own = found;
  return report;
}

async function countOwnRepairs({ repair }: Storage, options: QueueOptions) {
  const targets = new Set<VolumeId | undefined>();
  let entries = 0;
  for await (const { target } of ownRepairs(repair, options)) {
    entries += 1;
    targets.add(target);
  }
  return { entries, targets: targets.size };
}

/** Returns the time since `beganMs` if a long queue explains it. A database that was slow is no reason to rest. */
async function timeForLongQueue({ repair }: Storage, beganMs: number, { signal }: CallOptions): Promise<number> {
  const tookMs = repair.clock.monotonicMs() - beganMs;
  if (rest.factor * tookMs < queuePauseMs) return 0;
  return (await repair.kv.range({ ...allRepairs, limit: maxShortQueue }, { signal })).more ? tookMs : 0;
}

/**
 * While a node is down or a volume is full, much work is listed, but none can be done. Reading those lists takes at
 * most a tenth of the time.
 */
const rest = { factor: 9, minMs: 1_000, maxMs: 30_000, maxMsIfLong: 300_000 };

export async function repairRound(
  storage: Storage,
  jobs: Jobs,
  signal: AbortSignal,
  share: RepairShare = {},
): Promise<Rest | undefined> {
  const { repair } = storage;
  const call = { signal, isOwn: share.isOwn };
  await repair.spaceGuard.review({ signal });
  const { revision } = await repair.kv.status({ signal });
  const [startedMs, repairedBefore] = [repair.clock.monotonicMs(), storage.repaired.blocks];
  const stateBefore = describeState(storage);
  const isIdle = !(await hasOwnMoves(repair, call)) && (await ownRepairs(repair, call).next()).done === true;
  if (isIdle) storage.unreadable.own = new Set();
  else {
    const work = async (job: JobControl) => void (await repairAll(storage, job, share));
    await jobs.finished(jobs.start({ kind: 'repair', unit: 'blocks' }, work), { signal });
    if (storage.repaired.blocks > repairedBefore) return undefined;
  }
  const tookMs = repair.clock.monotonicMs() - startedMs;
  const isLong = (await timeForLongQueue(storage, startedMs, call)) > 0;
  const isWaiting = isIdle || repair.spaceGuard.shortages.length > 0;
  if (!isLong && (!isWaiting || tookMs < rest.minMs)) return isIdle ? restWithoutWork(storage) : undefined;
  const ms = Math.min(isLong ? rest.maxMsIfLong : rest.maxMs, rest.factor * tookMs);
  const endsWithin = async (pauseMs: number) => {
    if (describeState(storage) === stateBefore) await repair.clock.sleep(pauseMs, { signal });
    return describeState(storage) !== stateBefore;
  };
  await restUnlessUrgent(storage, { ms, revision, endsWithin }, call);
  return undefined;
}

function restWithoutWork(storage: Storage): Rest {
  const hasTrouble = () => storage.repair.spaceGuard.shortages.length > 0 || storage.unreadable.own.size > 0;
  return new Rest(async ({ signal }) => !hasTrouble() && !(await hasWork(storage, signal)));
}

type Wait = {
  readonly ms: number;
  /** The revision before the queue was last read. */
  readonly revision: Revision;
  /** Waits, and returns true if the rest should end early. */
  readonly endsWithin: (ms: number) => Promise<boolean>;
};

const changesPerPage = 500;

/** Follows the change log during a rest, in a tenth of the time. If the log cannot be read, the rest ends. */
async function restUnlessUrgent({ repair }: Storage, { ms, revision, endsWithin }: Wait, call: QueueOptions) {
  const { kv, clock } = repair;
  const untilMs = clock.monotonicMs() + ms;
  let [after, pauseMs] = [revision, rest.minMs];
  while (clock.monotonicMs() < untilMs && !(await endsWithin(pauseMs))) {
    const beganMs = clock.monotonicMs();
    const changes = await kv.changes(after, changesPerPage, { signal: call.signal }).catch(throwIfBug);
    if (changes === undefined || (await queuesUrgentRepair(repair, changes, call))) return;
    after = changes.at(-1)?.revision ?? after;
    const minMs = changes.length < changesPerPage ? rest.minMs : 1;
    pauseMs = Math.min(rest.maxMs, Math.max(minMs, Math.ceil(rest.factor * (clock.monotonicMs() - beganMs))));
  }
}

/** The result changes when work may have become possible. */
function describeState({ registry, layouts }: Storage): string {
  return [...registry.answering().map(({ id }) => id), ...layouts.allCached().map(planOf)].join();
}
