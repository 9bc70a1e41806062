/** Decides whether a request is allowed. All authorization goes through this file, and the default is to deny. */

import { unreachable } from '../../base/assert.ts';
import {
  type Action,
  type ContextKey,
  type RequestContext,
  type Resource,
  withValues,
} from '../../contracts/policy/action.ts';
import {
  type AnyAction,
  allowsAllAdministration,
  couldAllow,
  effectOf,
  type Policy,
  type Statement,
} from '../../contracts/policy/policy.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import { type CannedAcl, cannedAcls } from '../../contracts/s3/acl.ts';
import type { Identity, User } from './credentials.ts';

export type Decision = 'allow' | 'deny';

export type Rules = {
  /** The policy of the resource's bucket, if it has one. */
  readonly policy: Policy | undefined;
  readonly context: RequestContext;
};

/**
 * - The root user may do whatever the policy of the bucket does not deny. It can always read, replace and delete that
 *   policy, so that no policy locks the owner out.
 * - A user needs an `Allow` in the policy of the key or of the bucket, and no `Deny` in either.
 * - An anonymous request needs an `Allow` for everybody in the policy of the bucket.
 * - A role is treated like a user. Of several roles, one must be allowed.
 * - A session policy must allow the request by itself, whatever the policy of the bucket says.
 *
 * Throws `access.denied` if the policies take too long (step-budget.ts).
 */
export function decide(
  identity: Identity,
  action: AnyAction,
  { resource, policy, context: given }: Rules & { readonly resource: Resource },
): Decision {
  const context = beginDecision(given);
  const { session } = identity;
  if (session?.policy) {
    const request = { action, resource, principal: undefined, context };
    if (effectOf(session.policy, request) !== 'Allow') return 'deny';
  }
  if (identity.kind === 'root') {
    if (policy === undefined || alwaysAllowsRoot(action)) return 'allow';
    const arn = context('aws:PrincipalArn');
    const principal = typeof arn === 'string' ? arn : undefined;
    return effectOf(policy, { action, resource, principal, context }) === 'Deny' ? 'deny' : 'allow';
  }
  return allowIfAllUsers(identity, context, (user, ownContext) => {
    const request = { action, resource, principal: user?.arn, context: ownContext };
    const effects = [user?.policy, policy].map((each) => each && effectOf(each, request));
    return effects.includes('Allow') && !effects.includes('Deny');
  });
}

/**
 * Whether the sender may make calls of the admin API that are worth as much as the root key. A key with any restriction
 * may not, because such a call would let it escape that restriction.
 */
export function isFullAdministrator(identity: Identity, given: RequestContext): boolean {
  const context = beginDecision(given);
  const { session } = identity;
  if (session?.policy && !allowsAllAdministration(session.policy, context)) return false;
  if (identity.kind === 'root') return true;
  const isAllowed: IsAllowed = (user, own) => user !== undefined && allowsAllAdministration(user.policy, own);
  return allowIfAllUsers(identity, context, isAllowed) === 'allow';
}

/**
 * Whether the key may assume the roles that trust it. It needs no `Allow`, but a `Deny` counts. Otherwise a key that is
 * confined to a network or to a period could be used anywhere and forever, by way of a role.
 */
export function mayAssumeRoles(identity: Identity, context: RequestContext): boolean {
  if (identity.kind === 'root') return true;
  const isAllowed: IsAllowed = (user, own) =>
    user !== undefined &&
    effectOf(user.policy, { action: 'sts:AssumeRole', resource: {}, principal: user.arn, context: own }) !== 'Deny';
  return allowIfAllUsers(identity, beginDecision(context), isAllowed) === 'allow';
}

function beginDecision(context: RequestContext): RequestContext {
  if (context.steps === undefined) return Object.assign(withValues(context, context), { steps: new StepBudget() });
  context.steps.beginDecision();
  return context;
}

/** Whether no bucket policy can deny this action to the root user. Source: "PutBucketPolicy", S3 API reference. */
export function alwaysAllowsRoot(action: AnyAction): boolean {
  return action === 's3:GetBucketPolicy' || action === 's3:PutBucketPolicy' || action === 's3:DeleteBucketPolicy';
}

/**
 * A preliminary check for requests that list their objects in the body. Returns `deny` if the policies cannot allow the
 * action on any object of the bucket. After `allow`, each object must still be checked with `decide`.
 */
