/** Decides whether a bucket can be forked here, and which of its settings the fork inherits. */
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import type { ForkRequest } from '../../contracts/admin/fork-service.ts';
import { newPublicAccessBlock } from '../../contracts/s3/acl.ts';
import { type BucketId, newId } from '../../contracts/storage/ids.ts';
import { type BucketCall, findBucket } from '../../store/catalog/buckets.ts';
import {
  type BucketRecord,
  denialsFor,
  type Fork,
  isPartialFork,
  storedAs,
} from '../../store/catalog/records/bucket.ts';
import { isReplica, isReplicated, mayLackVersions } from '../../store/catalog/replicated.ts';
import type { Kv } from '../../store/kv/kv.ts';
import type { ObjectContext } from '../../store/object/context.ts';

/** Rejects with `precondition_failed` if this site's copy of the bucket may lack objects that clients have written. */
export async function findSource(kv: Kv, name: string, options: BucketCall): Promise<BucketRecord> {
  const { record } = await findBucket(kv, name, options);
  const problem = whyIncomplete(record);
  if (problem === undefined) return record;
  throw new CopysetError('precondition_failed', `Bucket ${name} ${problem}`);
}

function whyIncomplete(bucket: BucketRecord): string | undefined {
  const home = bucket.sites?.dropped?.home ?? (isReplica(bucket) ? bucket.sites.home : undefined);
  if (home !== undefined) return `has its home in site ${home}, and this copy may be behind. Run the command there`;
  if (bucket.restore !== undefined) return 'is being restored from a backup. Finish the restore first';
  if (isPartialFork(bucket)) return 'is a fork that is being filled or removed. Wait until that has ended';
  return mayLackVersions(bucket) ? 'may lack objects in this site. `copyset status` says what to do' : undefined;
}

/** Returns the record of a fork that has yet to be filled. It grants no access, and gets its quota at the end. */
export function newFork({ random, stamps }: ObjectContext, source: BucketRecord, request: ForkRequest): Fork {
  const { name, prefix, isReadOnly } = request;
  const { md5Etags, encryption, isRootOnly, publicAccessBlock = newPublicAccessBlock } = source;
  return {
    id: newId<BucketId>(random),
    name,
    createdAtMs: stamps.next().modifiedAtMs,
    fork: { id: newId<string>(random), bucket: source.name, prefix, isReadOnly: isReadOnly || undefined },
    ...storedAs(source),
    md5Etags,
    encryption,
    isRootOnly,
    publicAccessBlock,
    policy: denialsFor(name, source.policy),
    ownership: 'BucketOwnerEnforced',
    sites: optedOut(source, random),
    inheritedRoles: isReplicated(source) ? source.sites : undefined,
  };
}

/** If an operator keeps the source out of a protected pair, its data must not reach the partner through a fork. */
function optedOut({ sites }: BucketRecord, random: Random): BucketRecord['sites'] {
  if (sites?.hasOptedOut !== true) return undefined;
  const { self, selfNumber } = sites;
  const roles = { home: self, replicas: [], epoch: 0, changeCount: 0, lineage: newId<string>(random) };
  return { ...roles, self, selfNumber, hasOptedOut: true };
}
