/**
 * Makes versions cold, for lifecycle rules and checkpoint rules. That changes only an attribute, which replicates like
 * a tag. The same commit queues the version's move, and each site then moves its own blocks.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import type { Kv } from '../../kv/kv.ts';
import type { BucketRecord } from '../records/bucket.ts';
import type { VersionRecord } from '../records/version.ts';
import { isReplicated } from '../replicated.ts';
import type { Stamps } from '../stamps.ts';
import type { Stored } from '../stored.ts';
import { changeVersion } from '../versions.ts';

/** Whether rules make versions cold here. A home without a cold placement does so for the other sites. */
export function appliesTransitions(bucket: BucketRecord): boolean {
  return bucket.cold !== undefined || isReplicated(bucket);
}

/** Throws `request.invalid`, with the command to run, unless the bucket has a cold placement in this site. */
export function requireColdPlacement({ name, cold }: BucketRecord): void {
  if (cold !== undefined) return;
  throw new CopysetError(
    'request.invalid',
    `Bucket ${name} has no cold placement to which a rule could move objects. An operator can add one, for example ` +
      `with ${cmd`copyset bucket placement ${name} hdd --erasure 4+2 --cold`}`,
  );
}

type Transition = CallOptions & { readonly bucket: Stored<BucketRecord>; readonly stamps: Stamps };

/**
 * Resolves with false if the version or the bucket has changed since it was read. Only the bucket's home may call this.
 * Rejects with `access.denied` in a read-only fork.
 */
export async function makeCold(kv: Kv, version: Stored<VersionRecord>, transition: Transition): Promise<boolean> {
  const { bucket, stamps, signal } = transition;
  return (await changeVersion(kv, version, { bucket, change: { isCold: true }, stamps, signal })) !== undefined;
}
