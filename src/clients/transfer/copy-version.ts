/**
 * Copies one version and verifies it before it becomes visible. The MD5s of the parts that were sent must combine to
 * the source's ETag. If that ETag is not based on MD5, for example because the object is encrypted, the content must
 * have the checksum that the source has stored. Failing that too, the source is read a second time and both reads must
 * return the same content. The target must return the MD5 of each request as its ETag, or else verify a digest that
 * the request announces (hidden-etags.ts).
 *
 * A multipart object is copied with the same part boundaries if the target accepts them, so its ETag stays the same.
 * Such a copy resumes after an interruption. If the source has stored a checksum, the copy includes it, so that the
 * target verifies and stores it.
 */

import { createHash } from 'node:crypto';
import { equalBytes } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import {
  type ChecksumKind,
  combineChecksums,
  compositeChecksum,
  isCombinable,
  startChecksum,
} from '../../contracts/s3/checksum.ts';
import type { VersionLock } from '../../contracts/s3/object-lock.ts';
import type {
  S3Checksum,
  S3CompletedPart,
  S3Condition,
  S3Encryption,
  S3NewObject,
  S3Path,
  S3Tags,
  S3UploadPath,
} from '../s3/client.ts';
import { checksumOf, hidesMd5, isMd5, isSameChecksum, type ObjectPart } from './checksums.ts';
import type { EncryptedCopies } from './encrypted-copies.ts';
import { hidesEtags, noteHiddenEtag, readsBack, withEncryption } from './hidden-etags.ts';
import { type Origin, type SourceVersion, type VersionSource, withOrigin } from './source.ts';
import { type ByteRange, type Connection, maxParts, maxPutBytes, type TransferContext } from './transfer.ts';
import { withFence } from './upload-states.ts';
import {
  abandonUpload,
  cutParts,
  findUploadedParts,
  type SendPart,
  type UploadedParts,
  uploadParts,
} from './uploaded-parts.ts';

export type VersionCopy = {
  readonly source: VersionSource;
  readonly name: string;
  readonly version: SourceVersion;
  readonly target: S3Path;
  readonly origin: Origin;
  readonly condition: S3Condition;
  /** Without this, the copy is encrypted as the target bucket says. */
  readonly encryptedAs?: S3Encryption;
  /** Stores the copy if the source is encrypted. Without this and `encryptedAs`, that copy may be plain text. */
  readonly encrypted?: EncryptedCopies | undefined;
  readonly lock?: VersionLock | undefined;
  /** A cache never reads the source twice just to store its checksum. */
  readonly isCache?: boolean;
  readonly onSecondRead?: (bytes: number) => void;
};

export type Copied = { readonly etag: string; readonly resumedBytes: number; readonly tags?: S3Tags };

export async function copyVersion(copy: VersionCopy, context: TransferContext): Promise<Copied> {
  const { source, name, version } = copy;
  const { checksum, encryption, content, ...described } = await source.describe(name, version);
  const object = { ...withOrigin(described, copy), lock: copy.lock };
  const writeAs = (encryptedAs?: S3Encryption) =>
    write(
      { ...copy, hidesMd5: hidesMd5(encryption), content },
      { object: { ...object, ...encryptedAs }, checksum },
      context,
    );
  const encrypted = encryption === undefined ? undefined : copy.encrypted;
  return { ...(await (encrypted?.write(copy.target, writeAs) ?? writeAs(copy.encryptedAs))), tags: object.tags ?? {} };
}

/** `hidesMd5` says that the ETag of the source is no MD5, however it looks. */
type DescribedCopy = VersionCopy & Prefetched & { readonly hidesMd5: boolean };

/** The whole content, if it came with the description. It replaces the first read, and is verified like it. */
type Prefetched = { readonly content?: Uint8Array | undefined };

