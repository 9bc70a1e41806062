/** The S3 operations on objects. */

import { isLastFile, lastFilesAround } from '../../src/contracts/checkpoints/last-files/names.ts';
import { errorIn, pathOf, s3, s3Xml } from './s3.ts';
import { childrenOf, textOf, toXml } from './xml.ts';

/** Without `versionId`, the current version is meant. */
export type ObjectRef = { readonly bucket: string; readonly key: string; readonly versionId?: string | undefined };

export type ListedObject = {
  readonly key: string;
  readonly bytes: number;
  readonly modifiedAtMs: number;
  /** Only a listing of versions has ids, and entries that are not the latest or are delete markers. */
  readonly versionId: string;
  readonly isLatest: boolean;
  readonly isDeleteMarker: boolean;
};

/** The parameters that continue a listing. */
export type Cursor = Readonly<Record<string, string | undefined>>;

export type Listing = {
  readonly folders: readonly string[];
  readonly objects: readonly ListedObject[];
  readonly next: Cursor | undefined;
};

type ListQuery = {
  readonly bucket: string;
  readonly prefix: string;
  readonly delimiter?: '/';
  readonly withVersions?: boolean;
  readonly limit?: number;
  readonly after?: Cursor | undefined;
};

/** Returns one page, with one request. */
export async function listObjects(
  { bucket, prefix, delimiter, withVersions, limit, after }: ListQuery,
  signal?: AbortSignal,
): Promise<Listing> {
  const kind = withVersions ? { versions: '' } : { 'list-type': 2 };
  const query = { ...kind, prefix, delimiter, 'max-keys': limit, 'encoding-type': 'url', ...after };
  const root = await s3Xml('GET', { bucket, query, signal });
  const nameIn = (parent: Element, name: string) => decodeURIComponent(textOf(parent, name));
  const next = withVersions
    ? { 'key-marker': nameIn(root, 'NextKeyMarker'), 'version-id-marker': textOf(root, 'NextVersionIdMarker') }
    : { 'continuation-token': textOf(root, 'NextContinuationToken') };
  return {
    folders: childrenOf(root, 'CommonPrefixes').map((folder) => nameIn(folder, 'Prefix')),
    objects: childrenOf(root, 'Contents', 'Version', 'DeleteMarker').map((object) => ({
      key: nameIn(object, 'Key'),
      bytes: Number(textOf(object, 'Size')),
      modifiedAtMs: Date.parse(textOf(object, 'LastModified')),
      versionId: textOf(object, 'VersionId'),
      isLatest: textOf(object, 'IsLatest') !== 'false',
      isDeleteMarker: object.localName === 'DeleteMarker',
    })),
    next: textOf(root, 'IsTruncated') === 'true' ? next : undefined,
  };
}

