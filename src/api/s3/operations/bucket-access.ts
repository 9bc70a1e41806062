/**
 * The policy, CORS configuration, public access block and ownership controls of a bucket
 * (docs.aws.amazon.com/AmazonS3/latest/userguide/bucket-policies.html, cors.html). Policies and CORS rules are returned
 * exactly as the client sent them. A document with unknown elements is refused.
 */

import { utf8 } from '../../../base/bytes.ts';
import { checkPolicySize, parsePolicy } from '../../../contracts/policy/policy.ts';
import { isPublicAcl } from '../../../store/access/decide.ts';
import { readDocument, readText } from '../body.ts';
import { ignoresPublicAcls, isPublic, parsePublicAccessBlock } from '../bucket-rules.ts';
import { parseCors } from '../cors.ts';
import { s3Error } from '../errors.ts';
import { type AnyOperation, emptyReply, type Operation, textReply, xmlReply } from '../operation.ts';
import type { BucketTarget } from '../request.ts';
import { readXml } from '../xml.ts';
import { parseOwnership } from './acl.ts';

const getBucketPolicy = {
  name: 'GetBucketPolicy',
  level: 'bucket',
  method: 'GET',
  when: { query: { policy: true } },
  action: 's3:GetBucketPolicy',
  body: 'none',
  async handle({ target, store, signal }) {
    const { policy } = (await store.headBucket(target.bucket, { signal })).documents;
    if (policy === undefined) throw s3Error('NoSuchBucketPolicy');
    return textReply('application/json', policy);
  },
} as const satisfies Operation<BucketTarget>;

