/** Combines what the nodes have observed into the early warnings of `status`, and says what to do about each. */

import type { CallOptions } from '../../base/async/abort.ts';
import { counted } from '../../base/counted.ts';
import type { VolumeId } from '../../base/ids.ts';
import { dayMs, KiB } from '../../base/units.ts';
import type {
  DiskErrorStatus,
  EarlyWarnings,
  Observations,
  SlowPart,
  SpaceForecast,
} from '../../clients/admin/early-warnings.ts';
import { type Issue, issue, type Offer } from '../../clients/admin/issues.ts';
import type { NodeReport } from '../../store/cluster/node-calls.ts';
import { wasDrainedForErrors } from '../../store/maintenance/failing-disks.ts';
import type { Storage } from '../../store/startup/storage.ts';
import { type FillingVolume, forecastSpace } from './forecast.ts';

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
      `${offer(`copyset volume drain ${volume}`)}. If it is slower by design, run ` +
      `${offer(`copyset volume set ${volume} --kind KIND`)}.`,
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
    const replace = offer(`copyset volume replace ${volume} NEW_PATH`, { node }) + there;
    if (state === 'drained')
      return (
        `The store is taking volume ${volume} at ${entry.path} out of use, because ${entry.reason}. Add a new disk ` +
        `with ${replace}, or do without it: ${offer(`copyset volume forget ${volume}`)}. If the disk is fine, undo ` +
        `this with ${offer(`copyset volume add ${entry.path}`, { node })}${there}.`
      );
    return (
      `Volume ${volume} at ${entry.path} is failing: ` +
      `${counted(errors, 'error')} in ${counted(incidents, 'incident')}.` +
      `${whyNot} Check the disk with smartctl, and move its data to a new disk with ${replace}.`
    );
  };
  return [issue('volume.failing', { volume, node }, describe)];
}

function shortSpace(forecast: SpaceForecast | undefined): Issue[] {
  if (forecast?.firstFull === undefined || forecast.firstFull.inMs >= minSpaceMs) return [];
  const { volume, inMs } = forecast.firstFull;
  const days = counted(Math.max(1, Math.ceil(inMs / dayMs)), 'day');
  const message = `At the recent rate of growth, volume ${volume} is full within ${days}. Add volumes or delete data.`;
  return [issue('volume.filling', { volume }, message)];
}
