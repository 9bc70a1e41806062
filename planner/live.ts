/**
 * Measures a running store and recommends changes. The status of any node has the disks, the data and the growth of the
 * whole site. The latencies come from the metrics of that node.
 */

import { deadline, systemClock } from '../src/base/clock.ts';
import { CopysetError } from '../src/base/errors.ts';
import type { ClassStatus } from '../src/contracts/admin/class-status.ts';
import type { StoreStatus, VolumeStatus } from '../src/contracts/admin/contract.ts';
import { diskOf } from '../src/contracts/admin/shared-disks.ts';
import { parseExposition, type Sample } from './exposition.ts';
import type { Delays } from './load.ts';
import { delaysFrom, latenciesFrom } from './measurements.ts';
import { sumOf } from './model/math.ts';
import type { RawInputs } from './question.ts';
import { daySec, printBytes, printShare } from './units.ts';

export type Live = { readonly raw: RawInputs; readonly delays: Partial<Delays>; readonly advice: readonly string[] };

export type LiveStore = Pick<
  StoreStatus,
  'copies' | 'classes' | 'volumes' | 'forecast' | 'metrics' | 'problems' | 'warnings' | 'underReplicatedBlocks'
>;

const answerMs = 30_000;

/** Rejects with `not_serving` if no volume answers. */
export async function measure(store: LiveStore): Promise<Live> {
  const answering = store.volumes.filter(({ state }) => state === 'active' || state === 'full');
  if (answering.length === 0)
    throw new CopysetError('not_serving', 'No volume of the store answers; `copyset status` says why');
  const samples = store.metrics === undefined ? [] : await scrape(store.metrics);
  return {
    raw: { ...inputsOf(store, answering), ...growthOf(store), ...latenciesFrom(samples) },
    delays: delaysFrom(samples),
    advice: adviceOn(store, answering),
  };
}

/** Groups the volumes by the file system that they are on. */
function disksOf(volumes: readonly VolumeStatus[]): VolumeStatus[][] {
  return [...Map.groupBy(volumes, diskOf).values()];
}

/**
 * A plan has one redundancy for all data: that of the class with the most data. `space` is the bytes on disk for each
 * byte of data, over all classes. Only a store with a coded bucket measures its classes.
 */
function redundancyOf({ copies, classes }: LiveStore): { readonly choice: RawInputs; readonly space: number } {
  const dataIn = ({ storedBytes = 0, spaceFactor }: ClassStatus) => storedBytes / spaceFactor;
  const [largest] = classes.toSorted((left, right) => dataIn(right) - dataIn(left));
  if (largest === undefined || dataIn(largest) === 0) return { choice: { copies }, space: copies };
  const space = sumOf(classes, ({ storedBytes = 0 }) => storedBytes) / sumOf(classes, dataIn);
  return { choice: { copies: largest.copies, erasure: largest.erasure }, space };
}

/** Offline volumes report no usage, so they are assumed to be like the others. Drained volumes do not count. */
function inputsOf(store: LiveStore, answering: readonly VolumeStatus[]): RawInputs {
  const { choice, space } = redundancyOf(store);
  const volumes = [...answering, ...store.volumes.filter(({ state }) => state === 'gone' || state === 'suspect')];
  const count = (level: number) => new Set(volumes.map(({ domain }) => domain.split('/').slice(0, level).join())).size;
  const servers = count(4);
  const live = sumOf(answering, ({ liveBytes }) => liveBytes);
  const raw = sumOf(answering, ({ liveBytes, engineCopies }) => liveBytes * engineCopies);
  const answeringShare = sumOf(answering, ({ weight }) => weight) / sumOf(volumes, ({ weight }) => weight);
  const data = live / answeringShare / space;
  // Volumes on one disk share its free space.
  const size = sumOf(disksOf(answering), (sharing) => {
    const free = Math.max(...sharing.map(({ freeBytes, engineCopies }) => freeBytes * engineCopies));
    return sumOf(sharing, ({ usedBytes, engineCopies }) => usedBytes * engineCopies) + free;
  });
  return {
    ...choice,
    servers,
    racks: count(3),
    disk: printBytes(size / answeringShare / volumes.length),
    'disks-per-server': Math.max(1, Math.round(volumes.length / servers)),
    ...(data > 0 ? { data: printBytes(data), 'engine-copies': Number((raw / live).toPrecision(3)) } : {}),
  };
}

/** A plan covers months, so the growth of less than a day is no basis for it. */
function growthOf(store: LiveStore): RawInputs {
  const { forecast } = store;
  if (forecast === undefined || forecast.historyMs < 1000 * daySec || forecast.bytesPerDay <= 0) return {};
  return { growth: `${printBytes(forecast.bytesPerDay / redundancyOf(store).space)}/day` };
}

function adviceOn(store: LiveStore, answering: readonly VolumeStatus[]): string[] {
  const { problems, warnings, underReplicatedBlocks } = store;
  const fillOf = ({ usedBytes, freeBytes }: VolumeStatus) => usedBytes / (usedBytes + freeBytes);
  const moveApart = (sharing: readonly VolumeStatus[]) => {
    const where = sharing[0]?.node === undefined ? '' : ` on ${sharing[0].node}`;
    const risk = where === '' ? 'all copies of a block may be lost' : 'they are all lost';
    return `Move volumes apart: ${sharing.length} of them share one disk${where}. If it fails, ${risk}.`;
  };
  return [
    ...disksOf(answering)
      .filter(({ length }) => length > 1)
      .map(moveApart),
    ...problems,
    ...answering
      .filter((volume) => fillOf(volume) > 0.85)
      .map((volume) => `Add a volume: ${volume.name} is ${printShare(fillOf(volume))} full.`),
    ...(underReplicatedBlocks > 0 ? [`Wait for repair: ${underReplicatedBlocks} blocks lack copies.`] : []),
    ...warnings,
  ];
}

async function scrape(url: string): Promise<Sample[]> {
  using limit = deadline(systemClock, answerMs, url);
  const response = await fetch(new URL('/metrics', url), limit).catch((cause: unknown) => {
    throw new CopysetError('not_serving', `${url} does not answer`, { cause });
  });
  return parseExposition(await response.text());
}
