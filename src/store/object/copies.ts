/**
 * Copies objects. Within a placement class, the copy refers to the source's blocks and no data is transferred. Each
 * block is protected and confirmed first, because garbage collection could otherwise delete it during the copy. Between
 * placement classes, the data is read, verified and written again. A copy of an encrypted object shares its content
 * key, wrapped anew. If only one of the two is encrypted, the data is written again, too.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { acquireForBlock, MemoryBudget } from '../../base/async/memory-budget.ts';
import { unlimitedPermits } from '../../base/async/transfer-permits.ts';
import { hex } from '../../base/bytes.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { encryptedBytes } from '../../base/encryption/chunks.ts';
import { CopysetError } from '../../base/errors.ts';
import { giveAtEnd } from '../../base/memory/block-memory.ts';
import { type PooledBuffer, unpooled } from '../../base/streams/byte-source.ts';
import { checkKey } from '../../contracts/s3/names.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import { grantedCold, placingFor } from '../catalog/bucket-classes.ts';
import { type BucketCall, findBucket } from '../catalog/buckets.ts';
import type { BlockRef } from '../catalog/codec.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import type { Content, VersionRecord } from '../catalog/records/version.ts';
import { reserveId } from '../catalog/reserved-id.ts';
import { maxAttempts } from '../catalog/stored.ts';
import type { BlockLocation } from '../replica/block-store.ts';
import { sealNamed } from '../volume/stored-form.ts';
import { announceWrite } from './announcement.ts';
import { checkBlock, checkName } from './content/check-name.ts';
import { checksumOfContent } from './content/checksums.ts';
import { isHubFile } from './content/content-id.ts';
import { declaredHash, verifyDeclaredHash } from './content/declared-hash.ts';
import { opaqueEtag } from './content/etags.ts';
import { decodeNode, entryBytes, walkContent, walkWithCachedNodes } from './content/manifest.ts';
import { writeContent } from './content/write-content.ts';
import type { WriteSession } from './content/write-session.ts';
import type { ObjectContext } from './context.ts';
import { chooseEncryption, openContentKey, wrapContentKey } from './encryption/content-keys.ts';
import { type CustomerKey, hidesMd5 } from './encryption/encryption.ts';
import { type Readable, readableOf, readInSteps, storedRange } from './encryption/read-plain.ts';
import { spaceBytes } from './fill/block-space.ts';
import { headersOf, resolveRange } from './info.ts';
import { ListCosts, sharedBlockBytes } from './limits/list-costs.ts';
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
import type { WithStandby } from './standby-transfer.ts';
import type { Body, CopyOptions, CopySource, ObjectInfo, ObjectPath, PartInfo, RangeRequest } from './store.ts';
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
  const wanted = chooseEncryption(bucket.record, options.encryption);
  const sharesBlocks = (wanted === undefined) === (source.encryption === undefined);
  const isSameFile = sharesBlocks && isHubFile({ key: to.key, metadata: (options.headers ?? source).metadata });
  const contentId = isSameFile ? source.contentId : undefined;
  // Only the commit knows whether the quota has counted this content already.
  const write = { key: to.key, condition, bytes: isSameFile ? 0 : source.bytes };
  const found = await checkPreconditions(context, bucket.record, write, options);
  const { bytes, parts, partBytes } = source;
  const { websiteRedirect, tags = source.tags, acl, checksumKind } = options;
  const draft = { key: to.key, bytes, tags, modifiedAtMs: context.stamps.nowMs(), encryption: wanted };
  const target = { bucket: bucket.record, current: found.current?.record };
  const reservedId = options.announce && reserveId(context.stamps, target);
  const announced = await announceWrite({ bucket: bucket.record, draft, reservedId }, options);
  const declared = options.headers && declaredHash(options.headers);
  const isCold = grantedCold(bucket.record, options.isCold ?? source.isCold);
  return withSession(
    context,
    placingFor(bucket.record, { isCold }),
    async (session, call) => {
      if (declared !== undefined && declared !== declaredHash(source))
        await verifyDeclaredHash(context, declared, [{ ...original.readable, bytes }], call);
      const { content, etag, encryption } = await copyData(
        context,
        session,
        { source, readable: original.readable, bucket: bucket.record, wanted },
        call,
      );
      const headers = options.headers ?? { ...headersOf(source), websiteRedirect };
      const checksum =
        checksumKind === undefined
          ? source.checksum
          : await checksumOfContent(
              context,
              { ...original.readable, bytes, checksum: source.checksum },
              checksumKind,
              call,
            );
      const partDigests = checksum?.type === 'composite' ? source.partDigests : undefined;
      const object = { headers, tags, acl, lock: options.lock };
      const ofParts = { parts, partBytes, partDigests };
      const version = {
        ...newVersion(to.key, object, { content, bytes, etag, checksum }),
        ...ofParts,
        encryption,
        contentId,
        isCold,
      };
      const event = { name: 'ObjectCreated:Copy', origin: options.origin } as const;
      await options.toStandby?.finish(version, call);
      const commit = { session, bucket, version, ...announced, condition, found, expect, event };
      return tryCommitVersion(context, commit, call);
    },
    options,
  );
}

/** Finds the source version, and rejects if it does not meet the conditions of the copy. */
async function findSource(
  context: ObjectContext,
  { condition, ...from }: CopySource,
  { signal, bucketIds }: BucketCall,
): Promise<FoundObject & { readonly readable: Readable }> {
  const { versionId, acls, expectedTags, customerKey } = from;
  const found = await findObject(context, from, { signal, bucketIds, versionId, acls, expectedTags });
  const { record } = found.version;
  const key = await openContentKey(context, record.encryption, { signal, customerKey });
  await condition?.(foundInfo(found, from));
  return { ...found, readable: readableOf(record, key) };
}

