/** Authenticates and authorizes every request before its operation runs and before its body is read. */

import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import type { Clock } from '../../base/clock.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { Action, ConditionValues, Resource } from '../../contracts/policy/action.ts';
import type { Policy } from '../../contracts/policy/policy.ts';
import { StepBudget } from '../../contracts/policy/step-budget.ts';
import type { CannedAcl } from '../../contracts/s3/acl.ts';
import type { BucketIds } from '../../contracts/storage/ids.ts';
import {
  alwaysAllowsRoot,
  type BucketAccess,
  bucketGrants,
  decide,
  decideForSome,
  isPublicAcl,
  joinPolicies,
  objectGrants,
  publicAcls,
} from '../../store/access/decide.ts';
import type { ObjectStore, Tags } from '../../store/object/store.ts';
import type { KnownIssuers } from '../openid/known-issuers.ts';
import { isReadBatch, requireSignedEntries } from './batch/sender.ts';
import { type AccessOf, ownerOnly, Policies } from './bucket-policies.ts';
import { type EdgeView, limitToEdge, needsOwnCopy, requireGranted, requireRecentView } from './edge-requests.ts';
import { accessDenied, lacking, s3Error } from './errors.ts';
import { ExistingTags, type ScopedPermission } from './existing-tags.ts';
import { versionIdField } from './fields/values.ts';
import { type Form, hasFormBody } from './form/form.ts';
import { putHead } from './form/put-head.ts';
import { chooseDestination, type Destination, requireCompleteSources } from './forwarding.ts';
import { type AnyOperation, actionOf, type Permission, type RequestInput } from './operation.ts';
import { copySource } from './operations/copies.ts';
import { formOperation } from './operations/form-uploads.ts';
import { hubPermissions } from './operations/permissions.ts';
import { isClosedToAnonymous, withoutPublicGrants } from './private-repositories.ts';
import { type HeaderFields, parseHead, type RequestHead, type SignedRequest, type Target } from './request.ts';
import { RouteTable } from './routes.ts';
import { contextOf, proxyAdvice, type Sender } from './sender-context.ts';
import { type Authenticated, Authenticator, type AuthenticatorOptions } from './signature/authenticate.ts';
import { isPresigned, isPresignedV2, withLiftedHeaders, withoutSignatureV2 } from './signature/presigned.ts';
import type { Client } from './trusted-proxies.ts';

export type AuthorizerOptions = AuthenticatorOptions & {
  /** Returns the account that owns all buckets. It is compared with the header `x-amz-expected-bucket-owner`. */
  readonly accountId: () => string;
  readonly services: { readonly store: ObjectStore };
  /** Reads the policy and ACL of a bucket. If this option is missing, bucket policies and ACLs have no effect. */
  readonly accessOf?: AccessOf | undefined;
  readonly issuers?: KnownIssuers | undefined;
  /** Set if this server is an edge. */
  readonly edge?: EdgeView | undefined;
};

/**
 * The restrictions on a request that an ACL allows but no policy does. `WRITE` on a bucket allows a client to create
 * objects, but not to replace existing ones. Multipart uploads need a policy, because a client that can write parts
 * could change and complete the uploads of other clients. `READ` is checked against the exact version that is read.
 */
export type AclLimits = {
  /** The object that is read must have one of these ACLs. The list is undefined if a policy allows the read. */
  readonly acls: readonly CannedAcl[] | undefined;
  /** Set together with `acls`. It tells the audit log which permission the sender lacks. */
  readonly lacking?: string;
  readonly createsOnly: boolean;
  /** The tags on which a policy's decision rests. The object that is read or changed must still have them. */
  readonly expectedTags?: Tags | undefined;
};

export const unlimited: AclLimits = { acls: undefined, createsOnly: false };

