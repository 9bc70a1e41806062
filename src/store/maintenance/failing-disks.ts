/**
 * Drains the disks of this node whose errors keep growing, while their copies can still be read. If that is not safe
 * (replica/core/drain-safety.ts), the disk is only reported, and the decision is made again in every round.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import type { DiskErrorStatus } from '../../contracts/admin/early-warnings.ts';
import { diskOf } from '../../contracts/admin/shared-disks.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { changeVolumes } from '../replica/change-volumes.ts';
import { type VolumeSpace, whyDrainIsUnsafe } from '../replica/core/drain-safety.ts';
import { areGrowing, areRecurring } from '../replica/core/error-history.ts';
import { type Placed, weakenedClasses } from '../replica/core/may-fail.ts';
import { LayoutPlanner } from '../replica/layout-planner.ts';
import { type RegisteredVolume, withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';
import type { DiskErrors } from './disk-errors.ts';
import { classesInUse } from './removal-plan.ts';

export type FailingDisksOptions = {
  readonly storage: Storage;
  readonly diskErrors: DiskErrors;
  readonly log: Log;
  readonly autoDrain: 'on' | 'off';
};

export function wasDrainedForErrors({ state, cause }: VolumeEntry): boolean {
  return state === 'draining' && cause === 'errors';
}

export class FailingDisks {
  readonly #options: FailingDisksOptions;
  /** A drain that is refused in every round is planned only once. */
  readonly #planner = new LayoutPlanner();
  #refusals = new Map<VolumeId, string>();

  constructor(options: FailingDisksOptions) {
    this.#options = options;
  }

  /** The disks of this node that have errors. */
  statuses(): DiskErrorStatus[] {
    return this.#ownDisks().flatMap(({ entry }): DiskErrorStatus | [] => {
      const counts = this.#options.diskErrors.countOf(entry.id);
      if (counts.errors === 0) return [];
      const state = entry.state === 'active' && areGrowing(counts) ? 'growing' : 'isolated';
      return { volume: entry.id, ...counts, state, obstacle: this.#refusals.get(entry.id) };
    });
  }

  async round(signal: AbortSignal): Promise<void> {
    const { diskErrors, log } = this.#options;
    const refusals = new Map<VolumeId, string>();
    for (const disk of this.#ownDisks()) {
      const { id: volume, path, state } = disk.entry;
      if (state !== 'active' || !areGrowing(diskErrors.countOf(volume))) continue;
      const refusal = this.#whyNotDrained(volume) ?? (await this.#drain(disk, { signal }));
      if (refusal === undefined) continue;
      refusals.set(volume, refusal);
      if (this.#refusals.get(volume) !== refusal)
        log.warn('The errors of a disk keep growing, but it is not drained.', { volume, path, reason: refusal });
    }
    this.#refusals = refusals;
  }

  #ownDisks(): RegisteredVolume[] {
    return this.#options.storage.registry.holding().filter(({ isOnOtherNode }) => !isOnOtherNode);
  }

  /** The reasons against a drain that do not depend on the catalog. */
  #whyNotDrained(id: VolumeId): string | undefined {
    const { autoDrain, diskErrors } = this.#options;
    if (autoDrain === 'off') return 'the option auto-drain is off';
    const other = this.#ownDisks().find(
      ({ entry }) => entry.id !== id && entry.state === 'active' && areRecurring(diskErrors.countOf(entry.id)),
    );
    return other && `volume ${other.entry.id} has errors too, so the cause may be a controller, a cable or the memory`;
  }

  /**
   * Starts the drain, or returns why it must not start. The commit succeeds only if the volumes and layouts that the
   * decision was based on have not changed, so two nodes never start a drain at the same time.
   */
  async #drain(disk: RegisteredVolume, call: CallOptions): Promise<string | undefined> {
    const { storage, diskErrors, log } = this.#options;
    const { id, path, addedAtMs } = disk.entry;
    const { errors, incidents } = diskErrors.countOf(id);
    const reason = `its errors kept growing: ${errors} errors in ${incidents} incidents`;
    const to = { state: 'draining', cause: 'errors', reason } as const;
    const [space, classes] = await Promise.all([measureSpace(storage, call), classesInUse(storage, call)]);
    let refusal: string | undefined;
    const change = (volumes: readonly VolumeEntry[], all: readonly ClassLayout[]) => {
      const entry = volumes.find((volume) => volume.id === id);
      if (entry?.state !== 'active' || entry.addedAtMs !== addedAtMs) refusal = 'it has just been changed';
      else
        refusal = whyDrainIsUnsafe(id, { volumes, space, layouts: all.filter(({ classId }) => classes.has(classId)) });
      if (entry === undefined || refusal !== undefined) throw new CopysetError('precondition_failed', 'no drain');
      return [{ ...entry, ...to }];
    };
    const check = (before: Placed, after: Placed) => {
      if (weakenedClasses(before, after, classes).length === 0) return;
      refusal = 'too few failure domains would remain for some bucket';
      throw new CopysetError('precondition_failed', 'no drain');
    };
    try {
      await changeVolumes(storage.repair.kv, change, { ...call, check, planner: this.#planner });
    } catch (error) {
      if (refusal === undefined) throw error;
      return refusal;
    }
    disk.entry = { ...disk.entry, ...to };
    log.error('The errors of a disk keep growing. Moving its blocks to other volumes.', { volume: id, path, errors });
    for (const { classId } of storage.layouts.allCached()) await storage.layouts.refresh(classId, call);
    return undefined;
  }
}

async function measureSpace({ registry, repair }: Storage, call: CallOptions): Promise<Map<VolumeId, VolumeSpace>> {
  const measured = registry.answering().map(async (volume) => {
    const { id } = volume;
    const usage = await withVolumeTimeout(repair.clock, call, (each) => volume.usage(each)).catch(throwIfBug);
    const disk = diskOf({ id, node: registry.get(id)?.node, device: usage?.device });
    return usage === undefined ? [] : [[id, { ...usage, disk }] as const];
  });
  return new Map((await Promise.all(measured)).flat());
}
