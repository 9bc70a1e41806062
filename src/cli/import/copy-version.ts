/**
 * Copies one version and verifies it before it becomes visible. The target returns the MD5 of each part that it
 * received. They must give the ETag of the source. If that is not an MD5, for example because of encryption, the source
 * is read a second time and must have the same content.
 *
 * Multipart objects keep their parts, and so their ETag. They continue after an interruption.
 */
import { createHash, type Hash } from 'node:crypto';
import { CopysetError } from '../../base/errors.ts';
import type { S3Condition, S3NewObject, S3Path, S3UploadPath } from '../../s3-client/client.ts';
import { mostParts, mostPutBytes, type TransferContext } from '../transfer/transfer.ts';
import {
  cutParts,
  findUploadedParts,
  numbered,
  unlessNotFound,
  uploadMissingParts,
} from '../transfer/uploaded-parts.ts';
import { type ByteRange, type ImportSource, type Origin, type SourceVersion, withOrigin } from './source.ts';

export type VersionCopy = {
  readonly source: ImportSource;
  readonly name: string;
  readonly version: SourceVersion;
  readonly target: S3Path;
  readonly origin: Origin;
  readonly condition: S3Condition;
};

export type Copied = { readonly etag: string; readonly resumedBytes: number };

export async function copyVersion(copy: VersionCopy, context: TransferContext): Promise<Copied> {
  const { source, name, version } = copy;
  const object = withOrigin(await source.describe(name, version), copy);
  const parts = (await source.partsOf(name, version)) ?? ownParts(version, context);
  if (parts !== undefined) return copyParts(copy, { object, parts }, context);
  const etag = await context.pieces.use(1, () => putWhole(copy, object, context));
  context.onBytes(version.bytes);
  return { etag, resumedBytes: 0 };
}

/** Undefined: in one request. An object whose ETag is an MD5 keeps it only in this way. */
function ownParts({ bytes, etag }: SourceVersion, { partBytes }: TransferContext): readonly ByteRange[] | undefined {
  if (bytes <= (isMd5(etag) ? mostPutBytes : partBytes)) return undefined;
  return cutParts(bytes, Math.max(partBytes, Math.ceil(bytes / mostParts)));
}

function isMd5(etag: string): boolean {
  return /^[0-9a-f]{32}$/.test(etag);
}

async function putWhole(copy: VersionCopy, object: S3NewObject, { client }: TransferContext): Promise<string> {
  const { version, target, condition } = copy;
  let sent = '';
  const open = () =>
    verifiedContent(copy, (md5) => {
      sent = md5;
    });
  const etag = await client.put(target, { bytes: version.bytes, open }, { ...object, ...condition });
  if (etag !== sent) throw changedOnTheWay(copy);
  return etag;
}

type Content = Pick<VersionCopy, 'source' | 'name' | 'version'>;

/** Throws before the last piece if the content is not the one that the source announced. */
export function verifiedContent(content: Content, onMd5: (md5: string) => void): AsyncIterable<Uint8Array> {
  const range = { from: 0, to: content.version.bytes };
  return hashed(content, range, async (md5) => {
    onMd5(md5);
    if (md5 !== content.version.etag) await expectSameContent(content, [range], [md5]);
  });
}

/** Calls `check` before the last piece, so that a request with wrong content never completes. */
async function* hashed(
  { source, name, version }: Content,
  range: ByteRange,
  check: (md5: string) => Promise<void>,
): AsyncGenerator<Uint8Array> {
  const hash = createHash('md5');
  let last: Uint8Array | undefined;
  for await (const piece of source.read(name, version, range)) {
    if (last !== undefined) yield last;
    hash.update(piece);
    last = piece;
  }
  await check(hash.digest('hex'));
  if (last !== undefined) yield last;
}

type Parts = { readonly object: S3NewObject; readonly parts: readonly ByteRange[] };

async function copyParts(copy: VersionCopy, { object, parts }: Parts, context: TransferContext): Promise<Copied> {
  const { client, states } = context;
  const { upload, uploaded } = await beginOrResume(copy, { object, parts }, context);
  const send = (number: number, range: ByteRange) => copyPart(copy, upload, { number, range }, context);
  const { etags, resumedBytes } = await uploadMissingParts(parts, { uploaded, send }, context);
  if (multipartEtag(etags) !== copy.version.etag) {
    await expectSameContent(copy, parts, etags).catch(async (error: unknown) => {
      await client.abortUpload(upload);
      throw error;
    });
  }
  const etag = await client.completeUpload(upload, numbered(etags), copy.condition);
  await states.forget(stateName(copy, context));
  return { etag, resumedBytes };
}

type Part = { readonly number: number; readonly range: ByteRange };

async function copyPart(
  copy: VersionCopy,
  upload: S3UploadPath,
  { number, range }: Part,
  { client }: TransferContext,
): Promise<string> {
  let sent = '';
  const open = () =>
    hashed(copy, range, async (md5) => {
      sent = md5;
    });
  const etag = await client.uploadPart(upload, number, { bytes: range.to - range.from, open });
  if (etag !== sent) throw changedOnTheWay(copy);
  return etag;
}

