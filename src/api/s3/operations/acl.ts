/**
 * Access control lists (docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html). Only canned ACLs are
 * supported for buckets and objects. Any other grant needs a bucket policy.
 */

import { totalBytes } from '../../../base/bytes.ts';
import type { Action, ConditionValues } from '../../../contracts/policy/action.ts';
import { type CannedAcl, cannedAcls, type ObjectOwnership, objectOwnerships } from '../../../contracts/s3/acl.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import { isPublicAcl } from '../../../store/access/decide.ts';
import type { BucketInfo } from '../../../store/object/store.ts';
import { readDocument } from '../body.ts';
import { parsePublicAccessBlock } from '../bucket-rules.ts';
import { accessDenied, s3Error } from '../errors.ts';
import { owner, versionHeaders, versionIdField } from '../fields/values.ts';
import {
  type AnyOperation,
  actionOf,
  type Call,
  emptyReply,
  type Operation,
  type Permission,
  type Reply,
  xmlReply,
} from '../operation.ts';
import type { BucketTarget, HeaderFields, ObjectTarget } from '../request.ts';
import { readXml, type XmlElement } from '../xml.ts';

const getBucketAcl = {
  name: 'GetBucketAcl',
  level: 'bucket',
  method: 'GET',
  when: { query: { acl: true } },
  action: 's3:GetBucketAcl',
  body: 'none',
  async handle({ target, store, signal }) {
    const { acl } = await store.headBucket(target.bucket, { signal });
    return xmlReply('AccessControlPolicy', aclDocument(acl));
  },
} as const satisfies Operation<BucketTarget>;

