/** Adds erasure coding to a plan: more disks for each site that has disks, and a code for most of its buckets. */

import { pick, type Random } from '../../../src/base/random.ts';
import { allCodes, codeFits, printCode } from '../../../src/contracts/storage/erasure-code.ts';
import { chance, type DeploymentPlan, localBucketOf, planDisk, type SitePlan } from './plan.ts';

/** The codes that the site can hold with its initial disks, such as `4+2`. */
export function fittingCodes({ nodes }: SitePlan): string[] {
  const disksPerNode = nodes.map((disks) => disks.length);
  return allCodes.filter((code) => codeFits(code, disksPerNode)).map(printCode);
}

export function addCodes(random: Random, plan: DeploymentPlan): DeploymentPlan {
  const sites = plan.sites.map((site) => {
    if (site.hasS3Volumes) return site;
    const count = site.nodes.length === 1 ? 5 + random.integer(3) : 2 + random.integer(2);
    const larger = { ...site, nodes: site.nodes.map(() => Array.from({ length: count }, () => planDisk(random))) };
    // The checks of what `status` promises use the local bucket, so that one is always coded.
    const coded = plan.buckets
      .filter((bucket) => bucket.sites.includes(site.name))
      .filter((bucket) => bucket.name === localBucketOf(site.name) || chance(random, 0.7));
    const codes = Object.fromEntries(coded.map(({ name }) => [name, pick(random, fittingCodes(larger))]));
    return { ...larger, codes };
  });
  return { ...plan, sites };
}