type DataCopy = {
  readonly source: VersionRecord;
  readonly readable: Readable;
  readonly bucket: BucketRecord;
  readonly wanted: CopyOptions['encryption'];
};

/** Stores the data of the copy, with the encryption that the request or the bucket asks for. */
async function copyData(
  context: ObjectContext,
  session: WriteSession,
  { source, readable, bucket, wanted }: DataCopy,
  options: CallOptions,
): Promise<Pick<VersionRecord, 'etag' | 'encryption'> & { readonly content: Content }> {
  const secret = wanted && (await wrapContentKey(context, wanted, { ...options, key: readable.cipher?.key }));
  const needsNewEtag = secret !== undefined && hidesMd5(wanted) && !hidesMd5(source.encryption);
  const etag = needsNewEtag ? opaqueEtag(hex(secret.record.wrappedKey), source.parts ?? 1) : source.etag;
  if ((secret === undefined) === (readable.cipher === undefined)) {
    const encryption = secret && { ...secret.record, partNumbers: source.encryption?.partNumbers };
    return { content: await copyContent(context, session, { source, options }), etag, encryption };
  }
  const { blockBytes } = bucket;
  const stream = secret && { key: secret.key, number: 0 };
  const rule = { ...options, blockBytes, md5Etags: false, stream, cutsTensors: stream === undefined };
  // The limit for the body of a request does not apply to a copy.
  const unlimited = { ...context, limits: { ...context.limits, maxBodyBytes: source.bytes } };
  const reading = { readable, range: { from: 0, to: source.bytes }, blockBytes, classId: session.classId };
  const { content } = await withBody(
    unlimited,
    reading,
    (own, body) => writeContent(own, session, body, rule),
    options,
  );
  return { content, etag, encryption: secret?.record };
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
  using _permit = source.manifest && (await context.listPermits?.manifests.acquire(1, options));
  const costs = new ListCosts(context.pace, options);
  const share = async (ref: BlockRef) => {
    await costs.add(sharedBlockBytes);
    if (await session.tryShare(ref, options)) return;
    using _memory = await acquireForBlock(context.memory, ref.bytes, options);
    await session.adopt(ref, options);
  };
  const readNode = async (block: BlockLocation) => {
    await share({ name: block.name, bytes: 0 });
    const node = decodeNode(await context.blocks.read(block, options));
    await costs.add(node.count * entryBytes);
    return node;
  };
  for await (const { ref } of walkContent(context, source, { ...options, readNode, skipsRepeats: true }))
    await share(ref);
  const { classId, blocks, manifest, manifestDepth } = source;
  return { classId, blocks, manifest, manifestDepth };
}

