/**
 * Operations on objects and their versions. Sources: PutObject, GetObject, HeadObject, DeleteObject, DeleteObjects,
 * CopyObject, ListObjectVersions, GetObjectTagging, PutObjectTagging, Amazon S3 API reference.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import { uriEncode } from '../../../contracts/s3/sigv4/canonical.ts';
import type { HeaderPair } from '../../../contracts/s3/sigv4/sign.ts';
import type {
  S3Body,
  S3Client,
  S3CopyOptions,
  S3CopySource,
  S3DeleteFailure,
  S3GetBytesOptions,
  S3GetResult,
  S3HeadOptions,
  S3ListedVersion,
  S3ListPage,
  S3ListQuery,
  S3ObjectInfo,
  S3ObjectVersion,
  S3Path,
  S3PutOptions,
  S3Range,
  S3Tags,
  S3VersionOptions,
  S3WriteOptions,
} from '../client.ts';
import { maxSmallBytes } from '../client.ts';
import type { RequestSender, S3Request } from '../wire/request-sender.ts';
import { type ResponseHeaders, responseError, type S3Response } from '../wire/response.ts';
import { childrenOf, escapeXml, findText, fitsXml, requestDocument, textOf, type XmlNode } from '../wire/xml.ts';
import { type TextReader, textReader } from './buckets.ts';
import { checksumInHeaders, md5Pair } from './checksums.ts';
import { sendContent } from './content.ts';
import { conditionPairs, encryptionHeader, newObjectPairs, objectInfo, unquoted } from './object-headers.ts';

export function objectOperations(sender: RequestSender) {
  return {
    put: (path, body, options = {}) => put(sender, path, body, options),
    get: async (path, options = {}) => toGetResult(await sender.open(getCall(path, options), options), options.range),
    getBytes: (path, options) => getBytes(sender, path, options),
    getSmall: (path, options) => getSmall(sender, path, options),
    head: (path, options = {}) => head(sender, path, options),
    delete: (path, options = {}) => {
      const request = { ...pathOf(path), query: versionQuery(options), headers: conditionPairs(options) };
      return sender.do({ method: 'DELETE', ...request, beforeSend: options.beforeSend }, options);
    },
    copy: (from, to, options = {}) => copy(sender, from, to, options),
    deleteObjects: (bucket, objects, options = {}) => deleteObjects(sender, bucket, objects, options),
    listVersions: (bucket, query = {}, options = {}) => listVersions(sender, bucket, query, options),
    getTags: (path, options = {}) => getTags(sender, path, options),
    putTags: (path, tags, options = {}) => {
      const query = { tagging: '', versionId: options.versionId };
      const body = tagDocument(tags);
      return sender.do({ method: 'PUT', ...pathOf(path), query, headers: [md5Pair(body)], body }, options);
    },
  } satisfies Partial<S3Client>;
}

/** Copies only `bucket` and `key`, so that other properties of the caller's object do not end up in the request. */
function pathOf({ bucket, key }: S3Path): S3Path {
  return { bucket, key };
}

async function put(sender: RequestSender, path: S3Path, body: S3Body, options: S3PutOptions): Promise<string> {
  const headers = [...newObjectPairs(options), ...conditionPairs(options)];
  return sendContent(sender, { method: 'PUT', ...pathOf(path), headers, body }, etagReader(options), options);
}

export function etagReader(options: S3WriteOptions = {}) {
  return (response: S3Response): Promise<string> => response.discard().then(() => writtenEtag(response, options));
}

export function writtenEtag(response: ResponseHeaders, { onEncryption }: S3WriteOptions): string {
  const encryption = response.header(encryptionHeader);
  if (encryption !== undefined) onEncryption?.(encryption);
  return unquoted(response.header('etag'));
}

export const checksumMode: HeaderPair = ['x-amz-checksum-mode', 'ENABLED'];

export function describedObject(response: ResponseHeaders, { withChecksum }: S3HeadOptions): S3ObjectInfo {
  return { ...objectInfo(response), ...(withChecksum && checksumInHeaders(response)) };
}

function getSmall(sender: RequestSender, path: S3Path, options: GetOptions) {
  const { headers = [], ...request } = getCall(path, options);
  const read = async (response: S3Response) => ({
    info: describedObject(response, { withChecksum: true }),
    content: await response.bytes(maxSmallBytes),
  });
  return sender.send({ ...request, headers: [...headers, checksumMode] }, read, options);
}

function head(sender: RequestSender, path: S3Path, options: S3HeadOptions): Promise<S3ObjectInfo> {
  const read = async (response: S3Response) => {
    const info = describedObject(response, options);
    await response.discard();
    if (options.part === undefined) return info;
    return { ...info, bytes: Number(response.header('content-length')) };
  };
  const headers: HeaderPair[] = options.withChecksum ? [checksumMode] : [];
  if (options.atHome) headers.push(['x-copyset-read', 'home']);
  return sender.send({ method: 'HEAD', ...pathOf(path), query: versionQuery(options), headers }, read, options);
}

