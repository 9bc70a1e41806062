/** Reads and changes the records of volumes and layouts. They change together in one commit, under a new epoch. */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Expectation, Kv, Put } from '../kv/kv.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { uintField } from './codec.ts';
import {
  allEpochs,
  allLayouts,
  classOfEpochKey,
  epochKey,
  epochValue,
  layoutCodec,
  layoutKey,
} from './records/layout-entry.ts';
import { allVolumes, type VolumeEntry, volumeCodec, volumeKey } from './records/volume-entry.ts';
import {
  absent,
  asRead,
  maxAttempts,
  readRecord,
  readShortRange,
  type Stored,
  scanRecords,
  unchanged,
} from './stored.ts';

/** An upper bound for the number of placement classes, which no store reaches. */
const maxClasses = 100;

export type Placement = {
  readonly layouts: readonly Stored<ClassLayout>[];
  readonly volumes: readonly Stored<VolumeEntry>[];
};

/**
 * Reads the layouts before the volumes. Every change of volumes also changes all layouts, so a commit that expects
 * these layouts to be unchanged fails if any volume has changed.
 */
export async function readPlacement(kv: Kv, options: CallOptions = {}): Promise<Placement> {
  const layouts = await Array.fromAsync(scanRecords(kv, layoutCodec, allLayouts, options));
  const volumes = await Array.fromAsync(scanRecords(kv, volumeCodec, allVolumes, options));
  return { layouts, volumes };
}

export function readLayout(
  kv: Kv,
  classId: number,
  options: CallOptions = {},
): Promise<Stored<ClassLayout> | undefined> {
  return readRecord(kv, layoutCodec, layoutKey(classId), options);
}

/** The epoch of the current layout. */
export async function readEpoch(kv: Kv, classId: number, options: CallOptions = {}): Promise<number | undefined> {
  const entry = await kv.get(epochKey(classId), options);
  return entry === undefined ? undefined : uintField.decode(entry.value);
}

/** The placement classes that have a layout. */
export async function readClasses(kv: Kv, options: CallOptions = {}): Promise<number[]> {
  const { entries } = await readShortRange(kv, { ...allEpochs, limit: maxClasses }, options);
  return entries.map(({ key }) => classOfEpochKey(key));
}

export type PlacementChange = {
  readonly volumes: readonly { readonly before: Stored<VolumeEntry> | undefined; readonly after: VolumeEntry }[];
  readonly layouts: readonly { readonly before: Stored<ClassLayout> | undefined; readonly after: ClassLayout }[];
};

/** Commits the change. Returns false if a record has changed since it was read; the caller must then plan again. */
export async function changePlacement(kv: Kv, change: PlacementChange, options: CallOptions = {}): Promise<boolean> {
  const expect: Expectation[] = [];
  const put: Put[] = [];
  for (const { before, after } of change.volumes) {
    expect.push(asRead(volumeKey(after.id), before));
    put.push({ key: volumeKey(after.id), value: volumeCodec.encode(after) });
  }
  for (const { before, after } of change.layouts) {
    expect.push(before === undefined ? absent(layoutKey(after.classId)) : sameEpoch(before));
    put.push(
      { key: layoutKey(after.classId), value: layoutCodec.encode(after) },
      { key: epochKey(after.classId), value: epochValue(after) },
    );
  }
  return (await kv.commit({ expect, put }, options)).committed;
}

/** Every change of a layout raises its epoch. Expecting the whole layouts would double the size of a commit. */
function sameEpoch({ record }: Stored<ClassLayout>): Expectation {
  return { kind: 'value', key: epochKey(record.classId), value: epochValue(record) };
}

/** Removes a volume that no layout contains. Does nothing if it was removed before. */
export async function removeVolumeEntry(kv: Kv, id: VolumeId, options: CallOptions = {}): Promise<void> {
  // A commit fails if any layout has a new epoch, which the end of another volume's move can cause.
  for (let tries = 0; tries < maxAttempts; tries++) {
    const { layouts, volumes } = await readPlacement(kv, options);
    const stored = volumes.find(({ record }) => record.id === id);
    if (stored === undefined) return;
    const copysets = layouts.flatMap(({ record }) => [...record.copysets, ...record.moving.values()]);
    if (copysets.some((copyset) => copyset.includes(id))) break;
    const expect = [unchanged(stored), ...layouts.map(sameEpoch)];
    if ((await kv.commit({ expect, delete: [stored.key] }, options)).committed) return;
  }
  throw new CopysetError('conflict', `Volume ${id} is still in use. Try again.`);
}
