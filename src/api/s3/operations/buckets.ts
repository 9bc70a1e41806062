/** Operations on buckets themselves, their versioning, and configurations that the store does not support. */

import { totalBytes } from '../../../base/bytes.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { Action } from '../../../contracts/policy/action.ts';
import { parsePolicy } from '../../../contracts/policy/policy.ts';
import type { CannedAcl } from '../../../contracts/s3/acl.ts';
import { isPublicAcl } from '../../../store/access/decide.ts';
import type { BucketInfo, NewBucket, Tags } from '../../../store/object/store.ts';
import { readDocument } from '../body.ts';
import { ignoresPublicAcls, isPublic } from '../bucket-rules.ts';
import { accessDenied, type S3Code, s3Error } from '../errors.ts';
import { countField, isoTime, owner } from '../fields/values.ts';
import {
  type AnyOperation,
  defaultRegion,
  emptyReply,
  longXmlReply,
  type Operation,
  type Reply,
  xmlReply,
} from '../operation.ts';
import type { BucketTarget, HeaderFields, ServiceTarget } from '../request.ts';
import { readXml, type XmlElement } from '../xml.ts';
import { aclValues, headerAcl, parseOwnership } from './acl.ts';
import { decodeToken, encodeToken } from './listings.ts';
import { elementTags, maxBucketTags } from './tagging.ts';

/**
 * Creating a bucket that already exists changes nothing. The request succeeds if the bucket has the requested settings.
 */
const createBucket = {
  name: 'CreateBucket',
  level: 'bucket',
  method: 'PUT',
  headers: ['x-amz-acl', 'x-amz-bucket-object-lock-enabled', 'x-amz-object-ownership'],
  action: 's3:CreateBucket',
  additionalPermissions: (headers) => [
    ...(isPublicAcl(headerAcl(headers) ?? 'private') ? [{ action: 's3:PutBucketAcl' } as const] : []),
    ...(headers.has('x-amz-object-ownership') ? [{ action: 's3:PutBucketOwnershipControls' } as const] : []),
    ...(wantsObjectLock(headers) ? objectLockPermissions : []),
  ],
  conditionValues: aclValues,
  body: 'document',
  async handle({ target, headers, store, body, may, signal }) {
    const tags = await readTags(await readDocument(body));
    const hasTags = Object.keys(tags ?? {}).length > 0;
    if (hasTags && !may({ action: 's3:TagResource' })) throw accessDenied('s3:TagResource');
    const acl = headerAcl(headers);
    const wanted = headers.get('x-amz-object-ownership');
    const ownership = wanted === undefined ? undefined : parseOwnership(wanted);
    if (ownership === 'BucketOwnerEnforced' && isPublicAcl(acl ?? 'private'))
      throw s3Error('InvalidBucketAclWithObjectOwnership');
    const settings = { tags, acl, ownership, hasObjectLock: wantsObjectLock(headers) };
    // A new bucket ignores a public ACL, and a later change of its public access block must not bring that to life.
    const storedAcl = isPublicAcl(acl ?? 'private') ? undefined : acl;
    try {
      await store.createBucket(target.bucket, { signal, ...settings, acl: storedAcl });
    } catch (error) {
      if (!isCopysetError(error, 'already_exists')) throw error;
      const existing = await store.headBucket(target.bucket, { signal }).catch((cause: unknown) => {
        // Another client has deleted the bucket since, which counts as having happened after this request.
        if (!isCopysetError(cause, 'not_found')) throw cause;
      });
      if (existing !== undefined) requireSameSettings(existing, settings);
    }
    return emptyReply(200, { location: `/${target.bucket}` });
  },
} as const satisfies Operation<BucketTarget>;

const objectLockPermissions = [
  { action: 's3:PutBucketObjectLockConfiguration' },
  { action: 's3:PutBucketVersioning' },
] as const;

function wantsObjectLock(headers: HeaderFields): boolean {
  const value = headers.get('x-amz-bucket-object-lock-enabled')?.toLowerCase() ?? 'false';
  if (value === 'true' || value === 'false') return value === 'true';
  throw s3Error('InvalidArgument', 'x-amz-bucket-object-lock-enabled must be true or false');
}

/**
 * Throws if an existing bucket differs from the settings that CreateBucket requested. In this case, Amazon S3 resets
 * the ACL in us-east-1 and refuses the request in other regions. We always refuse the request, because rclone creates
 * the bucket with the ACL `private` before it uploads, and that must not revoke public access that the owner has set
 * up.
 */
