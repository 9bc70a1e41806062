/** The first check of a request that has no signature. */
import type { CallOptions } from '../../base/async/abort.ts';
import { isPublicAcl } from '../../store/access/decide.ts';
import type { Policies } from './bucket-policies.ts';
import { s3Error } from './errors.ts';
import type { Target } from './request.ts';
import type { Authenticated } from './signature/authenticate.ts';

type AnonymousRequest = {
  readonly request: Authenticated;
  readonly target: Target;
  readonly policies: Policies;
};

/**
 * Refuses an anonymous request unless something in the bucket can be public. The error is always the same, so it does
 * not even reveal which operations are supported.
 */
export async function refuseUnlessPublic(
  { request: { head, query }, target, policies }: AnonymousRequest,
  options: CallOptions,
): Promise<void> {
  const creates = target.level === 'bucket' && head.method === 'PUT' && query.size === 0;
  if (creates) throw s3Error('AccessDenied', 'Anonymous requests cannot create buckets');
  const bucket = target.level === 'service' ? undefined : target.bucket;
  if (bucket !== undefined) await policies.read(bucket, options);
  const { policy, acl, hasObjectAcls } = policies.get(bucket);
  const readsObject = target.level === 'object' && ['GET', 'HEAD'].includes(head.method);
  if (policy !== undefined || isPublicAcl(acl) || (hasObjectAcls && readsObject)) return;
  throw s3Error('AccessDenied', 'Anonymous requests are not allowed');
}
