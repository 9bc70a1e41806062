/** Says how much space each placement class takes, and how much it has left. */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { VolumeStatus } from '../../../contracts/admin/contract.ts';
import { diskOf } from '../../../contracts/admin/shared-disks.ts';
import type { ClassId } from '../../../contracts/storage/block-address.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import { type ClassLayout, copysetOfPartition } from '../../layout/layout.ts';
import { slotsNeeded } from '../../replica/core/spare.ts';
import type { InventoryItem } from '../../replica/inventory.ts';
import type { ScrubContext } from '../../replica/scrub.ts';

type MeasuredVolume = Pick<VolumeStatus, 'id' | 'node' | 'device' | 'state' | 'freeBytes'>;

/** Counts the partitions that each volume has in the layout. */
export function slotsByVolume(layout: ClassLayout): Map<string, number> {
  const slots = new Map<string, number>();
  for (let partition = 0; partition < partitionCount; partition++)
    for (const id of copysetOfPartition(layout, partition)) slots.set(id, (slots.get(id) ?? 0) + 1);
  return slots;
}

/** Returns the bytes of large objects that the class can still take before the first of its volumes is full. */
export function usableBytesOf(layout: ClassLayout, volumes: readonly MeasuredVolume[]): number {
  const slots = slotsByVolume(layout);
  const measured = volumes.filter(({ id, state }) => slots.has(id) && (state === 'active' || state === 'full'));
  const limits = [...Map.groupBy(measured, diskOf).values()].map((sharing) => {
    const held = sharing.reduce((sum, { id }) => sum + (slots.get(id) ?? 0), 0);
    const freeBytes = Math.min(...sharing.map((volume) => volume.freeBytes));
    return Math.floor((freeBytes * slotsNeeded(layout.classId) * partitionCount) / held);
  });
  return limits.length === 0 ? 0 : Math.min(Number.MAX_SAFE_INTEGER, ...limits);
}

/** `status` does without a new sample rather than wait longer for a slow volume. */
const sampleTimeoutMs = 1_000;
/** A sample is reused for this many times as long as it took, however often `status` is asked. */
const restFactor = 50;

/** Divides the bytes on the volumes among the classes, as a sample of the blocks does. */
export class StoredSpace {
  readonly #context: Pick<ScrubContext, 'inventory' | 'clock'>;
  #sampled: ReadonlyMap<ClassId, number> | undefined;
  #validUntilMs = Number.NEGATIVE_INFINITY;

  constructor(context: Pick<ScrubContext, 'inventory' | 'clock'>) {
    this.#context = context;
  }

  /** Returns undefined until a sample has succeeded. */
  async byClass(
    volumes: readonly Pick<VolumeStatus, 'liveBytes'>[],
    call: CallOptions,
  ): Promise<ReadonlyMap<ClassId, number> | undefined> {
    if (this.#context.clock.monotonicMs() >= this.#validUntilMs || this.#sampled?.size === 0) await this.#sample(call);
    if (this.#sampled === undefined) return undefined;
    const liveBytes = volumes.reduce((sum, volume) => sum + volume.liveBytes, 0);
    // A sample of the empty store says nothing about the data that has arrived since.
    if (this.#sampled.size === 0 && liveBytes > 0) return undefined;
    const scale = liveBytes / this.#sampled.values().reduce((sum, bytes) => sum + bytes, 0);
    return new Map([...this.#sampled].map(([classId, bytes]) => [classId, Math.round(bytes * scale)]));
  }

  async #sample(call: CallOptions): Promise<void> {
    const { inventory, clock } = this.#context;
    const beganMs = clock.monotonicMs();
    const sampled = new Map<ClassId, number>();
    const add = ({ address: { classId }, stored, storedBytes }: InventoryItem) =>
      sampled.set(classId, (sampled.get(classId) ?? 0) + stored.length * storedBytes);
    using limit = deadline(clock, sampleTimeoutMs, 'a sample of the blocks', call);
    const listed = await inventory
      .sample(Array(partitionCount).keys(), add, { signal: limit.signal })
      .catch(throwIfBug);
    throwIfAborted(call.signal);
    if (listed !== undefined) this.#sampled = sampled;
    this.#validUntilMs = beganMs + restFactor * (clock.monotonicMs() - beganMs);
  }
}