/** `classId` is the destination. */
type MovedBlock = { readonly classId: number; readonly bytes: number };

/** Runs the work for a block, and may pause before and after it. */
export type MoveBlock = (block: MovedBlock, work: () => Promise<void>) => Promise<void>;

/**
 * Writes the source's blocks into the session's class. They keep their names, even those of an older hash, because
 * sites compare the names in their versions. Rejects with `block.unavailable` if a block is not intact.
 */
export async function moveContent(
  context: ObjectContext,
  session: WriteSession,
  { source, options, moveBlock = (_, work) => work() }: ContentCopy & { readonly moveBlock?: MoveBlock | undefined },
): Promise<Content> {
  const { classId } = session;
  const write = async (block: BlockLocation, bytes: Uint8Array) => {
    await checkName(context, block, bytes, options);
    await session.writeSealed(sealNamed(block.name, [bytes], classId), options);
  };
  const costs = new ListCosts(context.pace, options);
  const readNode = async (block: BlockLocation) => {
    const bytes = await context.blocks.read(block, options);
    using _bytes = giveAtEnd([bytes]);
    await costs.add(bytes.byteLength);
    await write(block, bytes);
    return decodeNode(bytes);
  };
  const move = async (ref: BlockRef) => {
    using _memory = await acquireForBlock(context.memory, ref.bytes, options);
    const block = { name: ref.name, classId: source.classId };
    // `write` hashes the bytes. Without a range, the read would do so, too.
    const range = { from: 0, to: ref.bytes, of: ref.bytes };
    const bytes = await context.blocks.read(block, { ...options, range, skipsTiers: true });
    using _bytes = giveAtEnd([bytes]);
    await write(block, bytes);
  };
  const moved = new BoundedMap<BlockRef['name'], true>(context.limits.maxTrackedBlocks);
  for await (const { ref } of walkContent(context, source, { ...options, readNode, skipsRepeats: true })) {
    if (moved.get(ref.name)) continue;
    await context.pace?.pay(ref.bytes, options);
    await moveBlock({ classId, bytes: ref.bytes }, () => move(ref));
    moved.set(ref.name, true);
  }
  const { blocks, manifest, manifestDepth } = source;
  return { classId, blocks, manifest, manifestDepth };
}

/** A copy waits only for memory that it releases itself, so the deadline of the request is enough. */
const longestWaitMs = 24 * 60 * 60 * 1000;

/** Copies a range of an object into a part of an upload. */
export async function copyPart(
  context: ObjectContext,
  from: CopySource,
  to: PartPath,
  options: CallOptions & CustomerKey & WithStandby & { readonly range?: RangeRequest | undefined },
): Promise<PartInfo> {
  const { signal, customerKey, toStandby } = options;
  const { version, readable } = await findSource(context, from, options);
  const source = version.record;
  const range = resolveRange(options.range, source.bytes);
  const { bucket, upload } = await findOpenUpload(context, to, options);
  if (range.to - range.from > context.limits.maxBodyBytes) throw partTooLarge(context.limits.maxBodyBytes);
  const isWhole = range.to - range.from === source.bytes;
  // All parts of an encrypted upload have the upload's content key.
  const isPlain = [source.encryption, upload.record.encryption, customerKey].every((each) => each === undefined);
  const classId = classOf(placedAs(bucket.record, upload.record));
  if (isWhole && isPlain && classId === source.classId) return sharePart(context, source, to, { signal, toStandby });
  const write = (own: ObjectContext, body: Body) =>
    uploadPart(own, to, body, { signal, customerKey, toStandby, addsChecksum: true });
  return withBody(context, { readable, range, blockBytes: bucket.record.blockBytes, classId }, write, { signal });
}

