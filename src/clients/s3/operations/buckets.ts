/** Operations on buckets. Sources: ListBuckets, CreateBucket, DeleteBucket, HeadBucket, Amazon S3 API reference. */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { hourMs } from '../../../base/units.ts';
import { percentDecode } from '../../../contracts/s3/sigv4/canonical.ts';
import { isColdClass } from '../../../contracts/s3/storage-class.ts';
import type { S3Bucket, S3BucketSetting, S3Client, S3ListedObject, S3ListPage, S3ListQuery } from '../client.ts';
import type { RequestSender } from '../wire/request-sender.ts';
import type { S3Response } from '../wire/response.ts';
import { childrenOf, escapeXml, findText, requestDocument, textOf, type XmlNode } from '../wire/xml.ts';
import { md5Pair } from './checksums.ts';
import { unquoted } from './object-headers.ts';
import { parseListing } from './parse-listing.ts';

/** The size limit for a bucket setting. It must fit a lifecycle configuration, which can have 1,000 rules. */
const maxSettingBytes = 2 ** 20;

export function bucketOperations(sender: RequestSender) {
  return {
    listBuckets: (options) => listBuckets(sender, options),
    createBucket: (bucket, options) => {
      const body = locationDocument(sender.region);
      return sender.do({ method: 'PUT', bucket, ...(body !== undefined && { body }) }, options);
    },
    deleteBucket: (bucket, options) => sender.do({ method: 'DELETE', bucket }, options),
    headBucket: (bucket, options) => sender.do({ method: 'HEAD', bucket }, options),
    countSites: (bucket, options) => {
      const read = async (response: S3Response) => {
        await response.discard();
        return Number(response.header('x-copyset-site-count') ?? 1);
      };
      return sender.send({ method: 'HEAD', bucket }, read, options);
    },
    isMinio: (bucket, options) => sender.send({ method: 'HEAD', bucket }, isFromMinio, options),
    getBucketSetting: (bucket, name, options) => getSetting(sender, bucket, name, options),
    putBucketSetting: (bucket, name, document, options) => {
      if (document === undefined) return sender.do({ method: 'DELETE', bucket, query: { [name]: '' } }, options);
      const body = utf8(document);
      return sender.do({ method: 'PUT', bucket, query: { [name]: '' }, headers: [md5Pair(body)], body }, options);
    },
    list: (bucket, query = {}, options = {}) => list(sender, bucket, query, options),
  } satisfies Partial<S3Client>;
}

/**
 * Proxies such as nginx replace `Server`. MinIO then still shows in its header for browsers, together with a request id
 * that is the time in nanoseconds.
 */
async function isFromMinio(response: S3Response): Promise<boolean> {
  await response.discard();
  if (/^MinIO/i.test(response.header('server') ?? '')) return true;
  const idMs = Number(`0x${response.header('x-amz-request-id')}`) / 1e6;
  const isTime = Math.abs(idMs - Date.parse(response.header('date') ?? '')) < hourMs;
  return isTime && response.header('x-xss-protection') !== undefined;
}

async function getSetting(
  sender: RequestSender,
  bucket: string,
  name: S3BucketSetting,
  options: CallOptions | undefined,
): Promise<string | undefined> {
  const read = async (response: S3Response) => Buffer.from(await response.bytes(maxSettingBytes)).toString('utf8');
  try {
    return await sender.send({ method: 'GET', bucket, query: { [name]: '' } }, read, options);
  } catch (error) {
    if (isCopysetError(error, 'not_found') && error.details.what !== 'bucket') return undefined;
    throw error;
  }
}

async function listBuckets(sender: RequestSender, options: CallOptions | undefined): Promise<readonly S3Bucket[]> {
  const found: S3Bucket[] = [];
  let token: string | undefined;
  do {
    const root = await sender.document({ method: 'GET', query: { 'continuation-token': token } }, options);
    const list = root.children.find(({ name }) => name === 'Buckets');
    if (list !== undefined) found.push(...childrenOf(list, 'Bucket').map(parseBucket));
    token = findText(root, 'ContinuationToken') || undefined;
  } while (token !== undefined);
  return found;
}

