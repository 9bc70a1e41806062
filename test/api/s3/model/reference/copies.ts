/**
 * Copies, according to API_CopyObject.html and API_UploadPartCopy.html. The conditions on the source must be met, and a
 * delete marker cannot be the source.
 */
import type { Answer } from '../answer.ts';
import { type Condition, type Op, tagSets, type VersionPlace } from '../operations.ts';
import { contentIn, contentOf, storedIn } from './content.ts';
import { needOpen } from './multipart.ts';
import {
  addVersion,
  checkConditions,
  checksumElements,
  find,
  matches,
  needBucket,
  newVersionHeader,
  versionHeader,
} from './objects.ts';
import { Refusal } from './refusal.ts';
import type { Content, State, Stored } from './state.ts';

function findSource(state: State, from: VersionPlace, { match, noneMatch }: Condition): Stored {
  const source = sourceOf(state, from);
  if (match !== undefined && !matches(state.pickEtag(from, match), source)) throw new Refusal('PreconditionFailed');
  if (noneMatch !== undefined && matches(state.pickEtag(from, noneMatch), source))
    throw new Refusal('PreconditionFailed');
  return source;
}

function sourceOf(state: State, from: VersionPlace): Stored {
  try {
    return find(state, from);
  } catch (error) {
    if (error instanceof Refusal && error.answer.code === 'MethodNotAllowed') throw new Refusal('InvalidRequest');
    throw error;
  }
}

/** The header `x-amz-copy-source-version-id`. */
function sourceHeader(state: State, source: Stored, from: VersionPlace) {
  const told = versionHeader(needBucket(state, from.bucket), source.id)['x-amz-version-id'];
  return told === undefined ? {} : { 'x-amz-copy-source-version-id': told };
}

export function copy(state: State, op: Op<'copy'>): Answer {
  const isItself = op.from.bucket === op.bucket && op.from.key === op.key && op.from.version === undefined;
  const changesNothing = isItself && op.headers === undefined && op.tags === undefined;
  if (changesNothing && !needBucket(state, op.bucket).isEncrypted) throw new Refusal('InvalidRequest');
  const source = findSource(state, op.from, op.source);
  const bucket = needBucket(state, op.bucket);
  checkConditions(state, op, op.condition);
  const sourceVersion = sourceHeader(state, source, op.from);
  const { content } = source;
  const headers = op.headers ?? source.headers;
  const tags = op.tags === undefined ? source.tags : tagSets[op.tags];
  const { id } = addVersion(state, op, { content, headers: { colour: headers.colour, type: headers.type }, tags });
  return {
    status: 200,
    headers: { ...newVersionHeader(bucket, id), ...sourceVersion },
    document: { etag: content.etag, ...checksumElements(content.checksum) },
  };
}

export function copyPart(state: State, op: Op<'copyPart'>): Answer {
  const { range } = op;
  if (range !== undefined && range.first > range.last) throw new Refusal('InvalidArgument');
  const source = findSource(state, op.from, op.source);
  const { bytes } = source.content;
  if (range !== undefined && range.last >= bytes.byteLength) throw new Refusal('InvalidArgument');
  const upload = needOpen(state, op.upload);
  const wanted = bytes.subarray(range?.first ?? 0, (range?.last ?? bytes.byteLength) + 1);
  const target = state.bucket(upload.bucket);
  const isRewritten = target?.isEncrypted || state.bucket(op.from.bucket)?.isEncrypted;
  const isRead = isRewritten || wanted.byteLength < bytes.byteLength;
  const copied = isRead ? storedIn(target, contentIn(upload.home, wanted, false)) : copiedContent(source.content);
  const content = upload.hasChecksum ? { ...copied, checksum: contentOf(copied.bytes, true).checksum } : copied;
  const hasHiddenCrc64 = isRead && upload.home.md5Etags;
  upload.parts.set(op.number, { number: op.number, content: { ...content, hasHiddenCrc64 } });
  const checksum = content.checksum === undefined ? {} : { checksum: content.checksum.text };
  return { status: 200, headers: sourceHeader(state, source, op.from), document: { etag: content.etag, ...checksum } };
}

/** A copy of the whole object keeps its ETag and checksum, unless that is a checksum of checksums. */
function copiedContent(source: Content): Content {
  const checksum = source.checksum?.type === 'FULL_OBJECT' ? source.checksum : undefined;
  return { bytes: source.bytes, etag: source.etag, checksum, partBytes: [], partChecksums: [] };
}