const putBucketAcl = {
  name: 'PutBucketAcl',
  level: 'bucket',
  method: 'PUT',
  when: { query: { acl: true } },
  headers: ['x-amz-acl'],
  action: 's3:PutBucketAcl',
  conditionValues: aclValues,
  body: 'document',
  async handle(call) {
    const { target, store, signal } = call;
    const wanted = await requestedAcl(call, 's3:PutBucketAcl');
    const acl = aclToStore(wanted, await store.headBucket(target.bucket, { signal })) ?? 'private';
    await store.changeBucket(target.bucket, { acl }, { signal });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

const getObjectAcl = {
  name: 'GetObjectAcl',
  level: 'object',
  method: 'GET',
  when: { query: { acl: true } },
  query: ['versionId'],
  action: 's3:GetObjectAcl',
  versionAction: 's3:GetObjectVersionAcl',
  body: 'none',
  async handle({ target, query, store, signal }) {
    const info = await store.head(target.bucket, target.key, { signal, versionId: versionIdField(query) });
    const { ownership } = await store.headBucket(target.bucket, { signal });
    // With BucketOwnerEnforced, the stored ACL has no effect.
    const acl = ownership === 'BucketOwnerEnforced' ? 'private' : info.acl;
    return xmlReply('AccessControlPolicy', aclDocument(acl), versionHeaders(info));
  },
} as const satisfies Operation<ObjectTarget>;

const putObjectAcl = {
  name: 'PutObjectAcl',
  level: 'object',
  method: 'PUT',
  when: { query: { acl: true } },
  query: ['versionId'],
  headers: ['x-amz-acl'],
  action: 's3:PutObjectAcl',
  versionAction: 's3:PutObjectVersionAcl',
  conditionValues: aclValues,
  body: 'document',
  async handle(call): Promise<Reply> {
    const { target, query, store, signal } = call;
    const wanted = await requestedAcl(call, actionOf(putObjectAcl, query));
    const acl = aclToStore(wanted, await store.headBucket(target.bucket, { signal })) ?? 'private';
    const options = { signal, origin: call.origin, versionId: versionIdField(query) };
    const info = await store.changeObject(target.bucket, target.key, { acl }, options);
    return emptyReply(200, versionHeaders(info));
  },
} as const satisfies Operation<ObjectTarget>;

/**
 * Reads the requested ACL, which is either a canned ACL in the header or a document with the grants of a canned ACL. A
 * document is checked against the policies as if the header had named the equivalent canned ACL.
 */
async function requestedAcl({ headers, query, body, may }: Call, action: Action): Promise<CannedAcl> {
  const document = await readDocument(body);
  const acl = headerAcl(headers);
  if (totalBytes(document) === 0) {
    if (acl !== undefined) return acl;
    throw s3Error('InvalidRequest', 'An x-amz-acl header or an <AccessControlPolicy> must be sent');
  }
  if (acl !== undefined)
    throw s3Error('InvalidRequest', 'x-amz-acl and an <AccessControlPolicy> must not be sent together');
  const granted = documentAcl(await readXml(document, 'AccessControlPolicy'));
  if (may({ action, values: { 's3:x-amz-acl': granted, 's3:VersionId': versionIdField(query) } })) return granted;
  throw accessDenied(action);
}

export function aclValues({ headers }: Pick<Call, 'headers'>): ConditionValues {
  return { 's3:x-amz-acl': headerAcl(headers) };
}

/** The canned ACLs that grant access to other AWS services, which the store does not support. */
const foreignAcls = ['aws-exec-read', 'log-delivery-write'];

export function headerAcl(headers: HeaderFields): CannedAcl | undefined {
  const header = headers.get('x-amz-acl')?.toLowerCase();
  if (header === undefined) return undefined;
  const acl = cannedAcls.find((each) => each === header);
  if (acl !== undefined) return acl;
  if (foreignAcls.includes(header)) throw s3Error('NotImplemented', `x-amz-acl ${header} is not supported`);
  throw s3Error('InvalidArgument', `x-amz-acl must be one of ${cannedAcls.join(', ')}`);
}

/** Returns the requested ACL of a new object. The bucket's settings are read only if the request includes an ACL. */
export async function newObjectAcl({ target, headers, store, may, signal }: Call): Promise<CannedAcl | undefined> {
  const acl = headerAcl(headers);
  if (acl === undefined || target.level === 'service') return undefined;
  const stored = aclToStore(acl, await store.headBucket(target.bucket, { signal }));
  // The bucket may still have ignored the ACL when the request was authorized.
  return aclPermissions(headers).every(may) ? stored : undefined;
}

/**
 * Throws if the bucket does not allow this ACL, for itself or for its objects. Returns undefined if the bucket ignores
 * it, because a later change of the public access block must not publish what has been private.
 */
function aclToStore(acl: CannedAcl, { ownership, documents }: BucketInfo): CannedAcl | undefined {
  if (ownership === 'BucketOwnerEnforced' && acl !== 'bucket-owner-full-control') {
    throw s3Error('AccessControlListNotSupported');
  }
  const { publicAccessBlock } = documents;
  if (!isPublicAcl(acl) || publicAccessBlock === undefined) return acl;
  const block = parsePublicAccessBlock(publicAccessBlock);
  if (block.BlockPublicAcls) throw s3Error('AccessDenied', 'The public access block of the bucket refuses public ACLs');
  return block.IgnorePublicAcls ? undefined : acl;
}

/** Returns the additional permission that a request needs if it gives an object a public ACL. */
export function aclPermissions(headers: HeaderFields): readonly Permission[] {
  return isPublicAcl(headerAcl(headers) ?? 'private') ? [{ action: 's3:PutObjectAcl', isForAclsOnly: true }] : [];
}

export function parseOwnership(text: string): ObjectOwnership {
  const ownership = objectOwnerships.find((each) => each === text);
  if (ownership !== undefined) return ownership;
  throw s3Error('InvalidArgument', `The object ownership must be one of ${objectOwnerships.join(', ')}`);
}

const instance = 'http://www.w3.org/2001/XMLSchema-instance';
const groups = 'http://acs.amazonaws.com/groups/global';
const everybody = `${groups}/AllUsers`;
const keys = `${groups}/AuthenticatedUsers`;

type Grant = readonly [group: string, permission: string];

/** The grants of each canned ACL, apart from the owner's full control. */
const grantsOf: Readonly<Record<CannedAcl, readonly Grant[]>> = {
  private: [],
  'public-read': [[everybody, 'READ']],
  'public-read-write': [
    [everybody, 'READ'],
    [everybody, 'WRITE'],
  ],
  'authenticated-read': [[keys, 'READ']],
  'bucket-owner-read': [],
  'bucket-owner-full-control': [],
};

function aclDocument(acl: CannedAcl): XmlFields {
  const user = { '@xmlns:xsi': instance, '@xsi:type': 'CanonicalUser', ...owner };
  const others = grantsOf[acl].map(([URI, Permission]) => ({
    Grantee: { '@xmlns:xsi': instance, '@xsi:type': 'Group', URI },
    Permission,
  }));
  return { Owner: owner, AccessControlList: { Grant: [{ Grantee: user, Permission: 'FULL_CONTROL' }, ...others] } };
}

/** The canned ACL with the same grants as the document. */
function documentAcl(policy: XmlElement): CannedAcl {
  policy.expectOnly('Owner', 'AccessControlList');
  const grants = policy.all('AccessControlList').flatMap((list) => list.all('Grant'));
  const sent = new Set(
    grants.map((grant) => {
      const [grantee] = grant.all('Grantee');
      return `${grantee?.textOf('URI') ?? grantee?.textOf('ID')} ${grant.textOf('Permission')}`;
    }),
  );
  const acl = cannedAcls.find((each) => {
    const granted = [[owner.ID, 'FULL_CONTROL'], ...grantsOf[each]].map((grant) => grant.join(' '));
    return sent.size === granted.length && granted.every((grant) => sent.has(grant));
  });
  if (acl !== undefined) return acl;
  throw s3Error(
    'NotImplemented',
    'Only the grants of canned ACLs are supported: FULL_CONTROL for the owner, and READ or READ and WRITE for ' +
      'everybody, or READ for all access keys. Use a bucket policy for other grants',
  );
}

export const aclOperations: readonly AnyOperation[] = [getBucketAcl, putBucketAcl, getObjectAcl, putObjectAcl];
