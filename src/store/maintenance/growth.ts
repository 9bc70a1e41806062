/**
 * Keeps a history of how fast the data grows. Each garbage collection measures the referenced blocks and counts each of
 * them once. So garbage, repairs and the extra copies of a rebalancing do not look like growth.
 *
 * The coordinator compares two measurements of its own, and adds the difference to the history in the catalog. The time
 * between a restart or a change of the coordinator and the next measurement is left out.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type GrowthInterval, growthCodec, growthKey } from '../catalog/records/growth.ts';
import { asRead, readRecord } from '../catalog/stored.ts';
import { bucketsByClass } from '../catalog/used-classes.ts';
import type { Kv } from '../kv/kv.ts';
import type { ReferencedBytes } from '../object/collect/collector.ts';
import type { Storage } from '../startup/storage.ts';
import type { Duties } from './duties.ts';

const hourMs = 3_600_000;
const minIntervalMs = hourMs;
/** A week contains every day of the usual cycle of work. */
const historyMs = 7 * 24 * hourMs;

export class GrowthRecorder {
  readonly #storage: Storage;
  readonly #duties: Pick<Duties, 'isCoordinator'>;
  #seen: ReferencedBytes | undefined;
  #baseline: ReferencedBytes | undefined;

  constructor(storage: Storage, duties: Pick<Duties, 'isCoordinator'>) {
    this.#storage = storage;
    this.#duties = duties;
  }

  async round(signal: AbortSignal): Promise<void> {
    const { collector, repair } = this.#storage;
    const [measured, seen] = [collector.referenced, this.#seen];
    this.#seen = measured;
    if (!this.#duties.isCoordinator()) this.#baseline = undefined;
    else if (measured !== undefined && measured !== seen) {
      if (await lacksBlocks(this.#storage, measured, { signal })) return;
      // Sizes that were extrapolated from different slices differ even without growth.
      const baseline = this.#baseline?.share === measured.share ? this.#baseline : measured;
      const isDue = measured.atMs - baseline.atMs >= minIntervalMs;
      // The baseline moves on before the commit, because a commit that fails may still have taken effect.
      this.#baseline = isDue ? measured : baseline;
      if (isDue) await append(repair.kv, intervalBetween(baseline, measured), { signal });
    }
  }
}

/** A large site always has some volume down. A measurement is useless only if a whole copyset with data was down. */
async function lacksBlocks(storage: Storage, { byClass, listed }: ReferencedBytes, call: CallOptions) {
  const { layouts, collector, context } = storage;
  const isDown = (volumes: readonly VolumeId[]) => volumes.length > 0 && !volumes.some((id) => listed.has(id));
  // A class looks empty if all its blocks are on volumes that were down, so the catalog says whether it has data.
  const filled = (await context.buckets.all(call)).filter(({ id }) => collector.usageOf(id) !== undefined);
  const withObjects = await bucketsByClass(context.kv, filled, call);
  return (await layouts.loadAll(call)).some(({ classId, copysets, moving }) => {
    const all = [...copysets, ...moving.values()];
    return byClass.has(classId) || withObjects.has(classId) ? all.some(isDown) : isDown(all.flat());
  });
}

function intervalBetween(from: ReferencedBytes, to: ReferencedBytes): GrowthInterval {
  const classes = [...new Set([...from.byClass.keys(), ...to.byClass.keys()])];
  const bytes = classes.map((classId) => (to.byClass.get(classId) ?? 0) - (from.byClass.get(classId) ?? 0));
  return { durationMs: Math.round(to.atMs - from.atMs), classes, bytes };
}

/** If another coordinator writes at the same time, one of the intervals is dropped. That does not change the rate. */
async function append(kv: Kv, interval: GrowthInterval, call: CallOptions): Promise<void> {
  const stored = await readRecord(kv, growthCodec, growthKey, call);
  const intervals = [...(stored?.record.intervals ?? []), interval];
  while (durationOf(intervals.slice(1)) >= historyMs) intervals.shift();
  const value = growthCodec.encode({ ...stored?.record, intervals });
  const expect = [asRead(growthKey, stored)];
  await kv.commit({ expect, put: [{ key: growthKey, value }] }, call);
}

export type Growth = {
  readonly historyMs: number;
  /** For each placement class, the growth of one copy of its data. */
  readonly bytesPerMs: ReadonlyMap<number, number>;
};

/** Returns the mean growth over the history, or undefined if there is no history yet. */
export async function readGrowth(kv: Kv, call: CallOptions = {}): Promise<Growth | undefined> {
  const intervals = (await readRecord(kv, growthCodec, growthKey, call))?.record.intervals ?? [];
  const totalMs = durationOf(intervals);
  if (totalMs === 0) return undefined;
  const grown = new Map<number, number>();
  for (const { classes, bytes } of intervals)
    for (const [at, classId] of classes.entries()) grown.set(classId, (grown.get(classId) ?? 0) + (bytes[at] ?? 0));
  return { historyMs: totalMs, bytesPerMs: new Map([...grown].map(([classId, bytes]) => [classId, bytes / totalMs])) };
}

function durationOf(intervals: readonly GrowthInterval[]): number {
  return intervals.reduce((sum, { durationMs }) => sum + durationMs, 0);
}
