/** The part of `status` about lifecycle rules, encryption, webhooks, the mirror of a hub, and cache tiers. */

import type { CallOptions } from '../../base/async/abort.ts';
import { shellWord } from '../../base/shell-word.ts';
import { type CacheTierStatus, describeTierTrouble } from '../../clients/admin/cache-tiers.ts';
import { type Issue, issue, type Offer } from '../../clients/admin/issues.ts';
import type { MirrorStatus } from '../../clients/admin/mirror-status.ts';
import type { CacheTier } from '../../store/cache/cache-tier.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import type { NodeReport } from '../../store/cluster/node-calls.ts';
import { encryptionProblems, encryptionStatus } from './encryption.ts';
import { lifecycleHealth } from './lifecycle-service.ts';
import type { ServiceParts } from './service-parts.ts';

type Sources = {
  readonly buckets: readonly BucketRecord[];
  /** The reports of the other nodes, by name. */
  readonly reports: ReadonlyMap<string, NodeReport>;
};

export async function serviceHealth(parts: ServiceParts, { buckets, reports }: Sources, options: CallOptions) {
  const lifecycle = await lifecycleHealth({ ...parts.storage.context, clock: parts.date.steady }, buckets, options);
  const encryption = await encryptionStatus(parts, options);
  const events = await parts.notifier.report(options);
  const mirror = parts.mirror?.status();
  const cacheTiers = await Promise.all(parts.tiers.map(tierStatus));
  return {
    fields: { mirror, encryption, webhooks: events.webhooks, lifecycle: lifecycle.statuses, cacheTiers },
    issues: [
      ...encryptionProblems(encryption, reports),
      ...events.issues,
      ...lifecycle.issues,
      ...mirrorWarnings(mirror, buckets),
      ...buckets.filter(({ name }) => name === mirror?.bucket).flatMap(mixedOwnerWarnings),
      ...cacheTiers.flatMap(tierWarnings),
    ],
  };
}

function mirrorWarnings(mirror: MirrorStatus | undefined, buckets: readonly { readonly name: string }[]): Issue[] {
  if (mirror === undefined) return [];
  const { bucket, lastRequest } = mirror;
  const about = { buckets: [bucket] };
  if (!buckets.some(({ name }) => name === bucket)) {
    const missing = 'The bucket for the mirror does not exist.';
    return [
      issue('mirror.no_bucket', about, (offer) => `${missing} Create it with ${offer(`copyset mb s3://${bucket}`)}.`),
    ];
  }
  if (lastRequest?.error === undefined) return [];
  const message = `The upstream hub has failed, so bucket ${bucket} serves only what it has. ${lastRequest.error}.`;
  return [issue('mirror.upstream_failed', about, message)];
}

/** Each owner has its own warning, because one command for several would decide the same for all of them. */
const maxOwnerWarnings = 5;

function mixedOwnerWarnings({ name: bucket, hubOwners, sites }: BucketRecord): Issue[] {
  const mixed = hubOwners?.entries.filter(({ state }) => state === 'mixed').slice(0, maxOwnerWarnings) ?? [];
  const place = sites === undefined || sites.home === sites.self ? {} : { site: sites.home };
  return mixed.map(({ name }) => {
    const command = (flag: string) => `copyset hub owners --${flag} ${shellWord(name)} --bucket ${bucket}`;
    const message = (offer: Offer) =>
      `Bucket ${bucket} has both own and mirrored repositories of ${name}, so a job that asks for a ` +
      `missing name gets the files of whoever has that owner in the upstream hub. If the owner is yours, run ` +
      `${offer(command('local'), place)}. If you trust it there, run ${offer(command('upstream'), place)}.`;
    return issue('mirror.mixed_owner', { buckets: [bucket] }, message);
  });
}

async function tierStatus(tier: CacheTier): Promise<CacheTierStatus> {
  await tier.check();
  const { hits, misses } = tier.usage();
  return { tier: tier.name, hits, misses, offline: tier.offline, readOnly: tier.readOnly };
}

/** Reads continue without a cache tier, so its failure is only a warning. */
function tierWarnings(tier: CacheTierStatus): Issue[] {
  const trouble = describeTierTrouble(tier);
  return trouble === undefined ? [] : [issue('cache.failed', {}, `Cache tier ${tier.tier}: ${trouble}`)];
}