/** An authorized request with everything that is known about it. */
export type AuthorizedRequest = Authenticated & {
  readonly target: Target;
  readonly client: Client;
  readonly operation: AnyOperation;
  readonly limits: AclLimits;
  readonly bucketIds: BucketIds;
  /** The name of this site, if the bucket is replicated. */
  readonly ownSite: string | undefined;
  /** Whether another site is the bucket's home. */
  readonly isAtReplica: boolean;
  readonly may: (permission: Permission) => boolean;
  /**
   * Whether the sender may list the bucket with the requested key as the prefix. Only such a sender may learn that the
   * key does not exist.
   */
  readonly mayList: () => boolean;
};

/** An authenticated request that another site must authorize. */
export type RequestToForward = Pick<AuthorizedRequest, 'target' | 'query' | 'operation' | 'identity'> & {
  readonly destination: Destination;
};

/** Works like `authorize` for the request that an entry of a batch stands for. */
export type EntryAuthorizer = (
  entry: SignedRequest & { readonly target: Target },
) => Promise<AuthorizedRequest | RequestToForward>;

/** A verified request. `head` is what the client has sent, before a signature in the query or a form has changed it. */
type Verified = {
  readonly request: Authenticated;
  readonly head: RequestHead;
  readonly target: Target;
  readonly accessOf: AccessOf;
  readonly isEntry?: true;
};

const allRights = { limits: unlimited, may: () => true, mayList: () => true };

const ownerHeaders = ['x-amz-expected-bucket-owner', 'x-amz-source-expected-bucket-owner'];

/** With `needsHome`, a writer of a multi-primary bucket forwards the request like any other replica. */
export type AdmitOptions = CallOptions & {
  readonly client: Client;
  readonly needsHome?: boolean;
  readonly form?: Form | undefined;
  /** Is called when the sender is verified, before any policy is read. It may delay or refuse the request. */
  readonly admit?: (identity: Authenticated['identity'], isUrgent: boolean) => Promise<void> | undefined;
};

export class Authorizer {
  readonly #steps = new Steps();
  readonly #authenticator: Authenticator;
  readonly #routes: RouteTable;
  readonly #accountId: () => string;
  readonly #clock: Clock;
  readonly #domains: readonly string[];
  readonly #accessOf: AccessOf;
  readonly #accessOfStranger: AccessOf = (bucket, { signal }) =>
    this.#accessOf(bucket, { signal, isForStranger: true });
  readonly #store: ObjectStore;
  readonly #edge: EdgeView | undefined;

  constructor(options: AuthorizerOptions, operations: readonly AnyOperation[]) {
    this.#authenticator = new Authenticator(options);
    this.#routes = new RouteTable(operations);
    this.#accountId = options.accountId;
    this.#clock = options.clock;
    this.#domains = options.domains ?? [];
    this.#accessOf = options.accessOf ?? (async () => ownerOnly);
    this.#store = options.services.store;
    this.#edge = options.edge;
  }