async function write(
  copy: DescribedCopy,
  { object, checksum }: Omit<MultipartObject, 'parts'>,
  context: TransferContext,
): Promise<Copied> {
  const { source, name, version } = copy;
  const whole = checksum?.parts === undefined ? checksum : undefined;
  const needsOneRequest = whole !== undefined && !isCombinable(whole.kind) && version.bytes <= maxPutBytes;
  const parts = needsOneRequest ? undefined : ((await source.partsOf(name, version)) ?? chooseParts(version, context));
  if (parts !== undefined) return copyParts(copy, { object, parts, checksum }, context);
  const put = () => putWhole(copy, { ...object, checksum: whole }, context);
  const etag = await (copy.content === undefined ? context.pieces.use(1, put) : put());
  context.onBytes(version.bytes);
  return { etag, resumedBytes: 0 };
}

/**
 * Splits an object that has no parts at the source. Returns undefined if the object is sent in a single request, which
 * is the only way to preserve an ETag that is a plain MD5.
 */
function chooseParts({ bytes, etag }: SourceVersion, context: TransferContext): readonly ByteRange[] | undefined {
  return bytes <= (isMd5(etag) ? maxPutBytes : context.partBytes) ? undefined : equalParts(bytes, context);
}

function equalParts(bytes: number, { partBytes }: TransferContext): readonly ByteRange[] {
  return cutParts(bytes, Math.max(partBytes, Math.ceil(bytes / maxParts)));
}

type WithChecksum = { readonly checksum: S3Checksum | undefined };

async function putWhole(
  copy: DescribedCopy,
  object: S3NewObject & WithChecksum,
  { client }: TransferContext,
): Promise<string> {
  const { version, target, condition } = copy;
  let sent = '';
  const open = () =>
    verifiedContent({ ...copy, checksum: object.checksum }, (md5) => {
      sent = md5;
    });
  const pieces = copy.content && (await Array.fromAsync(open()));
  const body = pieces ?? { bytes: version.bytes, open };
  const put = (md5?: string) =>
    withEncryption((onEncryption) => client.put(target, body, { ...object, ...condition, md5, onEncryption }));
  // The ETag of the source usually is its MD5, and otherwise the failed attempt yields that.
  const needsMd5 = object.checksum === undefined && (!!pieces || !!object.lock || hidesEtags(client, target));
  const md5 = needsMd5 ? sent || (await likelyMd5(copy)) : undefined;
  const answer = await put(md5).catch((error: unknown) => {
    if (md5 === undefined || sent === '' || sent === md5) throw error;
    return put(sent);
  });
  if (answer.etag === sent) return answer.etag;
  if (!noteHiddenEtag(client, target, answer)) throw changedOnTheWay(copy);
  if (object.checksum === undefined && !needsMd5 && !(await readsBack(client, target, answer.etag, sent)))
    throw changedOnTheWay(copy);
  return answer.etag;
}

async function likelyMd5(copy: DescribedCopy): Promise<string> {
  const { etag, bytes } = copy.version;
  return isMd5(etag) && !copy.hidesMd5 ? etag : await md5OfExtraRead(copy, { from: 0, to: bytes });
}

async function md5OfExtraRead({ source, name, version, onSecondRead }: Content, range: ByteRange): Promise<string> {
  const hash = createHash('md5');
  for await (const piece of source.read(name, version, range)) hash.update(piece);
  onSecondRead?.(range.to - range.from);
  return hash.digest('hex');
}

export type Content = Pick<VersionCopy, 'source' | 'name' | 'version' | 'onSecondRead'>;

/** `checksum` is the one that the source has stored for the version. */
type CheckedContent = Content & Partial<WithChecksum> & Prefetched;

/**
 * Yields the content of a version. Throws before the last piece if the content fails verification against the source.
 */
export function verifiedContent(content: CheckedContent, onMd5: (md5: string) => void): AsyncIterable<Uint8Array> {
  const range = { from: 0, to: content.version.bytes };
  return readAndHash(content, range, async (md5, checksum) => {
    onMd5(md5);
    if (md5 === content.version.etag || isSameChecksum(checksum, content.checksum)) return;
    if (!content.source.verifiesReads && md5 !== (await md5OfExtraRead(content, range))) throw readsDiffer(content);
  });
}

/**
 * Yields a range of a version, and computes its MD5 and a checksum of the source's kind. Calls `check` before the last
 * piece, so that a request with wrong content never completes.
 */
