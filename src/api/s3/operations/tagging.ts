/** Tags of buckets and objects (docs.aws.amazon.com/AmazonS3/latest/userguide/object-tagging.html). */

import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { percentDecode, queryPairs } from '../../../contracts/s3/sigv4/canonical.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import type { Tags } from '../../../store/object/store.ts';
import { readDocument } from '../body.ts';
import { accessDenied, s3Error } from '../errors.ts';
import { versionHeaders, versionIdField } from '../fields/values.ts';
import {
  type AnyOperation,
  actionOf,
  emptyReply,
  type Operation,
  type Permission,
  type Reply,
  xmlReply,
} from '../operation.ts';
import type { BucketTarget, HeaderFields, ObjectTarget } from '../request.ts';
import { readShortXml, readXml, type XmlElement } from '../xml.ts';

const getBucketTagging = {
  name: 'GetBucketTagging',
  level: 'bucket',
  method: 'GET',
  when: { query: { tagging: true } },
  action: 's3:GetBucketTagging',
  body: 'none',
  async handle({ target, store, signal }) {
    const { tags } = await store.headBucket(target.bucket, { signal });
    if (Object.keys(tags).length === 0) throw s3Error('NoSuchTagSet');
    return xmlReply('Tagging', tagElements(tags));
  },
} as const satisfies Operation<BucketTarget>;