export function decideForSome(
  identity: Identity,
  action: Action,
  { resource, policy, context }: Rules & { readonly resource: Resource },
): Decision {
  const limit = identity.session?.policy;
  if (limit && !couldAllow(limit, { action, resource, principal: undefined, context })) return 'deny';
  if (identity.kind === 'root') return 'allow';
  return allowIfAllUsers(identity, context, (user, ownContext) => {
    const request = { action, resource, principal: user?.arn, context: ownContext };
    return [user?.policy, policy].some((each) => each && couldAllow(each, request));
  });
}

type IsAllowed = (user: User | undefined, context: RequestContext) => boolean;

function allowIfAllUsers(
  identity: Exclude<Identity, { kind: 'root' }>,
  context: RequestContext,
  isAllowed: IsAllowed,
): Decision {
  switch (identity.kind) {
    case 'user':
      return identity.users.every((user) => isAllowed(user, contextOf(user, identity, context))) ? 'allow' : 'deny';
    case 'role':
      return identity.roles.some((role) => isAllowed(role, contextOfRole(role, identity, context))) ? 'allow' : 'deny';
    case 'anonymous':
      return isAllowed(undefined, context) ? 'allow' : 'deny';
    default:
      return unreachable(identity);
  }
}

/**
 * A parent key is checked as if it had sent the request itself. Otherwise `${aws:username}` in the parent's policy
 * would expand to the child's name, and choosing that name would change what the parent allows.
 */
function contextOf(
  user: User,
  { users }: { readonly users: readonly User[] },
  context: RequestContext,
): RequestContext {
  if (user === users[0]) return context;
  const own = new Map<ContextKey, string>([
    ['aws:username', user.name],
    ['aws:userid', user.accessKeyId],
    ['aws:PrincipalArn', user.arn],
  ]);
  return withValues(context, (key) => own.get(key) ?? context(key));
}

/** Each role of a session is checked as if it were the only one. */
function contextOfRole(role: User, { session }: Identity, context: RequestContext): RequestContext {
  return withValues(context, (key) => {
    if (key === 'aws:PrincipalArn') return role.arn;
    return key === 'aws:userid' ? `${role.accessKeyId}:${session?.userId}` : context(key);
  });
}

/** The access rules of a bucket, which apply to every request for that bucket. */
export type BucketAccess = {
  readonly policy: Policy | undefined;
  /** `private` if ACLs have no effect in this bucket. */
  readonly acl: CannedAcl;
  /** Whether the ACLs of the bucket's objects have an effect. */
  readonly hasObjectAcls: boolean;
};

/**
 * Canned ACLs as policies. An ACL only adds to what the policies allow, and a `Deny` in a policy wins. All buckets and
 * objects belong to the one account of the store, so `bucket-owner-*` grants what `private` does. Source: "Access
 * control list (ACL) overview", Amazon S3 User Guide.
 */
type Grants = Readonly<Record<CannedAcl, Policy | undefined>>;

const list: readonly Action[] = ['s3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads'];
const read: readonly Action[] = ['s3:GetObject', 's3:GetObjectVersion'];
const ownerOnly = { private: undefined, 'bucket-owner-read': undefined, 'bucket-owner-full-control': undefined };

export const bucketGrants: Grants = {
  ...ownerOnly,
  'public-read': allow('*', list),
  'public-read-write': allow('*', [...list, 's3:PutObject']),
  'authenticated-read': allow('users', list),
};

/** The grants of object ACLs. `WRITE` has no meaning for an object, so `public-read-write` only allows reading. */
export const objectGrants: Grants = {
  ...ownerOnly,
  'public-read': allow('*', read),
  'public-read-write': allow('*', read),
  'authenticated-read': allow('users', read),
};

/** Whether the ACL grants access to anyone but the owner. S3 counts `authenticated-read` as public too. */
export function isPublicAcl(acl: CannedAcl): boolean {
  return bucketGrants[acl] !== undefined;
}

export const publicAcls = cannedAcls.filter(isPublicAcl);

/** Builds the policy for an ACL. Its resource is `*`, because it is only applied to the ACL's own bucket or object. */
function allow(principal: string, actions: readonly Action[]): Policy {
  const statement: Statement = {
    effect: 'Allow',
    principals: [principal],
    actions: new Set(actions),
    resources: ['*'],
    isNotResource: false,
    conditions: [],
  };
  return { statements: [statement] };
}

export function joinPolicies(one: Policy | undefined, other: Policy | undefined): Policy | undefined {
  if (one === undefined || other === undefined) return one ?? other;
  return { statements: [...one.statements, ...other.statements] };
}