async function* readAndHash(
  { source, name, version, checksum, content }: CheckedContent,
  range: ByteRange,
  check: (md5: string, checksum: S3Checksum | undefined) => Promise<void>,
): AsyncGenerator<Uint8Array> {
  const hash = createHash('md5');
  const kind = source.verifiesReads ? undefined : checksum?.kind;
  const hasher = kind && (await startChecksum(kind));
  let last: Uint8Array | undefined;
  for await (const piece of content ? [content.subarray(range.from, range.to)] : source.read(name, version, range)) {
    if (last !== undefined) yield last;
    hash.update(piece);
    hasher?.update(piece);
    last = piece;
  }
  await check(hash.digest('hex'), kind && hasher && { kind, digest: hasher.digest() });
  if (last !== undefined) yield last;
}

type MultipartObject = WithChecksum & {
  readonly object: S3NewObject;
  readonly parts: readonly ObjectPart[];
  /** Whether equal parts replace those of the source. */
  readonly isRecut?: boolean;
};

/** The connections whose service has refused parts of different sizes. */
const needEqualParts = new WeakSet<Connection>();
const recutMark = ' recut';

/**
 * Cloudflare R2 demands that all parts have the same size, except for a smaller last one, and says so only when the
 * upload is completed. Other services get the parts of the source, because the commits of checkpoints name the ETags.
 */
async function copyParts(copy: VersionCopy, wanted: MultipartObject, context: TransferContext): Promise<Copied> {
  const { client, states, onBytes } = context;
  const [first = 0, ...others] = wanted.parts.map(({ from, to }) => to - from);
  const last = others.pop() ?? 0;
  if (last <= first && others.every((bytes) => bytes === first)) return await sendParts(copy, wanted, context);
  if (!needEqualParts.has(client) && !(await states.find(stateName(copy, context)))?.version.includes(recutMark)) {
    try {
      return await sendParts(copy, wanted, context);
    } catch (error) {
      if (!isCopysetError(error) || error.details.s3 !== 'InvalidPart') throw error;
      onBytes(-copy.version.bytes);
    }
  }
  const parts = equalParts(copy.version.bytes, context);
  const copied = await sendParts(copy, { ...wanted, parts, isRecut: true }, context);
  needEqualParts.add(client);
  return copied;
}

/** A race with another write ends an upload. Only a new one can learn whether the condition still holds. */
async function sendParts(copy: VersionCopy, wanted: MultipartObject, context: TransferContext): Promise<Copied> {
  const sent = await sendUpload(copy, wanted, context).catch((error: unknown) => {
    if (!hasLostRace(error)) throw error;
    context.onBytes(-copy.version.bytes);
  });
  return sent ?? (await sendUpload(copy, wanted, context));
}

function hasLostRace(error: unknown): boolean {
  return isCopysetError(error) && error.details.s3 === 'ConditionalRequestConflict';
}