export type ObjectHead = {
  readonly bytes: number;
  readonly etag: string;
  /** All headers of the response, with names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly metadata: Readonly<Record<string, string>>;
};

export async function headObject(object: ObjectRef, signal?: AbortSignal): Promise<ObjectHead> {
  const { headers } = await s3('HEAD', { ...object, signal });
  const metadata = [...headers].flatMap(([name, value]) =>
    name.startsWith('x-amz-meta-') ? [[name.slice('x-amz-meta-'.length), decodeWord(value)]] : [],
  );
  return {
    bytes: Number(headers.get('content-length')),
    etag: headers.get('etag') ?? '',
    headers: Object.fromEntries(headers),
    metadata: Object.fromEntries(metadata),
  };
}

/** The store sends metadata that is not ASCII as one encoded word of RFC 2047. */
function decodeWord(value: string): string {
  const encoded = /^=\?UTF-8\?B\?((?:[A-Za-z\d+/]{4})*(?:[A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=)?)\?=$/.exec(value)?.[1];
  if (encoded === undefined) return value;
  return new TextDecoder().decode(Uint8Array.from(atob(encoded), (byte) => byte.charCodeAt(0)));
}

/** Reads the bytes [from, to). Rejects if the object no longer has this ETag. */
export async function readRange(
  object: ObjectRef,
  { from, to, etag }: { readonly from: number; readonly to: number; readonly etag: string },
  signal?: AbortSignal,
): Promise<ArrayBuffer> {
  if (to <= from) return new ArrayBuffer(0);
  const headers = { range: `bytes=${from}-${to - 1}`, 'if-match': etag };
  return (await s3('GET', { ...object, headers, signal })).arrayBuffer();
}

/** Copies a version to become the current one. A copy does not inherit the encryption, so it is requested again. */
export async function restoreVersion(version: ObjectRef, conditions: Record<string, string> = {}): Promise<void> {
  const { headers } = await headObject(version);
  const encryption = Object.entries(headers).filter(([name]) =>
    /^x-amz-server-side-encryption(-aws-kms-key-id)?$/.test(name),
  );
  const copy = { ...Object.fromEntries(encryption), ...conditions, 'x-amz-copy-source': pathOf(version) };
  await s3Xml('PUT', { bucket: version.bucket, key: version.key, headers: copy });
}

type Prefix = { readonly bucket: string; readonly prefix: string };

/** Returns the end of the current second by the server's clock, which dates the objects. */
export async function readServerTime({ bucket, prefix }: Prefix): Promise<number> {
  const { headers } = await s3('GET', { bucket, query: { 'list-type': 2, prefix, 'max-keys': 1 } });
  return Date.parse(headers.get('date') ?? '') + 1000;
}

/**
 * Deletes the current objects under a prefix that were written before a time, and stops at the first one that is
 * refused. Resolves with the number of later objects. Last files go first, and a folder that was finished later
 * stays whole, so that none looks complete without its files.
 */
export async function deletePrefix(
  { bucket, prefix, beforeMs }: Prefix & { readonly beforeMs: number },
  { signal, onDeleted }: { readonly signal: AbortSignal; readonly onDeleted: (count: number) => void },
): Promise<number> {
  const deleteWhere = async (isDue: (object: ListedObject) => boolean) => {
    for (let after: Cursor | undefined = {}; after !== undefined;) {
      const page: Listing = await listObjects({ bucket, prefix, after }, signal);
      const objects = page.objects.filter(isDue);
      await deleteObjects(bucket, objects, signal);
      onDeleted(objects.length);
      after = page.next;
    }
  };
  const finishedLater = new Set<string>();
  await deleteWhere(({ key, modifiedAtMs }) => {
    if (isLastFile(key) && modifiedAtMs >= beforeMs) finishedLater.add(key);
    return isLastFile(key) && modifiedAtMs < beforeMs;
  });
  let kept = 0;
  await deleteWhere(({ key, modifiedAtMs }) => {
    kept += Number(modifiedAtMs >= beforeMs);
    return modifiedAtMs < beforeMs && !lastFilesAround(key).some((last) => finishedLater.has(last));
  });
  return kept;
}

async function deleteObjects(bucket: string, objects: readonly ListedObject[], signal: AbortSignal): Promise<void> {
  // XML cannot name a key with control characters, so such a key needs a request of its own.
  const { plain = [], odd = [] } = Object.groupBy(objects, ({ key }) =>
    /[\p{Cc}\ufffe\uffff]/u.test(key) ? 'odd' : 'plain',
  );
  for (const { key } of odd) await s3('DELETE', { bucket, key, signal });
  if (plain.length === 0) return;
  const body = toXml('Delete', { Quiet: true, Object: plain.map(({ key }) => ({ Key: key })) });
  const [failure] = childrenOf(await s3Xml('POST', { bucket, query: { delete: '' }, body, signal }), 'Error');
  if (failure !== undefined) throw errorIn(failure, 400);
}

export type Tag = { readonly Key: string; readonly Value: string };

export async function getTags(object: ObjectRef, signal?: AbortSignal): Promise<Tag[]> {
  const root = await s3Xml('GET', { ...object, query: { tagging: '' }, signal });
  return [...root.getElementsByTagName('Tag')].map((tag) => ({ Key: textOf(tag, 'Key'), Value: textOf(tag, 'Value') }));
}

export async function putTags(object: ObjectRef, tags: readonly Tag[]): Promise<void> {
  await s3('PUT', { ...object, query: { tagging: '' }, body: toXml('Tagging', { TagSet: { Tag: tags } }) });
}