function parseBucket(node: XmlNode): S3Bucket {
  return { name: textOf(node, 'Name'), createdAtMs: Date.parse(findText(node, 'CreationDate') ?? '') || 0 };
}

/** The body of a CreateBucket request. S3 expects no body for its original region, `us-east-1`. */
function locationDocument(region: string): Uint8Array | undefined {
  if (region === 'us-east-1') return undefined;
  const constraint = `<LocationConstraint>${escapeXml(region)}</LocationConstraint>`;
  return requestDocument('CreateBucketConfiguration', constraint);
}

/**
 * Lists objects. The request asks for percent-encoded keys, because XML cannot represent every character. Source:
 * ListObjectsV2, Amazon S3 API reference.
 */
async function* list(
  sender: RequestSender,
  bucket: string,
  query: S3ListQuery,
  options: CallOptions,
): AsyncGenerator<S3ListPage> {
  for (let token: string | undefined, isFirst = true; isFirst || token !== undefined; isFirst = false) {
    throwIfAborted(options.signal);
    const root = await sender.document({ method: 'GET', bucket, query: queryOf(query, token) }, options, parseListing);
    // The page of some web server must not pass for an empty bucket.
    if (root.name !== 'ListBucketResult' && findText(root, 'IsTruncated') === undefined)
      throw new CopysetError('unsupported', `the response to a listing of ${bucket} is not from an S3 endpoint`);
    const text = textReader(root);
    const decode = decoderOf(root);
    const first = root.firstObjects.map((object) => ({ ...object, key: decode(object.key, 'Key') }));
    yield {
      objects: [...first, ...childrenOf(root, 'Contents').map((node) => parseListedObject(node, text))],
      commonPrefixes: childrenOf(root, 'CommonPrefixes').map((node) => text(node, 'Prefix')),
    };
    token = nextToken(root, token);
  }
}

function queryOf({ prefix, delimiter, after, pageKeys }: S3ListQuery, token: string | undefined) {
  return {
    'list-type': '2',
    'encoding-type': 'url',
    prefix: prefix || undefined,
    delimiter: delimiter || undefined,
    'start-after': after || undefined,
    'max-keys': pageKeys === undefined ? undefined : String(pageKeys),
    'continuation-token': token,
  };
}

/** Returns the next page's token, or undefined after the last page. Throws on a repeated token, to avoid looping. */
function nextToken(root: XmlNode, token: string | undefined): string | undefined {
  if (findText(root, 'IsTruncated') !== 'true') return undefined;
  const next = textOf(root, 'NextContinuationToken');
  if (next !== '' && next !== token) return next;
  throw new CopysetError('not_serving', 'the endpoint returned the same page of a listing again');
}

export type TextReader = (node: XmlNode, name: string) => string;

/** Returns a function that reads an element's text, and percent-decodes it if the listing says that it is encoded. */
export function textReader(root: XmlNode): TextReader {
  const decode = decoderOf(root);
  return (node, name) => decode(textOf(node, name), name);
}

function decoderOf(root: XmlNode): (text: string, name: string) => string {
  const isEncoded = findText(root, 'EncodingType') === 'url';
  return (encoded, name) => {
    if (!isEncoded || /^[\w.~/-]*$/.test(encoded)) return encoded;
    const bytes = percentDecode(encoded);
    const text = bytes && fromUtf8(bytes);
    if (text !== undefined) return text;
    throw new CopysetError('not_serving', `the endpoint returned a <${name}> that is not valid UTF-8`);
  };
}

function parseListedObject(node: XmlNode, text: TextReader): S3ListedObject {
  return {
    key: text(node, 'Key'),
    bytes: Number(textOf(node, 'Size')),
    etag: unquoted(findText(node, 'ETag')),
    modifiedAtMs: Date.parse(findText(node, 'LastModified') ?? '') || 0,
    ...(isColdClass(findText(node, 'StorageClass')) && { isCold: true }),
  };
}
