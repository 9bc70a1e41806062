/** The work that a healthy site must do by itself as the days pass. The periods are those that the guides state. */
import { dayMs, hourMs, MiB } from '../../../src/base/units.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { eventually, readyNode, Unavailable } from '../checks/deferred.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';

export async function statusOf(site: Site): Promise<StoreStatus> {
  const status = await (await readyNode(site)).status();
  if (status === undefined) throw new Unavailable(`site ${site.name} has no status.`);
  return status;
}

/** Returns the values of a metric, for the series that have all these labels. */
export async function metricOf({ host }: Node, name: string, ...labels: string[]): Promise<number[]> {
  const text = await fetch(`http://${host.address}:9101/metrics`, { signal: AbortSignal.timeout(10_000) })
    .then((response) => response.text())
    .catch((cause) => Promise.reject(new Unavailable(`${host.name} serves no metrics.`, { cause })));
  return text
    .split('\n')
    .filter((line) => line.startsWith(`${name}{`) && labels.every((label) => line.includes(label)))
    .map((line) => Number(line.split(' ').at(-1)));
}

function complainIfOlder(maxAgeMs: number, times: readonly (number | undefined)[]): string | undefined {
  const oldestMs = times.length === 0 ? 0 : Math.min(...times.map((ms) => ms ?? 0));
  return now() - oldestMs <= maxAgeMs + hourMs ? undefined : `the last one was at ${new Date(oldestMs).toISOString()}.`;
}

export async function untilBackedUp(world: World, site: Site): Promise<void> {
  const lastOf = async (run: 'backup' | 'drill') => [(await statusOf(site)).backups?.[run].lastGoodMs];
  await eventually(world, 'scheduled backup', async () => complainIfOlder(hourMs, await lastOf('backup')));
  await eventually(world, 'scheduled check of a backup', async () => complainIfOlder(7 * dayMs, await lastOf('drill')));
}

export async function untilScrubbed(world: World, site: Site): Promise<void> {
  await eventually(world, 'scheduled scrub', async () => {
    const seconds = await Promise.all(
      site.nodes.map((node) => metricOf(node, 'copyset_volume_scrubbed_timestamp_seconds')),
    );
    return complainIfOlder(
      14 * dayMs,
      seconds.flat().map((each) => 1000 * each),
    );
  });
}

/** The buckets must be older than a week. */
export async function untilCompared(world: World, site: Site): Promise<void> {
  const replicas = async () => ((await statusOf(site)).replication ?? []).filter(({ home }) => home !== site.name);
  if ((await replicas()).length === 0) return;
  await eventually(world, 'scheduled comparison of sites', async () => {
    const results = (await replicas()).map(({ verifications }) => verifications?.[0]);
    const unequal = results.find((result) => (result?.differences ?? 0) > 0);
    const times = results.map((result) => result?.endedAtMs);
    return unequal === undefined ? complainIfOlder(7 * dayMs, times) : `it has found ${JSON.stringify(unequal)}.`;
  });
}

export async function liveBytesOf(site: Site): Promise<number> {
  return (await statusOf(site)).volumes.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
}

/** A busy volume may keep half as much garbage as it has data, or a 512th of its disk. */
export async function untilCompacted(world: World, site: Site): Promise<void> {
  await eventually(world, 'compaction', async () => {
    const wasteful = (await statusOf(site)).volumes.find(
      ({ kind, liveBytes, reclaimableBytes = 0, totalBytes = 0 }) =>
        kind === 'disk' && reclaimableBytes > Math.max(liveBytes / 2, totalBytes / 512) + MiB / 4,
    );
    return wasteful && `a volume keeps its garbage: ${JSON.stringify(wasteful)}`;
  });
}