function requireSameSettings(bucket: BucketInfo, { acl, ownership, tags = {}, hasObjectLock }: NewBucket): void {
  const { policy } = bucket.documents;
  const grants = (each: CannedAcl) => (isPublicAcl(each) && !ignoresPublicAcls(bucket.documents) ? each : 'private');
  const hasPublicPolicy = () => policy !== undefined && isPublic(parsePolicy(policy, bucket.name, { isStored: true }));
  const difference =
    (grants(acl ?? 'private') !== grants(bucket.acl) && 'another ACL') ||
    (acl === 'private' && hasPublicPolicy() && 'a public policy') ||
    (ownership !== undefined && ownership !== bucket.ownership && 'other ownership controls') ||
    (hasObjectLock === true && bucket.objectLock === undefined && 'no object lock') ||
    (Object.entries(tags).some(([key, value]) => bucket.tags[key] !== value) && 'other tags');
  if (!difference) return;
  throw s3Error('BucketAlreadyOwnedByYou', `The bucket already exists with ${difference}; nothing was changed`);
}

/**
 * Reads the tags from the CreateBucket document. `LocationConstraint` is ignored, because a store has only one region.
 */
async function readTags(document: readonly Uint8Array[]): Promise<Tags | undefined> {
  if (totalBytes(document) === 0) return undefined;
  const configuration = await readXml(document, 'CreateBucketConfiguration');
  configuration.expectOnly('LocationConstraint', 'Tags');
  const [tags] = configuration.all('Tags');
  return tags && elementTags(tags, maxBucketTags);
}

const listBuckets = {
  name: 'ListBuckets',
  level: 'service',
  method: 'GET',
  query: ['bucket-region', 'continuation-token', 'max-buckets', 'prefix'],
  action: 's3:ListAllMyBuckets',
  body: 'none',
  async handle({ query, region, store, identity, requester, signal }) {
    const prefix = query.get('prefix') ?? '';
    const token = query.get('continuation-token');
    const after = token ? decodeToken(token) : '';
    const limit = countField(query, 'max-buckets', { min: 1, max: 10_000, default: Number.POSITIVE_INFINITY });
    const isThisRegion = (query.get('bucket-region') || region) === region;
    const listing = { prefix, after, limit: limit + 1, hidesRootOnly: identity.kind !== 'root' };
    const found = isThisRegion ? await store.listBuckets({ requester, signal, page: listing }) : [];
    const page = found.slice(0, limit);
    return await longXmlReply('ListAllMyBucketsResult', {
      Owner: owner,
      Buckets: {
        Bucket: page.map(({ name, createdAtMs }) => ({
          Name: name,
          CreationDate: isoTime(createdAtMs),
          BucketRegion: region,
        })),
      },
      ContinuationToken: page.length < found.length ? encodeToken(page.at(-1)?.name ?? '') : undefined,
      Prefix: prefix || undefined,
    });
  },
} as const satisfies Operation<ServiceTarget>;

const headBucket = {
  name: 'HeadBucket',
  level: 'bucket',
  method: 'HEAD',
  action: 's3:ListBucket',
  // It counts as a listing of no keys. A policy could otherwise not allow it without allowing a listing of all keys.
  conditionValues: () => ({ 's3:max-keys': '0' }),
  body: 'none',
  async handle({ target, store, region, signal }) {
    const { sites } = await store.headBucket(target.bucket, { signal });
    const count = sites === undefined ? {} : { 'x-copyset-site-count': String(sites.length) };
    return emptyReply(200, { 'x-amz-bucket-region': region, ...count });
  },
} as const satisfies Operation<BucketTarget>;

const getBucketLocation = {
  name: 'GetBucketLocation',
  level: 'bucket',
  method: 'GET',
  when: { query: { location: true } },
  action: 's3:GetBucketLocation',
  body: 'none',
  async handle({ target, store, region, signal }) {
    await store.headBucket(target.bucket, { signal });
    // Like AWS, the store reports us-east-1 as an empty location.
    return xmlReply('LocationConstraint', region === defaultRegion ? '' : region);
  },
} as const satisfies Operation<BucketTarget>;

