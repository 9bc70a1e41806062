/** Combines what the nodes have observed into the early warnings of `status`, and says what to do about each. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { dayMs, KiB } from '../../../base/units.ts';
import type { VolumeStatus } from '../../../contracts/admin/contract.ts';
import type {
  DiskErrorStatus,
  EarlyWarnings,
  Observations,
  SlowPart,
  SpaceForecast,
} from '../../../contracts/admin/early-warnings.ts';
import { type Issue, issue, type Offer } from '../../../contracts/admin/issues.ts';
import { diskOf } from '../../../contracts/admin/shared-disks.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { NodeReport } from '../../cluster/node-calls.ts';
import { copysetOfPartition } from '../../layout/layout.ts';
import { wasDrainedForErrors } from '../../maintenance/failing-disks.ts';
import { readGrowth } from '../../maintenance/growth.ts';
import type { Storage } from '../../startup/storage.ts';

export type WarningSources = {
  readonly volumes: readonly FillingVolume[];
  /** This process. A store on one machine has no site. */
  readonly own: { readonly cluster?: { readonly name: string } | undefined; readonly observations: () => Observations };
  /** The reports of the other nodes, by name. */
  readonly reports: ReadonlyMap<string, Pick<NodeReport, 'observed'>>;
};

/** Space that runs out sooner causes a warning, because new disks take days to arrive and to fill. */
const minSpaceMs = 14 * dayMs;

export async function earlyWarnings(
  storage: Storage,
  { volumes, own, reports }: WarningSources,
  call: CallOptions = {},
): Promise<EarlyWarnings & { readonly issues: readonly Issue[] }> {
  const observers = [
    { seenBy: own.cluster === undefined ? [] : [own.cluster.name], observed: own.observations() },
    ...[...reports].map(([node, { observed }]) => ({ seenBy: [node], observed })),
  ];
  const slow = mergeSlow(
    observers.flatMap(({ seenBy, observed }) => (observed?.slow ?? []).map((part) => ({ ...part, seenBy }))),
  );
  const counts = observers.flatMap(({ observed }) => observed?.diskErrors ?? []);
  const diskErrors = diskErrorsOf(storage, counts);
  const forecast = await forecastSpace(storage, volumes, call);
  const issues = [
    ...diskErrors.flatMap((status) => failingDisk(storage, status)),
    ...slow.map(slowPart),
    ...shortSpace(forecast),
  ];
  return { issues, slow, diskErrors, forecast };
}

/** Adds the disks that were drained for their errors to those whose errors the nodes have counted. */
export function diskErrorsOf({ registry }: Storage, counts: readonly DiskErrorStatus[]): DiskErrorStatus[] {
  return registry.holding().flatMap(({ entry }): DiskErrorStatus | [] => {
    const status = counts.find(({ volume }) => volume === entry.id);
    if (!wasDrainedForErrors(entry)) return status ?? [];
    return { volume: entry.id, errors: status?.errors ?? 0, incidents: status?.incidents ?? 0, state: 'drained' };
  });
}

/** Lists each part once, with the numbers of the node that has seen it longest. A slow node stands for its disks. */
function mergeSlow(parts: readonly SlowPart[]): SlowPart[] {
  const slowNodes = new Set(parts.flatMap(({ volume, node }) => (volume === undefined ? [node] : [])));
  const causes = parts.filter(({ volume, node }) => volume === undefined || !slowNodes.has(node));
  return [...Map.groupBy(causes, ({ volume, node }) => volume ?? node).values()].map((same) => ({
    ...same.reduce((longest, part) => (part.forMs > longest.forMs ? part : longest)),
    seenBy: [...new Set(same.flatMap(({ seenBy }) => seenBy))].toSorted(),
  }));
}

