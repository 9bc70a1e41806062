/**
 * Objects and versions, according to userguide/Versioning.html, conditional-writes.html and the API pages of PutObject,
 * GetObject, DeleteObject, DeleteObjects and the tagging operations.
 */
import { type Answer, ServerValue, type Tree } from '../answer.ts';
import { contents } from '../names.ts';
import {
  type Condition,
  type Dress,
  type Op,
  type Place,
  type RangePick,
  tagSets,
  type VersionPlace,
} from '../operations.ts';
import { contentIn, digestOf, storedIn, withDefaultChecksum } from './content.ts';
import { Refusal } from './refusal.ts';
import {
  type Bucket,
  type Checksum,
  type Etag,
  isRetained,
  isStored,
  type State,
  type Stored,
  type Version,
  type VersionId,
} from './state.ts';

type HeaderTree = Readonly<Record<string, Tree>>;

export function needBucket(state: State, name: string): Bucket {
  const bucket = state.bucket(name);
  if (bucket === undefined) throw new Refusal('NoSuchBucket');
  return bucket;
}

/** Returned if versioning was ever enabled for the bucket. */
export function versionHeader(bucket: Bucket, id: ServerValue | string | undefined): HeaderTree {
  return bucket.status === undefined || id === undefined ? {} : { 'x-amz-version-id': id };
}

/** For the reply to a write: a new version is named only where versioning is enabled (API_PutObject.html). */
export function newVersionHeader(bucket: Bucket, id: ServerValue | string): HeaderTree {
  return id === 'null' ? {} : versionHeader(bucket, id);
}

function checksumHeaders(checksum: Checksum | undefined): HeaderTree {
  if (checksum === undefined) return {};
  return { [`x-amz-checksum-${checksum.kind.toLowerCase()}`]: checksum.text, 'x-amz-checksum-type': checksum.type };
}

/** Checksums as elements of XML responses. */
export function checksumElements(checksum: Checksum | undefined): HeaderTree {
  return checksum === undefined ? {} : { checksum: `${checksum.text} ${checksum.type}` };
}

export function addVersion(state: State, place: Place, version: Omit<Version, 'id' | 'marker' | 'key'>): Version {
  const bucket = needBucket(state, place.bucket);
  const keeps = bucket.status === 'Enabled';
  const marker = new ServerValue(`version ${state.nextNumber()}`, /^[0-9a-f]{20}$/);
  const id: VersionId = keeps ? marker : 'null';
  const mode = version.content && bucket.objectLock?.defaultMode;
  const added = {
    ...version,
    id,
    marker,
    key: place.key,
    retention: mode === undefined ? undefined : { mode, year: 0 },
  };
  const kept = state.versionsOf(place).filter((each) => keeps || each.id !== 'null');
  bucket.versions.set(place.key, [added, ...kept]);
  state.remember(place, id);
  return added;
}

/** If-Match returns 404 if there is no object or only a delete marker. */
export function checkConditions(state: State, place: Place, { match, noneMatch }: Condition): void {
  const current = state.current(place);
  if (match !== undefined && current === undefined) throw new Refusal('NoSuchKey');
  if (match !== undefined && !matches(state.pickEtag(place, match), current)) throw new Refusal('PreconditionFailed');
  if (noneMatch !== undefined && matches(state.pickEtag(place, noneMatch), current))
    throw new Refusal('PreconditionFailed');
}

/** Whether the ETag, in the form of the request, belongs to this version. */
export function matches(etag: Etag, version: Stored | undefined): boolean {
  if (version === undefined) return false;
  return etag === '*' || nameOf(etag) === nameOf(version.content.etag);
}

export function nameOf(value: ServerValue | string): string {
  return typeof value === 'string' ? value : value.name;
}

export function dressOf({ colour, type, tags }: Dress) {
  return { headers: { colour, type }, tags: tagSets[tags ?? 'none'] };
}

