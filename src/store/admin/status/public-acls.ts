/** Reports the buckets that honor public ACLs only because they have no public access block. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { issue } from '../../../contracts/admin/issues.ts';
import type { BucketRecord } from '../../catalog/records/bucket.ts';
import { isReplica } from '../../catalog/replicated.ts';
import type { Feature, Host } from '../feature.ts';

/** The home of a replicated bucket reports it, because it has the settings. */
const lacksBlock = (bucket: BucketRecord) =>
  bucket.publicAccessBlock === undefined && bucket.ownership !== 'BucketOwnerEnforced' && !isReplica(bucket);

export function reportPublicAcls({ storage }: Pick<Host, 'storage'>): Feature {
  const report = async (_: unknown, call: CallOptions) => {
    const buckets = (await storage.context.buckets.where(lacksBlock, call)).map(({ name }) => name);
    const [name, ...others] = buckets;
    if (name === undefined) return { fields: {}, issues: [] };
    const setting = ['--public-access-block-configuration', 'IgnorePublicAcls=true'];
    const message =
      `Bucket ${name} has no public access block, so everybody can read what is uploaded with the ACL public-read. ` +
      `To end that, run ${cmd`aws s3api put-public-access-block --bucket ${name} ${setting}`} with this store's ` +
      'endpoint. To keep it, give the value false.' +
      (others.length === 0 ? '' : ` The same holds for ${counted(others.length, 'more bucket')}.`);
    return { fields: {}, issues: [issue('bucket.public_acls', { buckets }, message)] };
  };
  return { service: {}, report };
}
