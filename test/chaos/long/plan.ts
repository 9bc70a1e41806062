/** The deployment and the steps of the long run. */
import { seededRandom } from '../../../src/base/random.ts';
import { localBucketOf, publishedBucket } from '../deployment/plan.ts';
import { deploy, site } from '../drills/deployments.ts';
import type { Plan } from '../plan.ts';
import { mishaps } from './mishaps.ts';
import { code, maxDiskMiB, sparedNode } from './stock.ts';

export const fullMinutes = 120;
/** A run of this length must have taken the steps about sites, and must have made backups under load. */
export const minutesForSites = 30;

/** Whatever a store keeps for hours or days must come and go many times within the run. */
const options = {
  'collect-period': '1min',
  'keep-deleted': '1min',
  'undo-window': '2min',
  'keep-tombstones': '5min',
  'catalog-copy-period': '1min',
  'scrub-period': '2h',
  'backup-schedule': '*/10 * * * *',
  'backup-keep-all': '30min',
  // A drill is a weekly job that takes 19 minutes under this load. The run restores the whole backup afterwards.
  'drill-schedule': 'off',
};

type Size = { readonly aged?: number; readonly load?: number; readonly fill?: number };

export function planLongRun(seed: number, longMinutes: number, size: Size): Plan {
  const { aged: agedObjects = 1_000_000, load: loadPercent = 100, fill: fillPercent = 70 } = size;
  const random = seededRandom(seed);
  const [eastMiB, westMiB] = agedObjects < 100_000 ? [400, 500] : [1280, 1280];
  const east = site('east', 3, 2, {
    catalog: 'managed etcd',
    nodes: Array.from({ length: 3 }, () => [eastMiB, eastMiB]),
    hasTls: true,
    codes: { [publishedBucket]: code, [localBucketOf('east')]: code },
  });
  const west = site('west', 1, 3, { nodes: [[westMiB, westMiB, westMiB]], hasTls: true });
  const deployment = {
    ...deploy([east, west], {
      [publishedBucket]: { mode: 'automatic failover', isEncrypted: false },
      runs: { mode: 'multi-primary', isEncrypted: true },
    }),
    fleet: { members: 2, budgetMiB: 32, encryptsBlocks: true },
    threads: 2,
    systemDiskMiB: maxDiskMiB,
    agedObjects,
    sparedNode,
    options,
  };
  const steps = Object.keys(mishaps).map((name, at) => ({
    kind: 'fault' as const,
    name,
    seed: random.integer(2 ** 31),
    number: at + 1,
  }));
  return { seed, backend: 'real', deployment, traffic: 'light', steps, longMinutes, loadPercent, fillPercent };
}