/** The first sentence is that of Amazon S3, because some clients look for it. */
function partTooLarge(maxBytes: number): CopysetError {
  const problem = `The specified copy source is larger than the maximum allowable size for a copy source: ${maxBytes}`;
  return new CopysetError('request.invalid', `${problem}. Copy it in several parts, with x-amz-copy-source-range`, {
    details: { what: 'copy_size' },
  });
}

function sharePart(
  context: ObjectContext,
  source: VersionRecord,
  to: PartPath,
  options: CallOptions & WithStandby,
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

type Rewrite = {
  readonly readable: Readable;
  readonly range: { readonly from: number; readonly to: number };
  /** The size and the class of the new blocks. */
  readonly blockBytes: number;
  readonly classId: number;
};

/** Calls `write` with a body that reads the range, and with a context that has the memory for the write. */
async function withBody<T>(
  context: ObjectContext,
  { readable, range, blockBytes, classId }: Rewrite,
  write: (own: ObjectContext, body: Body) => Promise<T>,
  options: CallOptions,
): Promise<T> {
  const declaredBytes = range.to - range.from;
  // The copy cannot give its memory back, so it pays in advance.
  await context.pace?.pay(declaredBytes, options);
  await checkFragments(context, { readable, range }, options);
  const reading = 2 * Math.max(1, await largestBlockBytes(context, { readable, range }, options));
  const spaceFor = (bytes: number) => spaceBytes(classId, encryptedBytes(bytes));
  const writing = Math.max(1, Math.min(spaceFor(declaredBytes), 2 * spaceFor(blockBytes)));
  using _memory = await context.memory.acquire(Math.min(writing + reading, context.memory.maxBytes), options);
  const paid = { ...context, readPace: undefined };
  const withMemory = (bytes: number) => ({ ...paid, memory: memoryOf(context, bytes), permits: unlimitedPermits });
  const source = { ...withMemory(reading), skipsCaches: isCodedClass(readable.content.classId) };
  const buffers = asBuffers(readInSteps(source, readable, range, options));
  const seal = async () => ({ checksum: undefined });
  return await write(withMemory(writing), { buffers, declaredBytes, md5: undefined, seal });
}

/** Rejects if a block in the range has a wrong fragment. Encrypted content is authenticated when it is read. */
async function checkFragments(
  context: ObjectContext,
  { readable: { content, cipher }, range }: Pick<Rewrite, 'readable' | 'range'>,
  options: CallOptions,
): Promise<void> {
  const { classId } = content;
  if (!isCodedClass(classId) || cipher !== undefined) return;
  for await (const { ref } of walkWithCachedNodes(context, content, { ...options, ...range }))
    await checkBlock(context, { ...ref, classId }, options);
}

/**
 * Creates a private budget from the memory that one copy has reserved in advance. If copies reserved their memory for
 * reading and for writing separately, they could deadlock. Each of the two then gets its own budget, because the reads
 * could otherwise run ahead and leave nothing for the next write.
 */
function memoryOf({ clock }: ObjectContext, capacityBytes: number): MemoryBudget {
  const shares = { smallBytes: 0, reservedForSmallBytes: 0, reservedForLargeBytes: 0 };
  return new MemoryBudget({ ...shares, capacityBytes, clock, maxWaitMs: longestWaitMs });
}

async function largestBlockBytes(
  context: ObjectContext,
  { readable, range }: Pick<Rewrite, 'readable' | 'range'>,
  options: CallOptions,
): Promise<number> {
  let largest = 0;
  for await (const { ref } of walkWithCachedNodes(context, readable.content, {
    ...options,
    ...storedRange(readable, range),
  }))
    largest = Math.max(largest, ref.bytes);
  return largest;
}

async function* asBuffers(slices: AsyncIterable<Uint8Array>): AsyncGenerator<PooledBuffer> {
  // The filler has copied a slice before it asks for the next one.
  for await (const bytes of slices) yield unpooled(bytes);
}