export function put(state: State, op: Op<'put'>): Answer {
  const bucket = needBucket(state, op.bucket);
  checkConditions(state, op, op.condition);
  if (op.checksum === 'wrong') throw new Refusal('BadDigest');
  const [bytes, hasChecksum] = [contents[op.content], op.checksum === 'right'];
  const sent = contentIn(bucket, bytes, hasChecksum);
  const content = storedIn(bucket, bucket.md5Etags ? withDefaultChecksum(sent) : sent);
  const { id } = addVersion(state, op, { content, ...dressOf(op.dress) });
  return {
    status: 200,
    headers: { etag: content.etag, ...checksumHeaders(content.checksum), ...newVersionHeader(bucket, id) },
  };
}

/** The requested version. Headers report a delete marker. */
export function find(state: State, place: VersionPlace): Stored {
  const bucket = needBucket(state, place.bucket);
  const found = findVersion(state, place);
  const isNamed = place.version !== undefined;
  if (found === undefined) throw new Refusal(isNamed ? 'NoSuchVersion' : 'NoSuchKey');
  if (isStored(found)) return found;
  const marker = { 'x-amz-delete-marker': 'true', ...versionHeader(bucket, found.id) };
  throw isNamed ? new Refusal('MethodNotAllowed', { ...marker, allow: 'DELETE' }) : new Refusal('NoSuchKey', marker);
}

function findVersion(state: State, place: VersionPlace): Version | undefined {
  const versions = state.versionsOf(place);
  const id = state.pickVersion(place, place.version);
  if (id === undefined) return versions[0];
  if (id === 'x') throw new Refusal('InvalidArgument');
  return versions.find((version) => nameOf(version.id) === nameOf(id));
}

export function get(state: State, op: Op<'get'>): Answer {
  if (op.range !== undefined && op.part !== undefined) throw new Refusal('InvalidRequest');
  const version = find(state, op);
  const bucket = needBucket(state, op.bucket);
  const { etag, bytes, checksum, partBytes, partChecksums } = version.content;
  const identity = { etag, ...versionHeader(bucket, version.id) };
  const { match, noneMatch } = op.condition;
  if (match !== undefined && !matches(state.pickEtag(op, match), version)) throw new Refusal('PreconditionFailed');
  if (noneMatch !== undefined && matches(state.pickEtag(op, noneMatch), version))
    return { status: 304, headers: identity };
  const { from, to } = op.part === undefined ? rangeOf(op.range, bytes.byteLength) : partOf(op.part, version);
  const isPartial = (op.range !== undefined || op.part !== undefined) && from < to;
  const isWhole = from === 0 && to === bytes.byteLength;
  const partChecksum = op.part === undefined ? undefined : partChecksums[op.part - 1];
  const told =
    partChecksum === undefined ? checksum : ({ kind: 'CRC32', text: partChecksum, type: 'COMPOSITE' } as const);
  const isTold = op.showsChecksum && (isWhole || partChecksum !== undefined);
  const tags = Object.keys(version.tags).length;
  const headers: HeaderTree = {
    ...identity,
    'content-length': String(to - from),
    'content-type': version.headers.type ?? 'binary/octet-stream',
    ...(version.headers.colour === undefined ? {} : { 'x-amz-meta-colour': version.headers.colour }),
    ...(tags === 0 ? {} : { 'x-amz-tagging-count': String(tags) }),
    ...(version.retention === undefined ? {} : { 'x-amz-object-lock-mode': version.retention.mode }),
    ...(version.legalHold === undefined ? {} : { 'x-amz-object-lock-legal-hold': version.legalHold }),
    ...(isPartial ? { 'content-range': `bytes ${from}-${to - 1}/${bytes.byteLength}` } : {}),
    ...(op.part !== undefined && partBytes.length > 0 ? { 'x-amz-mp-parts-count': String(partBytes.length) } : {}),
    ...(isTold ? checksumHeaders(told) : {}),
  };
  const sent = op.method === 'GET' ? bytes.subarray(from, to) : contents.empty;
  return { status: isPartial ? 206 : 200, headers, body: digestOf(sent) };
}