  /** Returns the bucket if the request is a form upload. Its fields must be read before it can be authorized. */
  bucketOfForm(head: RequestHead): string | undefined {
    if (!hasFormBody(head)) return undefined;
    const { target, query } = parseHead(head, this.#domains);
    return target.level === 'bucket' && query.size === 0 ? target.bucket : undefined;
  }

  /** Rejects if the request is not allowed. */
  async authorize(head: RequestHead, options: AdmitOptions): Promise<AuthorizedRequest | RequestToForward> {
    const { form } = options;
    const { target: inUrl, query } = parseHead(head, this.#domains);
    const target = form?.target ?? inUrl;
    const request = await (form === undefined
      ? this.#authenticator.authenticate({ head, query }, options)
      : this.#authenticateForm({ head, query }, form, options));
    const { identity } = request;
    const admitting = options.admit?.(identity, this.#isUrgent(request, target));
    if (admitting !== undefined) await admitting;
    return await this.#decide({ request, head, target, accessOf: this.#accessFor(identity) }, options);
  }

  /**
   * Verifies the sender of a batch again. The result reads the rules of each bucket only once, so use it only for a
   * moment.
   */
  async forEntries(batch: AuthorizedRequest, { signal }: CallOptions): Promise<EntryAuthorizer> {
    const { client, mode, seed } = batch;
    const identity = await this.#authenticator.identifyAgain(batch, { signal });
    const rules = new Map<string, ReturnType<AccessOf>>();
    const accessOf: AccessOf = (bucket) =>
      rules.getOrInsertComputed(bucket, () => this.#accessFor(identity)(bucket, { signal }));
    const options = { client, signal };
    return ({ head, query, target }) =>
      this.#decide({ request: { head, query, identity, mode, seed }, head, target, accessOf, isEntry: true }, options);
  }

  #accessFor({ kind }: Authenticated['identity']): AccessOf {
    return kind === 'anonymous' ? this.#accessOfStranger : this.#accessOf;
  }

  async #decide(
    { request, head, target, accessOf, isEntry }: Verified,
    options: AdmitOptions,
  ): Promise<AuthorizedRequest | RequestToForward> {
    const { client, needsHome, form } = options;
    const { identity } = request;
    const { headers } = request.head;
    const isEdgesOwn = limitToEdge(head, target, identity);
    const policies = new Policies(accessOf);
    if (identity.kind === 'anonymous')
      await refuseUnlessPublic({ request, target, policies, edge: this.#edge }, options);
    const operation =
      form === undefined ? this.#routes.match(request.head, { target, query: request.query }) : formOperation(form);
    if (operation.batchOf !== undefined) requireSignedEntries(request, operation, client);
    const permissions = requiredPermissions(operation, request, target);
    const resource = resourceOf(target);
    const isRoot = identity.kind === 'root';
    // The root key must be able to replace even a policy that cannot be parsed.
    if (!(isRoot && alwaysAllowsRoot(operation.action))) {
      await policies.readIfExists(resource.bucket, options);
      for (const other of permissions) if (other.resource) await policies.readIfExists(other.resource.bucket, options);
    } else if (resource.bucket !== undefined) await policies.readSites(this.#store, resource.bucket, options);
    const closed = isRoot ? undefined : policies.rootOnlyBucket;
    if (closed !== undefined) throw s3Error('AccessDenied', `Only the root key may use bucket ${closed}`);
    const sites =
      policies.hasReplicated || head.forwarded
        ? { operation, head, query: request.query, ...bucketsOf(resource, permissions), policies, needsHome, isEntry }
        : undefined;
    const destination = sites && chooseDestination(sites);
    if (destination !== undefined && !(destination instanceof Error)) {
      if (isEdgesOwn) throw needsOwnCopy(destination.site);
      return { target, query: request.query, operation, identity, destination };
    }
    const { ownSite, replicaOf } = policies.get(resource.bucket);
    const isAtReplica = replicaOf !== undefined;
    const { bucketIds } = policies;
    // Several clients may create the same bucket at once, and all must succeed.
    if (operation.action === 's3:CreateBucket') bucketIds.clear();
    if (isEdgesOwn) requireGranted(head, bucketIds);
    if (isRoot && !policies.hasAny) {
      if (destination !== undefined) throw destination;
      if (sites !== undefined) requireCompleteSources(sites);
      this.#checkExpectedOwner(headers);
      return { ...request, target, client, operation, ownSite, isAtReplica, bucketIds, ...allRights };
    }
    const nowMs = this.#clock.wallMs();
    const input = { target, query: request.query, headers, store: this.#store, signal: options.signal, nowMs };
    const sender = { ...request, client, nowMs, accountId: this.#accountId(), steps: new StepBudget() };
    const scope = { resource, values: await conditionValuesOf(operation, input) };
    const rights = new Rights(sender, policies, scope);
    const scoped = permissions.map((permission) => ({ ...scope, ...permission }));
    for (const each of ExistingTags.neededBy(scoped, identity, policies)) await rights.existingTags.read(each, input);
    if (this.#steps.isPauseDue()) await this.#steps.pause(options);
    const limits = rights.require(permissions, operation.hasValuesInBody === true);
    // A write that may only create an object is conditional.
    const home =
      limits.createsOnly && sites !== undefined ? chooseDestination({ ...sites, needsHome: true }) : destination;
    if (home instanceof Error) throw home;
    if (home !== undefined) return { target, query: request.query, operation, identity, destination: home };
    if (operation.authorizesKeys) rights.requireForSomeKey(operation);
    if (sites !== undefined) requireCompleteSources(sites);
    this.#checkExpectedOwner(headers);
    const may = (permission: Permission) => rights.may(permission);
    const mayList = () => rights.mayList(permissions);
    return { ...request, target, client, operation, ownSite, isAtReplica, bucketIds, limits, may, mayList };
  }

  /** Says for each permission whether a request of this sender would get it. The ACLs of objects are not read. */
  async allows(sender: Sender, permissions: readonly ScopedPermission[], options: CallOptions): Promise<boolean[]> {
    const policies = new Policies(this.#accessOf);
    const rights = new Rights(sender, policies, { resource: {}, values: {} });
    const isRoot = sender.identity.kind === 'root';
    const isAllowed = async (permission: ScopedPermission) => {
      const { action, resource } = permission;
      if (isRoot && alwaysAllowsRoot(action)) return true;
      await policies.readIfExists(resource.bucket, options);
      if (!isRoot && policies.get(resource.bucket).isRootOnly === true) return false;
      for (const each of ExistingTags.neededBy([permission], sender.identity, policies))
        await rights.existingTags.read(each, { ...options, store: this.#store });
      if (this.#steps.isPauseDue()) await this.#steps.pause(options);
      return rights.may(permission);
    };
    const refuseInvalid = (error: unknown) =>
      isCopysetError(error, 'access.denied', 'request.invalid') ? false : Promise.reject(error);
    const answers: boolean[] = [];
    for (const permission of permissions) {
      answers.push(await isAllowed(permission).catch(refuseInvalid));
    }
    return answers;
  }

  /** Returns the PutObject request that the form stands for. */
  async #authenticateForm(request: SignedRequest, form: Form, options: CallOptions): Promise<Authenticated> {
    const authenticated = await this.#authenticator.authenticateForm(request, form, options);
    return { ...authenticated, head: putHead(request.head, form) };
  }

  #isUrgent({ identity, head, query }: Authenticated, target: Target): boolean {
    const isOnLock = identity.kind !== 'anonymous' && query.has('copyset-lock');
    return isOnLock && this.#routes.match(head, { target, query }).isUrgent === true;
  }

  #checkExpectedOwner(headers: HeaderFields): void {
    if (!headers.hasAny(ownerHeaders)) return;
    for (const name of ownerHeaders) {
      const expected = headers.get(name);
      if (expected === undefined || expected === this.#accountId()) continue;
      throw s3Error('AccessDenied', `${name} is ${expected}, but the bucket belongs to account ${this.#accountId()}`);
    }
  }

  /** Returns the target and action of a refused request for the audit log, as far as the request can be parsed. */
  describe(head: RequestHead): { readonly target?: Target; readonly action?: Action } {
    let found = {};
    try {
      const { target, query } = parseHead(head, this.#domains);
      found = { target };
      const request = withoutSignature({ head, query });
      const operation = this.#routes.match(request.head, { target, query: request.query });
      return { target, action: actionOf(operation, request.query) };
    } catch (error) {
      throwIfBug(error);
      return found;
    }
  }

  /** Returns the source of a copy as `/BUCKET/KEY`, for the audit log. Returns undefined for other requests. */
  describeSource(head: RequestHead): string | undefined {
    // A presigned URL may have the header in its query.
    if (head.method !== 'PUT' || !(head.headers.has('x-amz-copy-source') || head.target.includes('?')))
      return undefined;
    try {
      const { headers } = withoutSignature({ head, query: parseHead(head, this.#domains).query }).head;
      const source = headers.has('x-amz-copy-source') ? copySource(headers) : undefined;
      return source && `/${source.bucket}/${source.key}`;
    } catch (error) {
      throwIfBug(error);
      return undefined;
    }
  }
}

type AnonymousRequest = {
  readonly request: Authenticated;
  readonly target: Target;
  readonly policies: Policies;
  readonly edge: EdgeView | undefined;
};

/**
 * Refuses an anonymous request unless something in the bucket can be public. The error is always the same, so it does
 * not even reveal which operations are supported.
 */
async function refuseUnlessPublic(
  { request: { head, query }, target, policies, edge }: AnonymousRequest,
  options: CallOptions,
): Promise<void> {
  const creates = target.level === 'bucket' && head.method === 'PUT' && query.size === 0;
  if (creates) throw s3Error('AccessDenied', 'Anonymous requests cannot create buckets');
  const bucket = target.level === 'service' ? undefined : target.bucket;
  if (bucket !== undefined) {
    requireRecentView(edge, bucket);
    await policies.read(bucket, options);
  }
  const { policy, acl, hasObjectAcls } = policies.get(bucket);
  const readsObject = target.level === 'object' && ['GET', 'HEAD'].includes(head.method);
  if (policy !== undefined || isPublicAcl(acl) || (hasObjectAcls && (readsObject || isReadBatch(head)))) return;
  throw s3Error('AccessDenied', 'Anonymous requests are not allowed');
}

function bucketsOf({ bucket = '', key }: Resource, permissions: readonly Permission[]) {
  return { bucket, key, sources: permissions.flatMap(({ resource }) => resource?.bucket ?? []) };
}

function withoutSignature(request: SignedRequest): SignedRequest {
  if (isPresigned(request.query)) return withLiftedHeaders(request.head, request.query);
  return isPresignedV2(request.query) ? withoutSignatureV2(request) : request;
}

/** The permissions that can be checked before the body is read. */
function requiredPermissions(
  operation: AnyOperation,
  { head, query }: Authenticated,
  target: Target,
): readonly Permission[] {
  const more = [
    ...(operation.additionalPermissions?.(head.headers, query, resourceOf(target)) ?? []),
    ...hubPermissions(operation.action, target),
  ];
  return operation.authorizesKeys ? more : [{ action: actionOf(operation, query) }, ...more];
}

/**
 * Returns the request's values for policy conditions. The cast is safe, because the route table has already matched the
 * level of the operation (service, bucket or object) with that of the target.
 */
async function conditionValuesOf(operation: AnyOperation, input: RequestInput): Promise<ConditionValues> {
  const values = await operation.conditionValues?.(input as RequestInput<never>);
  const readsVersion = operation.query?.includes('versionId') === true;
  return { ...values, 's3:VersionId': readsVersion ? versionIdField(input.query) : undefined };
}

type Scope = { readonly resource: Resource; readonly values: ConditionValues };

/** What the policies and ACLs allow the sender of one request. */
class Rights {
  readonly existingTags = new ExistingTags();
  readonly #sender: Sender;
  readonly #policies: Policies;
  /** The resource and condition values that apply if a permission does not specify its own. */
  readonly #defaults: Scope;

  constructor(sender: Sender, policies: Policies, defaults: Scope) {
    this.#sender = sender;
    this.#policies = policies;
    this.#defaults = defaults;
  }

  /** Throws unless policies or ACLs grant all permissions. */
  require(permissions: readonly Permission[], awaitsBody: boolean): AclLimits {
    const expectedTags = this.existingTags.expected;
    let limits = expectedTags === undefined ? unlimited : { ...unlimited, expectedTags };
    for (const permission of permissions) {
      if (permission.isForAclsOnly && !this.#accessTo(permission).hasObjectAcls) continue;
      if (this.#isAllowed(permission, undefined, awaitsBody)) continue;
      if (this.may(permission)) {
        limits = { ...limits, createsOnly: limits.createsOnly || permission.action === 's3:PutObject' };
        continue;
      }
      const hasAcl = this.#accessTo(permission).hasObjectAcls && !permission.needsPolicy;
      const acls = hasAcl ? publicAcls.filter((each) => this.#isAllowed(permission, objectGrants[each])) : [];
      if (acls.length === 0) throw accessDenied(permission.action, permission.resource, proxyAdvice(this.#sender));
      limits = { ...limits, acls, lacking: lacking(permission.action, permission.resource) };
    }
    return limits;
  }

  /** Refuses a request before its body is read if no key in the body could be allowed. */
  requireForSomeKey({ action, versionAction = action }: AnyOperation): void {
    const { resource, values } = this.#defaults;
    const { policy: ofBucket, acl, hasObjectAcls } = this.#policies.get(resource.bucket);
    // Any object of the bucket may be public.
    const ofObjects = hasObjectAcls ? objectGrants['public-read'] : undefined;
    const policy = joinPolicies(joinPolicies(ofBucket, bucketGrants[acl]), ofObjects);
    const rules = { resource, policy, context: contextOf(this.#sender, values) };
    const isPossible = (each: Action) => decideForSome(this.#sender.identity, each, rules) === 'allow';
    if (![action, versionAction].some(isPossible)) throw accessDenied(action);
  }

  /** Whether a policy or the ACL of the bucket grants the permission. */
  may(permission: Permission): boolean {
    const grants = permission.needsPolicy ? undefined : bucketGrants[this.#accessTo(permission).acl];
    return this.#isAllowed(permission, grants);
  }

  /**
   * Whether the sender may list the objects that the request expects to exist. For a copy, only the source must exist.
   */
  mayList(permissions: readonly Permission[]): boolean {
    const reads = permissions.filter(({ action }) => action.startsWith('s3:Get'));
    return (reads.length > 0 ? reads : permissions).every((permission) => {
      const { bucket, key } = permission.resource ?? this.#defaults.resource;
      const lists = (prefix: string | undefined) =>
        this.may({ action: 's3:ListBucket', resource: { bucket }, values: { 's3:prefix': prefix } });
      // s3fs asks whether its folder `NAME` is a file. Listing `NAME/` must be enough for that, because the right to
      // list `NAME` would also reveal `NAME-2/`.
      return lists(key) || (lists(`${key}/`) && this.may(permission));
    });
  }

  #accessTo({ resource = this.#defaults.resource }: Permission): BucketAccess {
    return this.#policies.get(resource.bucket);
  }

  #isAllowed(permission: Permission, grants: Policy | undefined, awaitsBody = false): boolean {
    const scoped = { ...this.#defaults, ...permission };
    const { action, resource } = scoped;
    const isClosed = isClosedToAnonymous(scoped);
    if (isClosed && this.#sender.identity.kind === 'anonymous') return false;
    const creates = action === 's3:PutObject' ? { 's3:ObjectCreationOperation': 'true' } : undefined;
    const values = { ...creates, ...scoped.values, ...scoped.moreValues, existingTags: this.existingTags.of(scoped) };
    const ofBucket = this.#accessTo(permission).policy;
    const policy = isClosed ? ofBucket && withoutPublicGrants(ofBucket) : joinPolicies(ofBucket, grants);
    const context = contextOf(this.#sender, values, awaitsBody);
    return decide(this.#sender.identity, action, { resource, policy, context }) === 'allow';
  }
}

function resourceOf(target: Target): Resource {
  switch (target.level) {
    case 'service':
      return {};
    case 'bucket':
      return { bucket: target.bucket };
    case 'object':
      return { bucket: target.bucket, key: target.key };
  }
}