async function beginOrResume(copy: VersionCopy, { object, parts }: Parts, context: TransferContext) {
  const { client, states } = context;
  const name = stateName(copy, context);
  const state = await states.find(name);
  if (state !== undefined) {
    const upload = { ...copy.target, uploadId: state.uploadId };
    if (state.version === copy.origin) {
      const found = await findUploadedParts(upload, parts, context);
      if (found !== undefined) return { upload, uploaded: new Map([...found].filter(([, etag]) => isMd5(etag))) };
    } else {
      await client.abortUpload(upload).catch(unlessNotFound);
    }
  }
  const uploadId = await client.createUpload(copy.target, object);
  await states.keep(name, { uploadId, version: copy.origin, partBytes: context.partBytes, digest: '' });
  return { upload: { ...copy.target, uploadId }, uploaded: new Map<number, string>() };
}

function stateName({ source, name, target }: VersionCopy, { client }: TransferContext) {
  return { endpoint: client.endpoint, ...target, path: source.urlOf(name) };
}

/** The formula of AWS: the MD5 of the MD5s of the parts. */
function multipartEtag(md5s: readonly string[]): string {
  const hash = createHash('md5');
  for (const md5 of md5s) hash.update(Buffer.from(md5, 'hex'));
  return `${hash.digest('hex')}-${md5s.length}`;
}

/** Reads the source again. */
export async function expectSameContent(
  { source, name, version }: Content,
  ranges: readonly ByteRange[],
  md5s: readonly string[],
): Promise<void> {
  for (const [at, range] of ranges.entries()) {
    const hash: Hash = createHash('md5');
    for await (const piece of source.read(name, version, range)) hash.update(piece);
    if (hash.digest('hex') === md5s[at]) continue;
    const message = `two reads of ${source.urlOf(name)} returned different content`;
    throw new CopysetError('request.digest_mismatch', message);
  }
}

function changedOnTheWay({ source, name }: VersionCopy): CopysetError {
  return new CopysetError('request.digest_mismatch', `the target received other bytes than ${source.urlOf(name)} has`);
}

/** A version that the target has; `origin` is empty if a client wrote it. */
export type TargetVersion = SourceVersion & { readonly origin: Origin };

export type ObjectPlan = {
  /** The oldest first. */
  readonly missing: readonly SourceVersion[];
  readonly same: readonly { readonly source: SourceVersion; readonly target: TargetVersion }[];
  /** Imported versions that the source no longer has. */
  readonly gone: readonly TargetVersion[];
  /** Delete markers above the current version of the source. A client added them, or the source removed its own. */
  readonly hiding: readonly TargetVersion[];
  /** A client wrote or deleted the object in the target. Copying `missing` would undo that. */
  readonly conflict?: 'written' | 'deleted';
};

/**
 * Decides what a repeated import does with one object. The versions of an object can only be added in order, so
 * everything after the newest copied version is copied.
 */
export function planObject(
  source: readonly SourceVersion[],
  held: readonly TargetVersion[],
  originOf: (version: SourceVersion) => Origin,
): ObjectPlan {
  const target = held.map((version, at) => withoutRepeatedOrigin(version, held.slice(0, at)));
  const same: { source: SourceVersion; target: TargetVersion }[] = [];
  let at = -1;
  let copied = 0;
  for (const [index, version] of source.entries()) {
    const found = target.findIndex(
      (each, place) => place > at && isCopy(each, version, { isNext: place === at + 1, originOf }),
    );
    if (found < 0) continue;
    same.push({ source: version, target: target[found] as TargetVersion });
    [at, copied] = [found, index + 1];
  }
  const kept = new Set(same.map((pair) => pair.target));
  const newest = target.at(-1);
  const missing = withoutRepeatedMarker(source.slice(copied), newest);
  const above = target.slice(at + 1).filter(({ origin }) => origin === '');
  const isHidden =
    missing.length === 0 && source.at(-1)?.isDeleteMarker === false && above.every((each) => each.isDeleteMarker);
  const base = {
    same,
    missing,
    hiding: isHidden ? above : [],
    gone: target.filter((each) => each.origin !== '' && !kept.has(each)),
  };
  if (missing.length === 0 || newest === undefined || kept.has(newest) || newest.origin !== '') return base;
  if (!newest.isDeleteMarker) return { ...base, conflict: 'written' };
  const isLater = (missing.at(-1)?.modifiedAtMs ?? 0) > newest.modifiedAtMs;
  return isLater ? base : { ...base, conflict: 'deleted' };
}

/** A client that restores an old version copies its metadata, too. */
function withoutRepeatedOrigin(version: TargetVersion, older: readonly TargetVersion[]): TargetVersion {
  return older.some(({ origin }) => origin === version.origin) ? { ...version, origin: '' } : version;
}

/** A delete marker has no metadata. It is the same if it follows the same version. */
function isCopy(
  target: TargetVersion,
  source: SourceVersion,
  { isNext, originOf }: { readonly isNext: boolean; readonly originOf: (version: SourceVersion) => Origin },
): boolean {
  if (source.isDeleteMarker || target.isDeleteMarker) {
    return source.isDeleteMarker && target.isDeleteMarker && isNext;
  }
  if (source.bytes !== target.bytes) return false;
  return target.origin === '' ? source.etag === target.etag : target.origin === originOf(source);
}

/** The source may have dropped the versions below a delete marker. */
function withoutRepeatedMarker(
  missing: readonly SourceVersion[],
  newest: TargetVersion | undefined,
): readonly SourceVersion[] {
  return missing[0]?.isDeleteMarker && newest?.isDeleteMarker ? missing.slice(1) : missing;
}