async function sendUpload(copy: VersionCopy, wanted: MultipartObject, context: TransferContext): Promise<Copied> {
  const { client, states } = context;
  // The source's checksum of a part is used only if the object has a composite checksum.
  const storedOf = (part: ObjectPart) => (wanted.checksum?.parts === undefined ? undefined : part.checksum);
  const isCostly = wanted.parts.some((part) => !storedOf(part) && part.to - part.from > maxBufferedBytes);
  const announced = copy.isCache && isCostly ? { ...wanted, checksum: undefined } : wanted;
  const { upload, uploaded, checksum } = await beginOrResume(copy, announced, context);
  const actual = wanted.parts.map((_, at) => uploaded.get(at + 1)?.checksum);
  const md5s = wanted.parts.map((_, at) => uploaded.get(at + 1)?.etag ?? '');
  const resumed = new Map([...uploaded].filter(([, { etag }]) => isMd5(etag)));
  const send: SendPart<ObjectPart> = async (number, range) => {
    const known = resumed.get(number);
    if (known !== undefined) return { ...known, isResumed: true };
    const part = { upload, number, range, kind: checksum?.kind, stored: checksum && storedOf(range) };
    const sent = await copyPart({ ...copy, checksum: wanted.checksum }, part, context);
    actual[number - 1] = sent.actual;
    md5s[number - 1] = sent.md5;
    return sent;
  };
  let { parts, resumedBytes } = await uploadParts(wanted.parts, send, context);
  const compare: SendPart<ObjectPart> = async (number, range) => {
    const md5 = await md5OfExtraRead(copy, range);
    // With SSE-KMS, the ETag of a resumed part is no MD5. Nothing then vouches for that part, so it is sent again.
    const isDoubted = md5 !== md5s[number - 1] && resumed.delete(number);
    const part = isDoubted ? await send(number, range) : (parts[number - 1] as S3CompletedPart);
    if (md5 !== md5s[number - 1]) throw readsDiffer(copy);
    return { ...part, isResumed: resumed.has(number) };
  };
  try {
    const isIntact = multipartEtag(md5s) === copy.version.etag || (await hasChecksumOfSource(wanted, actual));
    if (isIntact === false) throw changedOnTheWay(copy);
    if (isIntact === undefined && !copy.source.verifiesReads)
      ({ parts, resumedBytes } = await uploadParts(wanted.parts, compare, { ...context, onBytes: () => undefined }));
  } catch (error) {
    await abandonUpload(upload, context);
    throw error;
  }
  const whole = checksum?.parts === undefined ? checksum : undefined;
  const etag = await client
    .completeUpload(upload, parts, { ...copy.condition, checksum: whole })
    .catch(async (error: unknown) => {
      if (hasLostRace(error)) await abandonUpload(upload, context);
      throw error;
    });
  await states.forget(stateName(copy, context));
  // Some releases of Ceph answer with an empty ETag.
  return { etag: etag || multipartEtag(md5s), resumedBytes };
}

/**
 * Whether the checksums of the bytes that were sent combine to the checksum that the source has stored. Returns
 * undefined if that cannot be told. A composite checksum may differ just because the parts do.
 */
async function hasChecksumOfSource({ parts, checksum }: MultipartObject, actual: readonly (S3Checksum | undefined)[]) {
  if (checksum === undefined) return undefined;
  const { kind, digest } = checksum;
  const pieces = parts.flatMap(({ from, to }, at) =>
    actual[at]?.kind === kind ? { bytes: to - from, digest: actual[at].digest } : [],
  );
  if (pieces.length < parts.length) return undefined;
  if (checksum.parts === undefined)
    return isCombinable(kind) ? equalBytes(combineChecksums(kind, pieces), digest) : undefined;
  const digests = pieces.map((piece) => piece.digest);
  return equalBytes(await compositeChecksum(kind, digests), digest) || undefined;
}

type Part = {
  readonly upload: S3UploadPath;
  readonly number: number;
  readonly range: ByteRange;
  /** `kind` is the checksum algorithm that the part needs. `stored` is the source's checksum of the part, if any. */
  readonly kind: ChecksumKind | undefined;
  readonly stored: S3Checksum | undefined;
};

/** `actual` and `md5` describe the bytes that were read from the source. */
type SentPart = WithChecksum & { readonly etag: string; readonly actual: S3Checksum | undefined; readonly md5: string };

/**
 * A part's checksum must be sent before its data. If the checksum has to be computed, a part up to this size is
 * buffered in memory, and a larger part is read twice.
 */
const maxBufferedBytes = 32 * 2 ** 20;