const putBucketPolicy = {
  name: 'PutBucketPolicy',
  level: 'bucket',
  method: 'PUT',
  when: { query: { policy: true } },
  action: 's3:PutBucketPolicy',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const policy = await readText(body, checkPolicySize);
    // Parsing throws if the document is invalid.
    const parsed = parsePolicy(policy, target.bucket);
    const { publicAccessBlock } = (await store.headBucket(target.bucket, { signal })).documents;
    if (
      publicAccessBlock !== undefined &&
      parsePublicAccessBlock(publicAccessBlock).BlockPublicPolicy &&
      isPublic(parsed)
    )
      throw s3Error('AccessDenied', 'The public access block of the bucket refuses public policies');
    await store.changeBucket(target.bucket, { policy }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

const deleteBucketPolicy = {
  name: 'DeleteBucketPolicy',
  level: 'bucket',
  method: 'DELETE',
  when: { query: { policy: true } },
  action: 's3:DeleteBucketPolicy',
  body: 'none',
  async handle({ target, store, signal }) {
    await store.changeBucket(target.bucket, { policy: undefined }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

const getBucketPolicyStatus = {
  name: 'GetBucketPolicyStatus',
  level: 'bucket',
  method: 'GET',
  when: { query: { policyStatus: true } },
  action: 's3:GetBucketPolicyStatus',
  body: 'none',
  async handle({ target, store, signal }) {
    const { policy } = (await store.headBucket(target.bucket, { signal })).documents;
    if (policy === undefined) throw s3Error('NoSuchBucketPolicy');
    return xmlReply('PolicyStatus', { IsPublic: isPublic(parsePolicy(policy, target.bucket, { isStored: true })) });
  },
} as const satisfies Operation<BucketTarget>;

const maxBytes = 20 * 1024;

const getBucketCors = {
  name: 'GetBucketCors',
  level: 'bucket',
  method: 'GET',
  when: { query: { cors: true } },
  action: 's3:GetBucketCORS',
  body: 'none',
  async handle({ target, store, signal }) {
    const { cors } = (await store.headBucket(target.bucket, { signal })).documents;
    if (cors === undefined) throw s3Error('NoSuchCORSConfiguration');
    return textReply('application/xml', cors);
  },
} as const satisfies Operation<BucketTarget>;

const putBucketCors = {
  name: 'PutBucketCors',
  level: 'bucket',
  method: 'PUT',
  when: { query: { cors: true } },
  action: 's3:PutBucketCORS',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const cors = await readText(body);
    const bytes = utf8(cors);
    if (bytes.byteLength > maxBytes) throw s3Error('MalformedXML', `The document is larger than ${maxBytes} bytes`);
    // Parsing throws if the document is invalid.
    parseCors([bytes]);
    await store.changeBucket(target.bucket, { cors }, { signal });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

const deleteBucketCors = {
  name: 'DeleteBucketCors',
  level: 'bucket',
  method: 'DELETE',
  when: { query: { cors: true } },
  action: 's3:PutBucketCORS',
  body: 'none',
  async handle({ target, store, signal }) {
    await store.changeBucket(target.bucket, { cors: undefined }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

const getPublicAccessBlock = {
  name: 'GetPublicAccessBlock',
  level: 'bucket',
  method: 'GET',
  when: { query: { publicAccessBlock: true } },
  action: 's3:GetBucketPublicAccessBlock',
  body: 'none',
  async handle({ target, store, signal }) {
    const { publicAccessBlock } = (await store.headBucket(target.bucket, { signal })).documents;
    if (publicAccessBlock === undefined) throw s3Error('NoSuchPublicAccessBlockConfiguration');
    return xmlReply('PublicAccessBlockConfiguration', parsePublicAccessBlock(publicAccessBlock));
  },
} as const satisfies Operation<BucketTarget>;

const putPublicAccessBlock = {
  name: 'PutPublicAccessBlock',
  level: 'bucket',
  method: 'PUT',
  when: { query: { publicAccessBlock: true } },
  action: 's3:PutBucketPublicAccessBlock',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const text = await readText(body);
    if (text.length > maxBytes) throw s3Error('MalformedXML', `The document is larger than ${maxBytes} bytes`);
    const { documents } = await store.headBucket(target.bucket, { signal });
    // The owner may never have seen this default, so adding another setting must not remove it.
    const settings = Object.entries(parsePublicAccessBlock(text, { IgnorePublicAcls: ignoresPublicAcls(documents) }));
    const elements = settings.map(([name, isSet]) => `<${name}>${isSet}</${name}>`).join('');
    const publicAccessBlock = `<PublicAccessBlockConfiguration>${elements}</PublicAccessBlockConfiguration>`;
    await store.changeBucket(target.bucket, { publicAccessBlock }, { signal });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

const deletePublicAccessBlock = {
  name: 'DeletePublicAccessBlock',
  level: 'bucket',
  method: 'DELETE',
  when: { query: { publicAccessBlock: true } },
  action: 's3:PutBucketPublicAccessBlock',
  body: 'none',
  async handle({ target, store, signal }) {
    await store.changeBucket(target.bucket, { publicAccessBlock: undefined }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

const getBucketOwnershipControls = {
  name: 'GetBucketOwnershipControls',
  level: 'bucket',
  method: 'GET',
  when: { query: { ownershipControls: true } },
  action: 's3:GetBucketOwnershipControls',
  body: 'none',
  async handle({ target, store, signal }) {
    const { ownership } = await store.headBucket(target.bucket, { signal });
    if (ownership === undefined) throw s3Error('OwnershipControlsNotFoundError');
    return xmlReply('OwnershipControls', { Rule: { ObjectOwnership: ownership } });
  },
} as const satisfies Operation<BucketTarget>;

const putBucketOwnershipControls = {
  name: 'PutBucketOwnershipControls',
  level: 'bucket',
  method: 'PUT',
  when: { query: { ownershipControls: true } },
  action: 's3:PutBucketOwnershipControls',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const rules = (await readXml(await readDocument(body), 'OwnershipControls')).all('Rule');
    const [wanted] = rules.map((rule) => rule.textOf('ObjectOwnership')?.trim());
    if (rules.length !== 1 || wanted === undefined) throw s3Error('MalformedXML', 'One ObjectOwnership must be sent');
    const ownership = parseOwnership(wanted);
    const { acl } = await store.headBucket(target.bucket, { signal });
    if (ownership === 'BucketOwnerEnforced' && isPublicAcl(acl)) throw s3Error('InvalidBucketAclWithObjectOwnership');
    await store.changeBucket(target.bucket, { ownership, isOwnershipDeleted: false }, { signal });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

/** As in S3, a bucket whose ownership controls were deleted behaves as if they were set to ObjectWriter. */
const deleteBucketOwnershipControls = {
  name: 'DeleteBucketOwnershipControls',
  level: 'bucket',
  method: 'DELETE',
  when: { query: { ownershipControls: true } },
  action: 's3:PutBucketOwnershipControls',
  body: 'none',
  async handle({ target, store, signal }) {
    await store.changeBucket(target.bucket, { ownership: 'ObjectWriter', isOwnershipDeleted: true }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

export const bucketAccessOperations: readonly AnyOperation[] = [
  getBucketPolicy,
  putBucketPolicy,
  deleteBucketPolicy,
  getBucketPolicyStatus,
  getBucketCors,
  putBucketCors,
  deleteBucketCors,
  getPublicAccessBlock,
  putPublicAccessBlock,
  deletePublicAccessBlock,
  getBucketOwnershipControls,
  putBucketOwnershipControls,
  deleteBucketOwnershipControls,
];
