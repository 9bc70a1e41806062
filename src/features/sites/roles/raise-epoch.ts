/** The commit with which a site makes itself the home of a bucket, without the old home. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { isWriter, linkCodec, linkKey, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { asRead, readRecord } from '../../../store/catalog/stored.ts';
import type { Expectation } from '../../../store/kv/kv.ts';
import { forcedRoles } from '../protocol/core/change-roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { changeSites } from './store-roles.ts';

type Conditions = {
  readonly survivors: readonly string[];
  readonly isLossless: boolean;
  /** The epoch that the arbiter knows. The new epoch must be higher, even if this site has never had those roles. */
  readonly lastEpoch?: number | undefined;
  /** Reads what each attempt must expect if the bucket fails over with its set. */
  readonly claim?: () => Promise<Expectation>;
};

/** Resolves with the bucket's new record. */
export function raiseEpoch(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  conditions: Conditions,
  options: CallOptions,
) {
  const { kv, random } = deps.context;
  const { survivors, isLossless, lastEpoch = 0, claim } = conditions;
  const plan = async (own: BucketSites) => {
    if (own.isIncomplete === true) throw incomplete(bucket, own.hold === 'restored');
    const key = linkKey(bucket.id, own.home);
    const link = await readRecord(kv, linkCodec, key, options);
    const { applied, appliedOfNext } = link?.record ?? {};
    const ticket = (isWriter(own) && own.ticket) || newId<string>(random);
    // In the middle of a batch, this copy matches no position of the old log, so no replica can continue without a
    // scan.
    const inherited = appliedOfNext === 0 ? applied : undefined;
    const sites = forcedRoles(
      { ...own, epoch: Math.max(own.epoch, lastEpoch) },
      { inherited, survivors, ticket, isLossless },
    );
    return {
      sites,
      startsOver: own.hold === 'restored',
      also: { expect: [asRead(key, link), ...(claim ? [await claim()] : [])] },
    };
  };
  return changeSites(deps, bucket, plan, options);
}

/**
 * Returns the error for a failover that finds no complete copy. With `isRestored`, the message advises a failover to
 * the restored home, whose copy may be complete although other sites cannot see that.
 */
export function incomplete({ name, sites: { home, self } }: ReplicatedBucket, isRestored: boolean): CopysetError {
  const stop = cmd`copyset bucket replicate ${name} --stop --force`;
  const keep = `stop replicating to keep what this site has ${orRun(stop)}`;
  const problem = isRestored
    ? `This site's copy of bucket ${name} is in the middle of a scan, which cannot end because site ${home} was ` +
      `restored from an old copy. Force a failover ${orRun(cmd`copyset failover ${name} --force`)} in ` +
      `${home === self ? 'another site' : `site ${home}`}. If that site has no complete copy either, ${keep}`
    : `No site that answers has a complete copy of bucket ${name}, because each is in the middle of a scan. Bring ` +
      `site ${home} back, or ${keep}`;
  return new CopysetError('precondition_failed', problem);
}