type Span = { readonly from: number; readonly to: number };

/** RFC 9110, section 14.1.2. */
function rangeOf(range: RangePick | undefined, bytes: number): Span {
  if (range === undefined) return { from: 0, to: bytes };
  const isSuffix = range.first === undefined;
  const from = isSuffix ? Math.max(0, bytes - (range.last ?? 0)) : (range.first ?? 0);
  const to = isSuffix || range.last === undefined ? bytes : Math.min(bytes, range.last + 1);
  if (from >= to && !(isSuffix && (range.last ?? 0) > 0)) throw new Refusal('InvalidRange');
  return { from, to };
}

function partOf(number: number, { content: { bytes, partBytes } }: Stored): Span {
  const sizes = partBytes.length === 0 ? [bytes.byteLength] : partBytes;
  const size = sizes[number - 1];
  if (size === undefined) throw new Refusal('InvalidPartNumber');
  const from = sizes.slice(0, number - 1).reduce((sum, each) => sum + each, 0);
  return { from, to: from + size };
}

type Deleted = { readonly id: ServerValue | string | undefined; readonly isMarker: boolean };

/**
 * Without a version id, a versioned bucket gets a delete marker. With one, the version is deleted permanently; a
 * missing version is a success as well.
 */
function remove(state: State, place: VersionPlace): Deleted {
  const bucket = needBucket(state, place.bucket);
  if (place.version === undefined && bucket.status !== undefined) {
    const marker = addVersion(state, place, {
      content: undefined,
      headers: { colour: undefined, type: undefined },
      tags: {},
    });
    return { id: marker.id, isMarker: true };
  }
  const found = findVersion(state, place);
  const versions = state.versionsOf(place).filter((version) => version !== found);
  bucket.versions.set(place.key, versions);
  return { id: state.pickVersion(place, place.version), isMarker: found !== undefined && !isStored(found) };
}

function isLocked(state: State, place: VersionPlace, bypasses: boolean): boolean {
  const found = place.version === undefined ? undefined : findVersion(state, place);
  return found !== undefined && (found.legalHold === 'ON' || isRetained(found, bypasses));
}

export function deleteOne(state: State, op: Op<'delete'>): Answer {
  const bucket = needBucket(state, op.bucket);
  if (op.version === undefined) checkConditions(state, op, { match: op.match });
  if (isLocked(state, op, op.bypasses)) throw new Refusal('AccessDenied');
  const { id, isMarker } = remove(state, op);
  return {
    status: 204,
    headers: { ...versionHeader(bucket, id), ...(isMarker ? { 'x-amz-delete-marker': 'true' } : {}) },
  };
}

export function deleteMany(state: State, op: Op<'deleteObjects'>): Answer {
  needBucket(state, op.bucket);
  const answers = op.objects.map(({ key, version }) => {
    const named = { key, version: state.pickVersion({ bucket: op.bucket, key }, version) };
    if (isLocked(state, { bucket: op.bucket, key, version }, op.bypasses)) return { ...named, code: 'AccessDenied' };
    const { id, isMarker } = remove(state, { bucket: op.bucket, key, version });
    return { ...named, ...(isMarker ? { marker: id } : {}) };
  });
  return { status: 200, headers: {}, document: op.isQuiet ? answers.filter((answer) => 'code' in answer) : answers };
}

export function getTags(state: State, op: Op<'getTags'>): Answer {
  const version = find(state, op);
  const document = version.tags;
  return { status: 200, headers: versionHeader(needBucket(state, op.bucket), version.id), document };
}

export function setTags(state: State, op: Op<'putTags'> | Op<'deleteTags'>): Answer {
  const version = find(state, op);
  version.tags = tagSets[op.kind === 'putTags' ? op.tags : 'none'];
  version.wasChanged = true;
  return {
    status: op.kind === 'putTags' ? 200 : 204,
    headers: versionHeader(needBucket(state, op.bucket), version.id),
  };
}
