/**
 * Copies objects. Within a placement class, the copy refers to the source's blocks and no data is transferred. Each
 * block is claimed and confirmed first, because garbage collection could otherwise delete it during the copy. Between
 * placement classes, the data is read, verified and written again.
 */
import type { CallOptions } from '../base/async/abort.ts';
import { MemoryBudget } from '../base/async/memory-budget.ts';
import { unlimitedTurns } from '../base/async/turns.ts';
import { CopysetError } from '../base/errors.ts';
import { findBucket } from '../catalog/buckets.ts';
import type { BlockRef } from '../catalog/codec/fields.ts';
import { classOf } from '../catalog/records/bucket.ts';
import type { Content, VersionRecord } from '../catalog/records/version.ts';
import { maxAttempts } from '../catalog/stored.ts';
import { checksumOfContent } from './content/checksums.ts';
import { walkContent } from './content/manifest.ts';
import { readContent } from './content/read-content.ts';
import { toContent } from './content/write-content.ts';
import type { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { headersOf, resolveRange } from './info.ts';
import { checkKey } from './names.ts';
import {
  checkLock,
  checkPreconditions,
  type FoundObject,
  findObject,
  foundInfo,
  newVersion,
  objectStillCurrent,
  toCondition,
  tryCommitVersion,
  withSession,
} from './objects.ts';
import type {
  Body,
  CopyOptions,
  CopySource,
  ObjectInfo,
  ObjectPath,
  PartInfo,
  PooledBuffer,
  RangeRequest,
} from './store.ts';
import { findOpenUpload, type PartPath, placedAs, recordPart, uploadPart } from './uploads.ts';

/**
 * Copies an object. Copying an object onto itself, which clients do to change its metadata, is atomic. Such a copy
 * starts over if the object is replaced in the meantime, because it would otherwise bring back the old content.
 */
export async function copyObject(
  context: ObjectContext,
  from: CopySource,
  to: ObjectPath,
  options: CopyOptions,
): Promise<ObjectInfo> {
  checkKey(to.key);
  for (let tries = 0; tries < maxAttempts; tries++) {
    const outcome = await tryCopy(context, from, to, options);
    if (outcome !== 'lost-race') return outcome;
  }
  throw new CopysetError('conflict', `${maxAttempts} attempts to copy ${from.key} conflicted with other changes`);
}

async function tryCopy(
  context: ObjectContext,
  from: CopySource,
  to: ObjectPath,
  options: CopyOptions,
): Promise<ObjectInfo | 'lost-race'> {
  const original = await findSource(context, from, options);
  const source = original.version.record;
  const isOntoItself = from.bucket === to.bucket && from.key === to.key && from.versionId === undefined;
  const expect = isOntoItself ? objectStillCurrent(original) : [];
  const bucket = await findBucket(context.kv, to.bucket, options);
  const condition = toCondition(options.condition);
  checkLock(context, bucket.record, options);
  const write = { key: to.key, condition, bytes: source.bytes };
  const found = await checkPreconditions(context, bucket.record, write, options);
  return withSession(
    context,
    bucket.record,
    async (session, call) => {
      const content = await copyContent(context, session, { source, options: call });
      const { bytes, etag, parts, partBytes } = source;
      const { websiteRedirect, tags = source.tags, acl, checksumKind } = options;
      const headers = options.headers ?? { ...headersOf(source), websiteRedirect };
      const checksum =
        checksumKind === undefined
          ? source.checksum
          : await checksumOfContent(context, { content, bytes, checksum: source.checksum }, checksumKind, call);
      const partDigests = checksum?.type === 'composite' ? source.partDigests : undefined;
      const object = { headers, tags, acl, lock: options.lock };
      const ofParts = { parts, partBytes, partDigests };
      const version = { ...newVersion(to.key, object, { content, bytes, etag, checksum }), ...ofParts };
      return tryCommitVersion(context, { session, bucket, version, condition, found, expect }, call);
    },
    options,
  );
}

/** Finds the source version, and rejects if it does not meet the conditions of the copy. */
async function findSource(
  context: ObjectContext,
  { condition, ...from }: CopySource,
  { signal }: CallOptions,
): Promise<FoundObject> {
  const { versionId, acls, expectedTags } = from;
  const found = await findObject(context, from, { signal, versionId, acls, expectedTags });
  await condition?.(foundInfo(found, from));
  return found;
}

/** Copies the source's content into the session's placement class, reusing its blocks if they are already there. */
function copyContent(context: ObjectContext, session: WriteSession, copying: ContentCopy): Promise<Content> {
  const isShared = copying.source.classId === session.classId;
  return (isShared ? shareContent : moveContent)(context, session, copying);
}

type ContentCopy = { readonly source: VersionRecord; readonly options: CallOptions };

async function shareContent(
  context: ObjectContext,
  session: WriteSession,
  { source, options }: ContentCopy,
): Promise<Content> {
  const manifests: BlockRef['name'][] = [];
  for await (const { ref } of walkContent(context.blocks, source, {
    ...options,
    onManifest: ({ name }) => manifests.push(name),
  })) {
    await session.adopt(ref, options);
  }
  for (const name of manifests) await session.adopt({ name, bytes: 0 }, options);
  const { classId, blocks, manifest, manifestDepth } = source;
  return { classId, blocks, manifest, manifestDepth };
}

export async function moveContent(
  context: ObjectContext,
  session: WriteSession,
  { source, options }: ContentCopy,
): Promise<Content> {
  const refs: BlockRef[] = [];
  for await (const { ref } of walkContent(context.blocks, source, options)) {
    using _memory = await context.memory.acquire(ref.bytes, options);
    const bytes = await context.blocks.read({ name: ref.name, classId: source.classId }, options);
    refs.push((await session.write([bytes], options)).ref);
  }
  return toContent(session, refs, { ...options, maxInlineBlocks: context.limits.maxInlineBlocks });
}

/** A copy waits only for memory that it releases itself, so the deadline of the request is enough. */
const longestWaitMs = 24 * 60 * 60 * 1000;

/** Copies a range of an object into a part of an upload. */
export async function copyPart(
  context: ObjectContext,
  from: CopySource,
  to: PartPath,
  options: CallOptions & { readonly range?: RangeRequest | undefined },
): Promise<PartInfo> {
  const { signal } = options;
  const source = (await findSource(context, from, { signal })).version.record;
  const range = resolveRange(options.range, source.bytes);
  const { bucket, upload } = await findOpenUpload(context, to, { signal });
  const isWhole = range.to - range.from === source.bytes;
  if (isWhole && classOf(placedAs(bucket.record, upload.record)) === source.classId)
    return sharePart(context, source, to, { signal });
  return rewritePart(context, { source, range, to, blockBytes: bucket.record.blockBytes }, { signal });
}

function sharePart(
  context: ObjectContext,
  source: VersionRecord,
  to: PartPath,
  options: CallOptions,
): Promise<PartInfo> {
  const { bytes, etag } = source;
  // A part cannot have a composite checksum.
  const checksum = source.checksum?.type === 'whole' ? source.checksum : undefined;
  return recordPart(
    context,
    to,
    async (session, _open, call) => {
      return { content: await copyContent(context, session, { source, options: call }), bytes, etag, checksum };
    },
    options,
  );
}

type PartRewrite = {
  readonly source: VersionRecord;
  readonly range: { readonly from: number; readonly to: number };
  readonly to: PartPath;
  readonly blockBytes: number;
};

async function rewritePart(
  context: ObjectContext,
  { source, range, to, blockBytes }: PartRewrite,
  options: CallOptions,
): Promise<PartInfo> {
  const declaredBytes = range.to - range.from;
  const reading = 2 * Math.max(1, await largestBlockBytes(context, { source, range }, options));
  const writing = Math.max(1, Math.min(declaredBytes, 2 * blockBytes));
  const bytes = writing + reading;
  using _memory = await context.memory.acquire(bytes, options);
  const own = { ...context, memory: memoryOf(context, bytes), turns: unlimitedTurns };
  const buffers = copied(readContent(own, source, range, options));
  const body: Body = { buffers, declaredBytes, md5: undefined, seal: async () => ({ checksum: undefined }) };
  return await uploadPart(own, to, body, options);
}

/**
 * Creates a private budget from the memory that one copy has reserved in advance. If copies reserved their memory for
 * reading and for writing separately, they could deadlock.
 */
function memoryOf({ clock }: ObjectContext, capacityBytes: number): MemoryBudget {
  const shares = { smallBytes: 0, reservedForSmallBytes: 0, reservedForLargeBytes: 0 };
  return new MemoryBudget({ ...shares, capacityBytes, clock, maxWaitMs: longestWaitMs });
}

async function largestBlockBytes(
  context: ObjectContext,
  { source, range }: Pick<PartRewrite, 'source' | 'range'>,
  options: CallOptions,
): Promise<number> {
  let largest = 0;
  for await (const { ref } of walkContent(context.blocks, source, { ...options, ...range }))
    largest = Math.max(largest, ref.bytes);
  return largest;
}

/** Copies the buffers and releases them immediately, because the write has memory of its own. */
async function* copied(buffers: AsyncIterable<PooledBuffer>): AsyncGenerator<PooledBuffer> {
  for await (const buffer of buffers) {
    // Copy with the constructor, because `slice` on a Buffer returns a view.
    const bytes = new Uint8Array(buffer.bytes);
    buffer.release();
    yield { bytes, release: () => undefined };
  }
}