function slowPart({ volume, node, operation, bytes, ms, peersMs, forMs, seenBy }: SlowPart): Issue {
  const source = seenBy.length === 0 ? '' : ` (measured by ${seenBy.join(', ')})`;
  const numbers =
    `has been slow for ${counted(Math.ceil(forMs / 60_000), 'minute')}: a ${operation} of ${Math.ceil(bytes / KiB)} ` +
    `KiB takes ${printMs(ms)}, and ${printMs(peersMs)} on other ${volume === undefined ? 'nodes' : 'disks'}${source}.`;
  if (volume === undefined)
    return issue('node.slow', { node }, `Node ${node} ${numbers} Check its network, its CPU load and its disks.`);
  return issue(
    'volume.slow',
    { volume, node },
    (offer) =>
      `Volume ${volume} ${numbers} Check the disk with smartctl, and its cable. To stop using it, run ` +
      `${offer(sh`copyset volume drain ${volume}`)}. If it is slower by design, run ` +
      `${offer(sh`copyset volume set ${volume} --kind KIND`)}.`,
  );
}

function printMs(ms: number): string {
  return `${Number(ms.toPrecision(2)).toLocaleString('en-US')} ms`;
}

function failingDisk({ registry }: Storage, { volume, errors, incidents, state, obstacle }: DiskErrorStatus): Issue[] {
  const registered = registry.get(volume as VolumeId);
  if (state === 'isolated' || registered === undefined) return [];
  const { entry, node } = registered;
  const there = node === undefined ? '' : ` on ${node}`;
  const whyNot = obstacle === undefined ? '' : ` It is not drained automatically, because ${obstacle}.`;
  const describe = (offer: Offer) => {
    const replace = offer(sh`copyset volume replace ${volume} NEW_PATH`, { node }) + there;
    if (state === 'drained')
      return (
        `The store is taking volume ${volume} at ${entry.path} out of use, because ${entry.reason}. Add a new disk ` +
        `with ${replace}, or do without it: ${offer(sh`copyset volume forget ${volume}`)}. If the disk is fine, undo ` +
        `this with ${offer(sh`copyset volume add ${entry.path}`, { node })}${there}.`
      );
    return (
      `Volume ${volume} at ${entry.path} is failing: ` +
      `${counted(errors, 'error')} in ${counted(incidents, 'incident')}.` +
      `${whyNot} Check the disk with smartctl, and move its data to a new disk with ${replace}.`
    );
  };
  return [issue('volume.failing', { volume, node }, describe)];
}

type FillingVolume = Pick<VolumeStatus, 'id' | 'node' | 'device' | 'state' | 'freeBytes'>;

/**
 * Forecasts when the first volume will be full. Writes to its partitions fail then, however empty the others are. The
 * current layouts divide the growth among the volumes, so a new volume changes the forecast at once.
 */
async function forecastSpace(
  { layouts, repair }: Storage,
  volumes: readonly FillingVolume[],
  call: CallOptions = {},
): Promise<SpaceForecast | undefined> {
  const growth = await readGrowth(repair.kv, call);
  if (growth === undefined) return undefined;
  const rates = new Map<string, number>();
  let totalRate = 0;
  for (const [classId, rate] of growth.bytesPerMs) {
    const layout = await layouts.current(classId, call);
    totalRate += rate * layout.copies;
    for (let partition = 0; partition < partitionCount; partition++)
      for (const id of copysetOfPartition(layout, partition))
        rates.set(id, (rates.get(id) ?? 0) + rate / partitionCount);
  }
  const measured = volumes.filter(({ state }) => state === 'active' || state === 'full');
  const [firstFull] = [...Map.groupBy(measured, diskOf).values()]
    .flatMap((sharing) => {
      const rate = sharing.reduce((sum, { id }) => sum + (rates.get(id) ?? 0), 0);
      const [{ id, freeBytes }] = sharing as [FillingVolume];
      return rate > 0 && Number.isFinite(freeBytes) ? { volume: id, inMs: Math.round(freeBytes / rate) } : [];
    })
    .sort((left, right) => left.inMs - right.inMs);
  return { historyMs: growth.historyMs, bytesPerDay: Math.round(totalRate * dayMs), firstFull };
}

function shortSpace(forecast: SpaceForecast | undefined): Issue[] {
  if (forecast?.firstFull === undefined || forecast.firstFull.inMs >= minSpaceMs) return [];
  const { volume, inMs } = forecast.firstFull;
  const days = counted(Math.max(1, Math.ceil(inMs / dayMs)), 'day');
  const message = `At the recent rate of growth, volume ${volume} is full within ${days}. Add volumes or delete data.`;
  return [issue('volume.filling', { volume }, message)];
}