async function copyPart(copy: CheckedContent, part: Part, context: TransferContext): Promise<SentPart> {
  const { upload, number, range, kind, stored } = part;
  const { client } = context;
  const bytes = range.to - range.from;
  let sent = '';
  let actual: S3Checksum | undefined;
  const open = () =>
    readAndHash(copy, range, async (md5, checksum) => {
      actual = checksum;
      sent = md5;
    });
  const isUnknown = kind !== undefined && stored === undefined;
  const needsMd5 = kind === undefined && hidesEtags(client, upload);
  const buffered = (isUnknown || needsMd5) && bytes <= maxBufferedBytes ? await Array.fromAsync(open()) : undefined;
  const checksum = isUnknown ? (actual ?? (await checksumOf(kind, buffered ?? open()))) : stored;
  if (isUnknown && buffered === undefined) copy.onSecondRead?.(bytes);
  const md5 = needsMd5 ? sent || (await md5OfExtraRead(copy, range)) : undefined;
  const answer = await withEncryption((onEncryption) =>
    client.uploadPart(upload, number, buffered ?? { bytes, open }, { checksum, md5, onEncryption }),
  );
  if (answer.etag !== sent) {
    if (!noteHiddenEtag(client, upload, answer)) throw changedOnTheWay(copy);
    // Nothing has verified this part, so it is sent again with its MD5.
    if (kind === undefined && !needsMd5) return await copyPart(copy, part, context);
  }
  return { etag: answer.etag, checksum, actual, md5: sent };
}

/** An upload that was started or resumed. `checksum` is undefined if the upload uses no checksum. */
type OpenUpload = WithChecksum & { readonly upload: S3UploadPath; readonly uploaded: UploadedParts };

async function beginOrResume(
  copy: VersionCopy,
  wanted: MultipartObject,
  context: TransferContext,
): Promise<OpenUpload> {
  const { states, partBytes } = context;
  const name = stateName(copy, context);
  const fence = context.client.fences?.get(copy.target.bucket);
  // An upload gets its lock and its encryption when it is created, so one with others must begin again.
  const encryption = wanted.object.encryption === undefined ? '' : ` ${wanted.object.encryption}`;
  const lock = copy.lock === undefined ? '' : ` ${JSON.stringify(copy.lock)}`;
  const versionOf = (checksum: S3Checksum | undefined) =>
    withFence(
      `${copy.origin} ${checksum?.kind ?? 'unchecked'}${lock}${encryption}${wanted.isRecut ? recutMark : ''}`,
      fence,
    );
  const state = await states.find(name);
  if (state !== undefined) {
    const upload = { ...copy.target, uploadId: state.uploadId };
    const checksum = state.version === versionOf(undefined) ? undefined : wanted.checksum;
    const isSame = state.version === versionOf(checksum);
    const uploaded = isSame ? await findUploadedParts(upload, wanted.parts, context) : undefined;
    if (uploaded !== undefined) return { upload, uploaded, checksum };
    await abandonUpload(upload, context);
  }
  const { uploadId, checksum } = await createUpload(copy.target, wanted, context);
  await states.keep(name, { uploadId, version: versionOf(checksum), partBytes });
  return { upload: { ...copy.target, uploadId }, uploaded: new Map(), checksum };
}

/** Starts a multipart upload. If the target does not support the checksum algorithm, the upload uses no checksum. */
async function createUpload(target: S3Path, { object, checksum }: MultipartObject, { client }: TransferContext) {
  if (checksum !== undefined) {
    try {
      const announced = { kind: checksum.kind, isComposite: checksum.parts !== undefined };
      return { uploadId: await client.createUpload(target, { ...object, checksum: announced }), checksum };
    } catch (error) {
      if (!isCopysetError(error, 'request.invalid', 'unsupported')) throw error;
    }
  }
  return { uploadId: await client.createUpload(target, object), checksum: undefined };
}

function stateName({ source, name, target }: VersionCopy, { client }: TransferContext) {
  return { endpoint: client.endpoint, ...target, path: source.urlOf(name) };
}

/** Computes a multipart ETag as AWS does: the MD5 of the parts' MD5s, followed by the number of parts. */
function multipartEtag(md5s: readonly string[]): string {
  const hash = createHash('md5');
  for (const md5 of md5s) hash.update(Buffer.from(md5, 'hex'));
  return `${hash.digest('hex')}-${md5s.length}`;
}

function readsDiffer({ source, name }: Content): CopysetError {
  return new CopysetError('request.digest_mismatch', `two reads of ${source.urlOf(name)} returned different content`);
}

function changedOnTheWay({ source, name }: Content): CopysetError {
  return new CopysetError('request.digest_mismatch', `the target received other bytes than ${source.urlOf(name)} has`);
}
