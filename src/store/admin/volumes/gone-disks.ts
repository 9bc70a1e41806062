/** Ends the grace period of disks that are gone. Only the node of a disk can tell whether it is gone or unreachable. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';

const timeoutMs = 10_000;

/**
 * Returns the volumes that are kept because they may have last copies. The disks of a node that does not answer stay as
 * they are, so the caller should ask again.
 */
export async function giveUpGoneDisks(
  deps: ServiceDependencies,
  volumes: readonly RegisteredVolume[],
  call: CallOptions,
): Promise<VolumeId[]> {
  const { cluster, storage } = deps;
  using limit = deadline(storage.repair.clock, timeoutMs, 'giving up disks that are gone', call);
  const byNode = Map.groupBy(
    volumes.filter(({ entry }) => !isUrl(entry.path)),
    ({ node }) => node,
  );
  const ask = async ([node, disks]: [string | undefined, RegisteredVolume[]]) => {
    const ids = disks.map(({ entry }) => entry.id);
    if (cluster === undefined || node === undefined) return giveUpOwnDisks(deps, ids, limit);
    const isUp = cluster.nodes.some(({ name, isLive }) => name === node && isLive);
    return isUp ? cluster.disksOf(node).giveUpGone(ids, limit) : [];
  };
  const kept = await Promise.all([...byNode].map((each) => ask(each).catch(throwIfBug)));
  return kept.flatMap((ids) => ids ?? []);
}

/** Like `giveUpGoneDisks`, for the disks of this machine. */
export async function giveUpOwnDisks(
  { storage, volumeMonitor }: ServiceDependencies,
  ids: readonly VolumeId[],
  { signal = new AbortController().signal }: CallOptions,
): Promise<VolumeId[]> {
  for (const disk of storage.registry.holding().filter(({ entry }) => ids.includes(entry.id)))
    await volumeMonitor.giveUpIfGone(disk, signal);
  return ids.filter((id) => volumeMonitor.outageOf(id)?.hasLastCopies === true);
}