function versionQuery({ versionId, part }: S3HeadOptions): NonNullable<S3Request['query']> {
  return { versionId, partNumber: part === undefined ? undefined : String(part) };
}

type GetOptions = S3HeadOptions & { readonly range?: S3Range; readonly ifMatch?: string };

function getCall(path: S3Path, options: GetOptions): S3Request {
  const headers = conditionPairs(options);
  if (options.range !== undefined) headers.push(['range', rangeText(options.range)]);
  return { method: 'GET', ...pathOf(path), query: versionQuery(options), headers };
}

function rangeText(range: S3Range): string {
  if ('lastBytes' in range) return `bytes=-${checkedPosition(range.lastBytes, 1)}`;
  const { from, to } = range;
  return `bytes=${checkedPosition(from, 0)}-${to === undefined ? '' : checkedPosition(to, from + 1) - 1}`;
}

function checkedPosition(value: number, min: number): number {
  if (Number.isSafeInteger(value) && value >= min) return value;
  throw new CopysetError('request.invalid', `the range is empty or invalid: ${value} is less than ${min}`);
}

async function toGetResult(response: S3Response, range: S3Range | undefined): Promise<S3GetResult> {
  const bytes = Number(response.header('content-length') ?? Number.NaN);
  const from = firstByte(response, range);
  if (from === undefined || !Number.isSafeInteger(bytes)) {
    response.release();
    throw new CopysetError('unsupported', 'the endpoint did not say which bytes it returned');
  }
  const answeredAtMs = Date.parse(response.header('date') ?? '') || undefined;
  return { info: objectInfo(response), from, bytes, chunks: response.chunks(), answeredAtMs };
}

/** Returns the offset of the response body in the object, or undefined if the response does not state its range. */
function firstByte(response: S3Response, range: S3Range | undefined): number | undefined {
  if (range === undefined && response.status === 200) return 0;
  const first = /^bytes (\d+)-/.exec(response.header('content-range') ?? '')?.[1];
  return response.status === 206 && first !== undefined ? Number(first) : undefined;
}

async function getBytes(sender: RequestSender, path: S3Path, options: S3GetBytesOptions): Promise<Uint8Array> {
  const { range, maxBytes, memory, signal } = options;
  const request = getCall(path, options);
  const take = (bytes: number) => memory?.take(bytes) ?? new Uint8Array(bytes);
  if (range === undefined || 'from' in range) {
    const takeAtMost = (bytes: number) => (bytes > maxBytes ? undefined : take(bytes));
    const body = await sender.readBody(request, { signal, from: range?.from, take: takeAtMost });
    if (body !== undefined) return body;
  }
  const read = async (response: S3Response) => {
    const { bytes } = await toGetResult(response, range);
    if (bytes <= maxBytes) return response.fill(take(bytes));
    const name = `${path.bucket}/${path.key}`;
    throw new CopysetError('request.too_large', `${name}: the object has ${bytes} bytes, the limit is ${maxBytes}`);
  };
  return sender.send(request, read, options);
}

export function copySourcePairs({ bucket, key, etag, versionId }: S3CopySource): HeaderPair[] {
  const version = versionId === undefined ? '' : `?versionId=${uriEncode(versionId, { keepSlash: false })}`;
  const source: HeaderPair = ['x-amz-copy-source', `/${bucket}/${uriEncode(key, { keepSlash: true })}${version}`];
  return etag === undefined ? [source] : [source, ['x-amz-copy-source-if-match', `"${etag}"`]];
}

export function copyPairs(from: S3CopySource, options: S3CopyOptions): HeaderPair[] {
  const headers = [...copySourcePairs(from), ...newObjectPairs(options)];
  return options.headers === undefined ? headers : [...headers, ['x-amz-metadata-directive', 'REPLACE']];
}

async function copy(sender: RequestSender, from: S3CopySource, to: S3Path, options: S3CopyOptions): Promise<string> {
  const request: S3Request = { method: 'PUT', ...pathOf(to), headers: copyPairs(from, options) };
  return unquoted(textOf(await sender.document(request, options), 'ETag'));
}

const maxKeys = 1000;
const maxParallelDeletes = 8;

/**
 * Deletes up to 1,000 objects with one request. Keys that cannot be represented in XML are deleted one by one. Source:
 * DeleteObjects, Amazon S3 API reference, which requires the MD5 digest of the request body.
 */
async function deleteObjects(
  sender: RequestSender,
  bucket: string,
  objects: readonly S3ObjectVersion[],
  options: CallOptions,
): Promise<readonly S3DeleteFailure[]> {
  if (objects.length > maxKeys)
    throw new CopysetError(
      'request.invalid',
      `cannot delete ${objects.length} objects at once; the limit is ${maxKeys}`,
    );
  const { writable = [], others = [] } = Object.groupBy(objects, ({ key }) => (fitsXml(key) ? 'writable' : 'others'));
  const together = writable.length === 0 ? [] : await deleteTogether(sender, bucket, writable, options);
  const single = await mapBounded(others, maxParallelDeletes, (each) => deleteOne(sender, bucket, each, options));
  return [...together, ...single.filter((failure) => failure !== undefined)];
}

