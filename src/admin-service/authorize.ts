/**
 * Decides whether an access key may make a call of the admin API. The key's policy must allow the operation's action,
 * and no call may gain the key more than it has. See docs/decisions/remote-administration.md.
 */
import type { RequestContext } from '../access/action.ts';
import type { Identity } from '../access/credentials.ts';
import { decide, isFullAdministrator } from '../access/decide.ts';
import type { AdminCall } from '../admin/caller.ts';
import type { AccessKeyService } from '../admin/contract.ts';
import type { LocateQuery } from '../admin/locality-service.ts';
import { type Input, operationOf } from '../admin/operations.ts';
import type { CallOptions } from '../base/async/abort.ts';
import { CopysetError } from '../base/errors.ts';
import type { AccessOf } from '../s3/bucket-policies.ts';

type Sender = {
  readonly identity: Exclude<Identity, { readonly kind: 'anonymous' }>;
  readonly context: RequestContext;
  readonly keys: Pick<AccessKeyService, 'listKeys'>;
  readonly accessOf: AccessOf;
};

const administratorHint = 'use the root key, or a key whose policy allows admin:* on * and denies nothing';

/** Resolves with the input to use. Rejects with `access.denied`. */
export async function authorizeCall({ name, input }: AdminCall, sender: Sender, options: CallOptions): Promise<Input> {
  const { identity, context } = sender;
  if (isFullAdministrator(identity, context)) return input;
  const action = `admin:${name}` as const;
  const denied = (message: string, hint = administratorHint) =>
    new CopysetError('access.denied', `Access denied: ${message}`, { details: { action, hint } });

  const { bucket, key, parent, accessKeyId } = input as Readonly<Record<string, string | undefined>>;
  const resource = bucket === undefined ? {} : { bucket, key };
  if (decide(identity, action, { resource, policy: undefined, context }) === 'deny') {
    const target = bucket === undefined ? '' : ` for bucket ${bucket}`;
    const [what, command] = identity.kind === 'role' ? ['', 'role'] : ['key ', 'key'];
    const hint = `an administrator can change the policy with \`copyset ${command} set\``;
    throw denied(`the policy of ${what}${identity.accessKeyId} does not allow ${action}${target}`, hint);
  }

  const { needsAdministrator = [] } = operationOf(name);
  if (needsAdministrator === true) throw denied(`only a full administrator may call ${name}`);
  const field = needsAdministrator.find((each) => input[each] !== undefined);
  if (field !== undefined) throw denied(`only a full administrator may call ${name} with the field ${field}`);

  if (name === 'locateObjects' && !(await mayList(input as LocateQuery, sender, options)))
    throw denied(`this key may not list these objects of bucket ${bucket}`, 'it needs s3:ListBucket for the prefix');

  // A key under the caller's own would outlive a role's session, and would escape a session policy.
  const changesKeys = name === 'createKey' || name === 'setKey' || name === 'removeKey';
  if (changesKeys && (identity.kind === 'role' || identity.session?.policy !== undefined))
    throw denied('with a role or a session policy, only a full administrator may change access keys');

  // A key never has more permissions than its parent, so the keys under the caller's own may have any policy.
  if (name === 'createKey') {
    if (parent === undefined || parent === identity.accessKeyId) return { ...input, parent: identity.accessKeyId };
    if (!(await isUnderCaller(parent, sender, options))) throw denied('this key may create keys only under itself');
  }
  if ((name === 'setKey' || name === 'removeKey') && !(await isUnderCaller(accessKeyId, sender, options)))
    throw denied('this key may change only the keys that were created under it');
  return input;
}

/** An operation that lists objects must not show more names than the S3 API would. */
async function mayList({ bucket, prefix }: LocateQuery, sender: Sender, options: CallOptions): Promise<boolean> {
  const { policy, isRootOnly } = await sender.accessOf(bucket, options);
  const context: RequestContext = (key) => (key === 's3:prefix' ? prefix : sender.context(key));
  return !isRootOnly && decide(sender.identity, 's3:ListBucket', { resource: { bucket }, policy, context }) === 'allow';
}

/** The parent of a key never changes, so the answer cannot be outdated by the time that it is used. */
async function isUnderCaller(id: string | undefined, { identity, keys }: Sender, options: CallOptions) {
  const parents = new Map((await keys.listKeys({}, options)).map(({ accessKeyId, parent }) => [accessKeyId, parent]));
  for (let above = parents.get(id ?? ''); above !== undefined; above = parents.get(above))
    if (above === identity.accessKeyId) return true;
  return false;
}