const deleteBucket = {
  name: 'DeleteBucket',
  level: 'bucket',
  method: 'DELETE',
  action: 's3:DeleteBucket',
  body: 'none',
  async handle({ target, store, signal }) {
    await store.deleteBucket(target.bucket, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

/** Enables or suspends versioning (docs.aws.amazon.com/AmazonS3/latest/userguide/Versioning.html). */
const putBucketVersioning = {
  name: 'PutBucketVersioning',
  level: 'bucket',
  method: 'PUT',
  when: { query: { versioning: true } },
  action: 's3:PutBucketVersioning',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const document = await readXml(await readDocument(body), 'VersioningConfiguration');
    document.expectOnly('Status', 'MfaDelete');
    if ((document.textOf('MfaDelete') ?? 'Disabled') !== 'Disabled') {
      throw s3Error('NotImplemented', '<MfaDelete> is not supported');
    }
    await store.changeBucket(target.bucket, { versioning: statusOf(document) }, { signal });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

function statusOf(document: XmlElement): 'enabled' | 'suspended' {
  switch (document.textOf('Status')) {
    case 'Enabled':
      return 'enabled';
    case 'Suspended':
      return 'suspended';
    case undefined:
      throw s3Error('IllegalVersioningConfigurationException', '<Status> is required');
    default:
      throw s3Error('MalformedXML', '<Status> must be Enabled or Suspended');
  }
}

/** The `<Status>` for each versioning state. The element is omitted if the bucket has never had versioning. */
const statuses = { never: undefined, enabled: 'Enabled', suspended: 'Suspended' } as const;

const getBucketVersioning = {
  name: 'GetBucketVersioning',
  level: 'bucket',
  method: 'GET',
  when: { query: { versioning: true } },
  action: 's3:GetBucketVersioning',
  body: 'none',
  async handle({ target, store, signal }) {
    const { versioning } = await store.headBucket(target.bucket, { signal });
    return xmlReply('VersioningConfiguration', { Status: statuses[versioning] });
  },
} as const satisfies Operation<BucketTarget>;

type Request = { readonly name: string; readonly query: string; readonly action: Action };

/**
 * The operations that read a configuration that the store does not support. They respond as S3 does for a bucket
 * without that configuration, with either a specific error or an empty document. A request that sets such a
 * configuration gets status 501.
 */
const absentConfigurations: readonly Operation<BucketTarget>[] = [
  missing(
    { name: 'GetBucketReplication', query: 'replication', action: 's3:GetReplicationConfiguration' },
    'ReplicationConfigurationNotFoundError',
  ),
  missing({ name: 'GetBucketWebsite', query: 'website', action: 's3:GetBucketWebsite' }, 'NoSuchWebsiteConfiguration'),
  empty({ name: 'GetBucketLogging', query: 'logging', action: 's3:GetBucketLogging' }, 'BucketLoggingStatus'),
  empty(
    { name: 'GetBucketAccelerateConfiguration', query: 'accelerate', action: 's3:GetAccelerateConfiguration' },
    'AccelerateConfiguration',
  ),
  empty(
    { name: 'GetBucketRequestPayment', query: 'requestPayment', action: 's3:GetBucketRequestPayment' },
    'RequestPaymentConfiguration',
    { Payer: 'BucketOwner' },
  ),
];

function missing(request: Request, code: S3Code): Operation<BucketTarget> {
  return fixed(request, `error \`${code}\``, () => {
    throw s3Error(code);
  });
}

function empty(request: Request, root: string, fields: Readonly<Record<string, string>> = {}): Operation<BucketTarget> {
  const content = Object.entries(fields).map(([name, value]) => `<${name}>${value}`);
  return fixed(request, `\`<${root}>${content.join('')}\``, () => xmlReply(root, fields));
}

function fixed({ name, query, action }: Request, fixedReply: string, reply: () => Reply): Operation<BucketTarget> {
  return {
    name,
    level: 'bucket',
    method: 'GET',
    when: { query: { [query]: true } },
    action,
    body: 'none',
    fixedReply,
    async handle({ target, store, signal }) {
      await store.headBucket(target.bucket, { signal });
      return reply();
    },
  };
}

export const bucketOperations: readonly AnyOperation[] = [
  createBucket,
  listBuckets,
  headBucket,
  getBucketLocation,
  deleteBucket,
  putBucketVersioning,
  getBucketVersioning,
  ...absentConfigurations,
];