async function deleteTogether(
  sender: RequestSender,
  bucket: string,
  objects: readonly S3ObjectVersion[],
  options: CallOptions,
): Promise<S3DeleteFailure[]> {
  const elements = objects.map(({ key, versionId, ifMatch }) => {
    const etag = ifMatch === undefined ? '' : `<ETag>${escapeXml(`"${ifMatch}"`)}</ETag>`;
    const version = versionId === undefined ? '' : `<VersionId>${escapeXml(versionId)}</VersionId>`;
    return `<Object><Key>${escapeXml(key)}</Key>${version}${etag}</Object>`;
  });
  const body = requestDocument('Delete', `<Quiet>true</Quiet>${elements.join('')}`);
  const headers = [md5Pair(body)];
  const root = await sender.document({ method: 'POST', bucket, query: { delete: '' }, headers, body }, options);
  return childrenOf(root, 'Error').map((node) => parseDeleteFailure(bucket, node));
}

function parseDeleteFailure(bucket: string, node: XmlNode): S3DeleteFailure {
  const key = textOf(node, 'Key');
  const s3Code = findText(node, 'Code') ?? '';
  const message = findText(node, 'Message') ?? '';
  const status = s3Code === 'AccessDenied' ? 403 : 500;
  const requestName = `DELETE /${bucket}/${key}`;
  return {
    key,
    error: responseError({ requestName, status, s3Code, message, retryAfterMs: undefined, region: undefined }),
  };
}

async function deleteOne(
  sender: RequestSender,
  bucket: string,
  { key, versionId, ifMatch }: S3ObjectVersion,
  options: CallOptions,
): Promise<S3DeleteFailure | undefined> {
  try {
    const headers = ifMatch === undefined ? [] : [['if-match', `"${ifMatch}"`] as const];
    await sender.do({ method: 'DELETE', bucket, key, query: { versionId }, headers }, options);
    return undefined;
  } catch (thrown) {
    const error = toCopysetError(thrown);
    if (error.kind === 'bug' || options.signal?.aborted) throw error;
    return { key, error };
  }
}

type Marker = { readonly key: string; readonly versionId: string | undefined };

async function* listVersions(
  sender: RequestSender,
  bucket: string,
  { prefix, delimiter }: Pick<S3ListQuery, 'prefix' | 'delimiter'>,
  options: CallOptions,
): AsyncGenerator<S3ListPage<S3ListedVersion>> {
  for (let after: Marker | undefined, isFirst = true; isFirst || after !== undefined; isFirst = false) {
    throwIfAborted(options.signal);
    const query = {
      versions: '',
      'encoding-type': 'url',
      prefix: prefix || undefined,
      delimiter: delimiter || undefined,
      'key-marker': after?.key,
      'version-id-marker': after?.versionId,
    };
    const root = await sender.document({ method: 'GET', bucket, query }, options);
    const text = textReader(root);
    yield {
      objects: root.children
        .filter(({ name }) => name === 'Version' || name === 'DeleteMarker')
        .map((node) => listedVersion(node, text)),
      commonPrefixes: childrenOf(root, 'CommonPrefixes').map((node) => text(node, 'Prefix')),
    };
    after = nextMarker(root, text, after);
  }
}

function listedVersion(node: XmlNode, text: TextReader): S3ListedVersion {
  return {
    key: text(node, 'Key'),
    versionId: findText(node, 'VersionId') || 'null',
    isDeleteMarker: node.name === 'DeleteMarker',
    bytes: Number(findText(node, 'Size') ?? 0),
    etag: unquoted(findText(node, 'ETag')),
    modifiedAtMs: Date.parse(findText(node, 'LastModified') ?? '') || 0,
  };
}

/** Returns the next page's marker, or undefined after the last page. Throws on a repeated marker, to avoid looping. */
function nextMarker(root: XmlNode, text: TextReader, marker: Marker | undefined): Marker | undefined {
  if (findText(root, 'IsTruncated') !== 'true') return undefined;
  const next = { key: text(root, 'NextKeyMarker'), versionId: findText(root, 'NextVersionIdMarker') || undefined };
  if (next.key !== '' && (next.key !== marker?.key || next.versionId !== marker.versionId)) return next;
  throw new CopysetError('not_serving', 'the endpoint returned the same page of a listing again');
}

async function getTags(sender: RequestSender, path: S3Path, options: S3VersionOptions): Promise<S3Tags> {
  const query = { tagging: '', versionId: options.versionId };
  const root = await sender.document({ method: 'GET', ...pathOf(path), query }, options);
  const tags = childrenOf(root, 'TagSet').flatMap((set) => childrenOf(set, 'Tag'));
  return Object.fromEntries(tags.map((tag) => [textOf(tag, 'Key'), textOf(tag, 'Value')]));
}

function tagDocument(tags: S3Tags): Uint8Array {
  const elements = Object.entries(tags).map(
    ([key, value]) => `<Tag><Key>${escapeXml(key)}</Key><Value>${escapeXml(value)}</Value></Tag>`,
  );
  return requestDocument('Tagging', `<TagSet>${elements.join('')}</TagSet>`);
}