const putBucketTagging = {
  name: 'PutBucketTagging',
  level: 'bucket',
  method: 'PUT',
  when: { query: { tagging: true } },
  action: 's3:PutBucketTagging',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const tags = documentTags(await readXml(await readDocument(body), 'Tagging'), maxBucketTags);
    await store.changeBucket(target.bucket, { tags }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

const deleteBucketTagging = {
  name: 'DeleteBucketTagging',
  level: 'bucket',
  method: 'DELETE',
  when: { query: { tagging: true } },
  action: 's3:PutBucketTagging',
  body: 'none',
  async handle({ target, store, signal }) {
    await store.changeBucket(target.bucket, { tags: {} }, { signal });
    return emptyReply(204);
  },
} as const satisfies Operation<BucketTarget>;

const getObjectTagging = {
  name: 'GetObjectTagging',
  level: 'object',
  method: 'GET',
  when: { query: { tagging: true } },
  query: ['versionId'],
  action: 's3:GetObjectTagging',
  versionAction: 's3:GetObjectVersionTagging',
  body: 'none',
  async handle({ target, query, store, signal }) {
    const info = await store.head(target.bucket, target.key, { signal, versionId: versionIdField(query) });
    return xmlReply('Tagging', tagElements(info.tags), versionHeaders(info));
  },
} as const satisfies Operation<ObjectTarget>;

const putObjectTagging = {
  name: 'PutObjectTagging',
  level: 'object',
  method: 'PUT',
  when: { query: { tagging: true } },
  query: ['versionId'],
  action: 's3:PutObjectTagging',
  versionAction: 's3:PutObjectVersionTagging',
  hasValuesInBody: true,
  body: 'document',
  async handle({ target, query, store, body, may, origin, signal }): Promise<Reply> {
    const tags = documentTags(await readXml(await readDocument(body), 'Tagging'), maxObjectTags);
    const action = actionOf(putObjectTagging, query);
    if (!may({ action, moreValues: { requestTags: tags } })) throw accessDenied(action);
    const options = { signal, origin, versionId: versionIdField(query) };
    return emptyReply(200, versionHeaders(await store.changeObject(target.bucket, target.key, { tags }, options)));
  },
} as const satisfies Operation<ObjectTarget>;

const deleteObjectTagging = {
  name: 'DeleteObjectTagging',
  level: 'object',
  method: 'DELETE',
  when: { query: { tagging: true } },
  query: ['versionId'],
  action: 's3:DeleteObjectTagging',
  versionAction: 's3:DeleteObjectVersionTagging',
  body: 'none',
  async handle({ target, query, store, origin, signal }) {
    const options = { signal, origin, versionId: versionIdField(query) };
    return emptyReply(204, versionHeaders(await store.changeObject(target.bucket, target.key, { tags: {} }, options)));
  },
} as const satisfies Operation<ObjectTarget>;

const maxObjectTags = 10;
export const maxBucketTags = 50;

/** The lengths of tag keys and values are counted in UTF-16 code units, as in S3. */
const maxKeyCharacters = 128;
const maxValueCharacters = 256;
const allowed = /^[\p{L}\p{Z}\p{N}_.:/=+\-@]*$/u;

type Pair = readonly [key: string, value: string];

/** Parses the header `x-amz-tagging`, which is a percent-encoded query string such as `a=1&b=2`. */
export function headerTags(headers: HeaderFields): Tags | undefined {
  const header = headers.get('x-amz-tagging');
  if (header === undefined) return undefined;
  const pairs = queryPairs(header).map(({ name, value }): Pair => [tagText(name), tagText(value)]);
  if (new Set(pairs.map(([key]) => key)).size < pairs.length) throw badHeader();
  return checkTags(pairs, maxObjectTags);
}

/** Converts the `<Tagging>` document of a form into the header `x-amz-tagging`. */
export function taggingHeader(document: string): string {
  const tags = Object.entries(documentTags(readShortXml([utf8(document)], 'Tagging'), maxObjectTags));
  return tags.map((pair) => pair.map(encodeURIComponent).join('=')).join('&');
}

function tagText(raw: string): string {
  const bytes = percentDecode(raw);
  const text = bytes === undefined ? undefined : fromUtf8(bytes);
  if (text === undefined) throw badHeader();
  return text;
}

function badHeader() {
  return s3Error(
    'InvalidArgument',
    'x-amz-tagging must be a percent-encoded UTF-8 query string without duplicate keys',
  );
}

/** The tags of a `<Tagging>` document. */
function documentTags(document: XmlElement, limit: number): Tags {
  document.expectOnly('TagSet');
  const sets = document.all('TagSet');
  const [set] = sets;
  if (set === undefined || sets.length > 1) throw s3Error('MalformedXML', '<Tagging> must contain one <TagSet>');
  return elementTags(set, limit);
}

/** The tags of an element that contains only `<Tag>` elements. */
export function elementTags(parent: XmlElement, limit: number): Tags {
  parent.expectOnly('Tag');
  return checkTags(parent.all('Tag').map(tagPair), limit);
}

function tagPair(tag: XmlElement): Pair {
  tag.expectOnly('Key', 'Value');
  const [key, value] = [tag.textOf('Key'), tag.textOf('Value')];
  if (key === undefined || value === undefined)
    throw s3Error('MalformedXML', 'A <Tag> must contain a <Key> and a <Value>');
  return [key, value];
}

function checkTags(pairs: readonly Pair[], limit: number): Tags {
  if (pairs.length > limit) throw s3Error('BadRequest', `The limit is ${limit} tags, not ${pairs.length}`);
  for (const pair of pairs) checkTag(pair);
  if (new Set(pairs.map(([key]) => key)).size < pairs.length) {
    throw s3Error('InvalidTag', 'Two tags have the same key');
  }
  return Object.fromEntries(pairs);
}

function checkTag([key, value]: Pair): void {
  if (key.length === 0 || key.length > maxKeyCharacters || !allowed.test(key)) {
    throw s3Error('InvalidTag', 'The TagKey you have provided is invalid');
  }
  if (value.length > maxValueCharacters || !allowed.test(value)) {
    throw s3Error('InvalidTag', 'The TagValue you have provided is invalid');
  }
  if (key.startsWith('aws:')) throw s3Error('InvalidTag', 'Tag keys that begin with aws: are reserved');
}

function tagElements(tags: Tags): XmlFields {
  return { TagSet: { Tag: Object.entries(tags).map(([Key, Value]) => ({ Key, Value })) } };
}

/** Returns the additional permission that a request needs if it stores an object with tags. */
export function tagPermissions(headers: HeaderFields): readonly Permission[] {
  return headers.has('x-amz-tagging') ? [{ action: 's3:PutObjectTagging' }] : [];
}

export const taggingOperations: readonly AnyOperation[] = [
  getBucketTagging,
  putBucketTagging,
  deleteBucketTagging,
  getObjectTagging,
  putObjectTagging,
  deleteObjectTagging,
];
