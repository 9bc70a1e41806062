/** Writes the versions of a snapshot, with their blocks, into the buckets of a running store. */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { give } from '../../base/block-memory.ts';
import { BoundedMap } from '../../base/bounded-map.ts';
import { type PooledBuffer, unpooled } from '../../base/byte-source.ts';
import { hex } from '../../base/bytes.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { BucketId } from '../../base/ids.ts';
import { type CopyResult, copyInOrder } from '../../base/last-files/copy-order.ts';
import { heldBackReason, IncompleteFolders } from '../../base/last-files/incomplete-folders.ts';
import { isLastFile, lastFilesAround } from '../../base/last-files/names.ts';
import { getOrCreate } from '../../base/memoize.ts';
import { KiB, MiB } from '../../base/units.ts';
import { describeKeys } from '../../clients/admin/backup-service.ts';
import { findNullVersions, findReplaceable, stillCurrent } from '../../store/catalog/find-version.ts';
import { bindingRetention } from '../../store/catalog/object-lock.ts';
import { adding, planVersions } from '../../store/catalog/plan-versions.ts';
import { type BucketRecord, classOf } from '../../store/catalog/records/bucket.ts';
import { epochKey } from '../../store/catalog/records/layout-entry.ts';
import { haveSameBlocks, type VersionRecord, versionCodec, versionKey } from '../../store/catalog/records/version.ts';
import { requireWriter } from '../../store/catalog/replicated.ts';
import { maxAttempts, readRecord, type Stored, unchanged } from '../../store/catalog/stored.ts';
import { reloadBucket, removeVersion } from '../../store/catalog/versions.ts';
import type { Expectation, Put } from '../../store/kv/kv.ts';
import { walkContent } from '../../store/object/content/manifest.ts';
import { writeContent } from '../../store/object/content/write-content.ts';
import { WriteSession } from '../../store/object/content/write-session.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { chooseEncryption, wrapContentKey } from '../../store/object/encryption/content-keys.ts';
import { encryptionInfo } from '../../store/object/encryption/encryption.ts';
import { headersOf } from '../../store/object/info.ts';
import { tryCommitVersion } from '../../store/object/objects.ts';
import { KeyCheck } from './needed-keys.ts';
import { blocksOf, DamageList, type NeededBlock, type ReadBlock } from './records.ts';
import type { BlockReader } from './repository/packs.ts';
import type { WorkOptions } from './repository.ts';
import { lostInBackup } from './verify.ts';

/** A batch of versions shares one commit. */
const batchLimits = { versions: 30, recordBytes: 256 * KiB, contentBytes: 4 * MiB };
const batchesAtOnce = 8;
const objectsAtOnce = 32;
const blocksAtOnce = 8;
const maxRemovals = 10_000;
const maxHeldBytes = 48 * MiB;

/** A version with its key and its value in the snapshot. */
export type Saved = Put & { readonly version: VersionRecord; readonly isCurrent: boolean };

type Existing = {
  /** Whether `addAll` has already dealt with the versions that have ids. */
  readonly hasIds: boolean;
  /** Returns the version of a key that was current in the snapshot, if the restore includes that key. */
  readonly findSaved: (key: string) => Promise<VersionRecord | undefined>;
};

type Position = Pick<Existing, 'hasIds'> & {
  readonly isHeldBack: boolean;
  /** Must be awaited before an object is replaced. */
  readonly removeLastFiles: () => Promise<void>;
};

export type WriteOptions = WorkOptions & {
  readonly overwrites?: boolean | undefined;
  /** Lets `overwrites` replace objects with versions that this server cannot decrypt. */
  readonly force?: boolean | undefined;
};

export class Restore {
  readonly progress = { done: 0, total: 0 };
  readonly counts = { restored: 0, bytes: 0, unchanged: 0, undecryptable: 0 };
  readonly kept = new DamageList();
  /** The objects that were not overwritten, because their saved versions cannot be decrypted. */
  readonly spared = new DamageList();
  readonly damage = new DamageList();
  readonly heldBack = new DamageList();
  /** The first check tries the keys of saved versions, and the second those of the store's own. */
  readonly keys: KeyCheck;
  readonly #keysInStore: KeyCheck;
  readonly #context: ObjectContext;
  readonly #reader: BlockReader;
  readonly #names: ReadonlyMap<BucketId, string>;
  readonly #options: WriteOptions;
  readonly #call: CallOptions;
  readonly #memory = new Semaphore('blocks of a restore', maxHeldBytes, Number.POSITIVE_INFINITY);

  constructor(
    context: ObjectContext,
    reader: BlockReader,
    names: ReadonlyMap<BucketId, string>,
    options: WriteOptions,
  ) {
    this.#context = context;
    this.#reader = reader;
    this.#names = names;
    this.#options = options;
    this.#call = { signal: options.signal };
    this.keys = new KeyCheck(context.keys, this.#call);
    this.#keysInStore = new KeyCheck(context.keys, this.#call);
  }

  /** Fills a new bucket. The versions keep their dates, so last files need no order among themselves. */
  async addAll(
    bucket: Stored<BucketRecord>,
    versions: () => AsyncIterable<Saved>,
    { mayExist }: { readonly mayExist: boolean },
  ) {
    const incomplete = new IncompleteFolders();
    const add = (batch: readonly Saved[]) =>
      this.#inSession(bucket, async (session) => {
        for (const { version } of batch) if (await this.keys.findMissing(version)) this.counts.undecryptable += 1;
        const missing = mayExist ? await this.#withoutExisting(bucket, batch) : batch;
        for (const saved of batch) if (!missing.includes(saved)) this.#skip(saved, 'unchanged');
        const copies = await Promise.allSettled(missing.map((saved) => this.#copyBlocks(session, saved)));
        for (const copy of copies) if (copy.status === 'rejected') throw copy.reason;
        const whole = missing.filter((_, at) => copies[at]?.status === 'fulfilled' && copies[at].value);
        await this.#commitBatch(session, bucket, whole);
        for (const saved of missing) {
          if (whole.includes(saved)) this.#count(saved);
          else if (saved.isCurrent) incomplete.noteMissing(saved.version.key);
        }
      });
    const addWhere = (isWanted: (saved: Saved) => boolean) =>
      eachBounded(batchesOf(versions(), isWanted), inParallel(batchesAtOnce), add, this.#call);
    let hasLastFiles = false;
    await addWhere(({ version }) => {
      const isLast = isLastFile(version.key);
      hasLastFiles ||= isLast;
      return !isLast;
    });
    if (!hasLastFiles) return;
    let heldKey: string | undefined;
    await addWhere((saved) => {
      const { key, isDeleteMarker } = saved.version;
      if (saved.isCurrent && !isDeleteMarker && incomplete.holdsBack(key)) heldKey = key;
      // The older versions stay out too, because one of them would become current.
      if (key === heldKey) this.#skip(saved, 'held-back');
      return key !== heldKey && isLastFile(key);
    });
  }

  async #withoutExisting({ record }: Stored<BucketRecord>, batch: readonly Saved[]): Promise<Saved[]> {
    const { kv } = this.#context;
    const found = await Promise.all(batch.map(({ version }) => kv.get(versionKey(record.id, version), this.#call)));
    return batch.filter((_, at) => found[at] === undefined);
  }

  #commitBatch(session: WriteSession, opened: Stored<BucketRecord>, batch: readonly Saved[]): Promise<void> {
    const { kv, stamps } = this.#context;
    const committing = { ...this.#call, contents: batch.map(({ version }) => version) };
    return session.commit(async (guard) => {
      let [bucket, left] = [opened, batch];
      for (let tries = 0; tries < maxAttempts; tries++) {
        requireSameRestore(opened.record, bucket.record);
        const changes = left.map(({ version }) =>
          adding(version.isDeleteMarker ? version : { ...version, classId: guard.classId }),
        );
        const plan = await planVersions(kv, bucket.record, { cause: 'restore', changes, stamps }, this.#call);
        const epoch = { kind: 'value', key: epochKey(guard.classId), value: guard.epoch } as const;
        const result = await kv.commit({ ...plan, expect: [epoch, unchanged(bucket), ...plan.expect] }, this.#call);
        if (result.committed) return undefined;
        if (result.failed === 0) return 'layout-moved';
        [bucket, left] = [await reloadBucket(kv, bucket, this.#call), await this.#withoutExisting(bucket, left)];
      }
      throw new CopysetError('conflict', `bucket ${opened.record.name} keeps changing during the restore`);
    }, committing);
  }

  /** Writes to an existing bucket. */
  writeCurrent(bucket: Stored<BucketRecord>, versions: AsyncIterable<Saved>, { hasIds, findSaved }: Existing) {
    const removals = new BoundedMap<string, Promise<void>>(maxRemovals);
    return copyInOrder(versions, {
      ...this.#call,
      atOnce: objectsAtOnce,
      // Like a folder marker, a version that is only checked takes no part in the order.
      keyOf: ({ version: { key, isDeleteMarker }, isCurrent }) =>
        isCurrent && !isDeleteMarker ? key : key.slice(0, key.lastIndexOf('/') + 1),
      copy: (saved, heldBack) => {
        const removeLastFiles = async () => {
          for (const key of lastFilesAround(saved.version.key))
            await getOrCreate(removals, key, async () => this.#removeLastFile(bucket, await findSaved(key)));
        };
        return this.#writeVersion(bucket, saved, { hasIds, isHeldBack: heldBack !== undefined, removeLastFiles });
      },
    });
  }

  /** Removes a last file from the bucket if the restore can write this saved version in its place. */
  async #removeLastFile(bucket: Stored<BucketRecord>, version: VersionRecord | undefined): Promise<void> {
    const { kv, stamps } = this.#context;
    if (version?.isDeleteMarker !== false) return;
    if (!this.#options.force && (await this.keys.findMissingExactly(version)) !== undefined) return;
    const { current } = await findReplaceable(kv, bucket.record, version.key, this.#call);
    if (current?.record.isDeleteMarker !== false) return;
    // The store's last file may be the only one, if the backup is damaged.
    const read: ReadBlock = (name) => this.#reader.read(name);
    for await (const { name } of blocksOf(version, read, { ...this.#call, clock: this.#context.clock }))
      if ((await read(name)) === undefined) return;
    await removeVersion(kv, bucket, version.key, { ...this.#call, stamps });
  }

  async #writeVersion(bucket: Stored<BucketRecord>, saved: Saved, position: Position): Promise<CopyResult> {
    const { version, isCurrent } = saved;
    if (version.isDeleteMarker) return 'done';
    const own = await readRecord(this.#context.kv, versionCodec, versionKey(bucket.record.id, version), this.#call);
    const wasAdded = position.hasIds && !version.isNull;
    // `addAll` has reported why it left this version out.
    if (wasAdded && own === undefined) return 'failed';
    const isLost = own !== undefined && !(await this.#isReadable(own.record));
    if (isLost && !(await this.#heal(bucket.record, own.record, saved))) {
      if (isCurrent)
        return await this.#writeObject(bucket, saved, { ...position, checked: undefined, isCounted: false });
      this.damage.add(saved, this.#names, hasOtherBlocks);
    }
    const isCounted = wasAdded || isLost;
    if (isCurrent) return await this.#writeObject(bucket, saved, { ...position, checked: own?.record, isCounted });
    if (!isCounted) this.#advance(version.bytes);
    return 'done';
  }

  /** `checked` is a version whose blocks need no further check. */
  async #writeObject(
    bucket: Stored<BucketRecord>,
    saved: Saved,
    position: Position & { readonly checked: VersionRecord | undefined; readonly isCounted: boolean },
  ): Promise<CopyResult> {
    const { checked, isCounted } = position;
    const { overwrites = false, force = false } = this.#options;
    const { kv } = this.#context;
    const found = await findReplaceable(kv, bucket.record, saved.version.key, this.#call);
    const current = found.current?.record;
    // The bucket's default cannot have encrypted an object with a client's key.
    const encrypts = needsEncryption(bucket.record, saved.version) && current?.encryption?.kind !== 'sse-c';
    const isSame =
      current !== undefined && isSameObject(encrypts ? { ...current, encryption: undefined } : current, saved.version);
    const isIntact = isSame && (current.stamp === checked?.stamp || (await this.#isReadable(current)));
    const skipUnchanged = (): CopyResult => {
      if (!isCounted) this.#skip(saved, 'unchanged');
      return 'done';
    };
    // After a rewrap, the store's version and the saved one need different keys, and either key can be the lost one.
    if (isIntact && (await this.#keysInStore.findMissing(current)) === undefined) return skipUnchanged();
    const missingKey = await (overwrites
      ? this.keys.findMissingExactly(saved.version)
      : this.keys.findMissing(saved.version));
    if (isIntact && missingKey !== undefined) {
      if (!isCounted) this.counts.undecryptable += 1;
      return skipUnchanged();
    }
    // While versioning is suspended, a write also replaces a null version that a delete marker hides.
    const replaced =
      bucket.record.versioning === 'enabled' ? [] : await findNullVersions(kv, bucket.record, found, this.#call);
    const isInTheWay = [current, ...replaced.map(({ record }) => record)].some(
      (version) => version?.isDeleteMarker === false && !(isSame && version.stamp === current.stamp),
    );
    if (isInTheWay && !overwrites) {
      this.#skip(saved, 'kept');
      return 'failed';
    }
    if (isInTheWay && missingKey !== undefined && !force) {
      this.spared.add(saved, this.#names, `it was kept, because its backup needs ${describeKeys([missingKey])}`);
      this.#advance(saved.version.bytes);
      return 'failed';
    }
    if (position.isHeldBack) {
      this.#skip(saved, 'held-back');
      return 'failed';
    }
    if (missingKey !== undefined) this.counts.undecryptable += 1;
    const expect = overwrites && (force || missingKey === undefined) ? [] : stillCurrent(bucket.record, found);
    const beforeCommit = isInTheWay ? position.removeLastFiles : undefined;
    return await this.#inSession(bucket, (session) =>
      this.#commitObject({ session, bucket, expect }, saved, beforeCommit),
    );
  }

  async #commitObject(
    write: { session: WriteSession; bucket: Stored<BucketRecord>; expect: readonly Expectation[] },
    saved: Saved,
    beforeCommit: (() => Promise<void>) | undefined,
  ): Promise<CopyResult> {
    const { stamps } = this.#context;
    const { session } = write;
    const bucket = write.bucket.record;
    const stored = needsEncryption(bucket, saved.version)
      ? await this.#encryptBlocks(session, bucket, saved)
      : (await this.#copyBlocks(session, saved)) && saved.version;
    if (!stored) return 'failed';
    await beforeCommit?.();
    const unrelated = { homeEpoch: 0, changeCount: undefined, parentStamp: undefined, parentSite: undefined };
    const lock = remainingLock(bucket, saved.version, stamps.passedMs());
    const version = { ...stored, ...unrelated, lock, classId: session.classId };
    const commit = { ...write, cause: 'writeBack', version } as const;
    if ((await tryCommitVersion(this.#context, commit, this.#call)) === 'lost-race') {
      this.kept.add(saved, this.#names, differsInStore);
      return 'failed';
    }
    this.#count(saved);
    return 'done';
  }

  /** Reads every block, because only that reveals a damaged copy. */
  async #isReadable(version: VersionRecord): Promise<boolean> {
    const { blocks } = this.#context;
    const { classId } = version;
    try {
      for await (const { ref } of walkContent(this.#context, version, { ...this.#call, skipsRepeats: true })) {
        using _ = await this.#reserveMemory(ref.bytes);
        give(await blocks.read({ name: ref.name, classId }, { ...this.#call, skipsTiers: true }));
      }
      return true;
    } catch (error) {
      if (isCopysetError(error, 'block.unavailable')) return false;
      throw error;
    }
  }

  /** Stores the blocks of a version again. Resolves with false if the backup has other blocks for it. */
  async #heal({ writeQuorum }: BucketRecord, own: VersionRecord, saved: Saved): Promise<boolean> {
    const { classId } = own;
    if (!haveSameBlocks(own, { ...saved.version, classId })) return false;
    const session = new WriteSession(this.#context, { classId, quorum: writeQuorum });
    using _ = { [Symbol.dispose]: session.end };
    // A block that the backup lacks has been reported, and leaves nothing else to try.
    if (!(await this.#copyBlocks(session, saved))) return true;
    // No record changes, but the session queues the copies that it could not write.
    await session.commit(async () => true, { ...this.#call, contents: [own] });
    this.#count(saved);
    return true;
  }

  async #inSession<T>({ record }: Stored<BucketRecord>, work: (session: WriteSession) => Promise<T>): Promise<T> {
    const session = new WriteSession(this.#context, { classId: classOf(record), quorum: record.writeQuorum });
    return await work(session).finally(session.end);
  }

  /** Resolves with false if the backup lacks a block of the version. */
  async #copyBlocks(session: WriteSession, saved: Saved): Promise<boolean> {
    let isWhole = true;
    const store = async (block: NeededBlock) => {
      using _ = await this.#reserveMemory(block.bytes);
      const content = block.isManifest ? block.content : await this.#reader.read(block.name);
      if (content === undefined) isWhole = false;
      else if ((await session.write([content], this.#call)).ref.name !== block.name)
        throw new CopysetError('precondition_failed', 'This store names blocks with another hash than the backup');
      this.#advance(block.bytes);
    };
    const { blocks, manifest } = saved.version;
    const walk = { ...this.#call, clock: this.#context.clock, onSkipped: (bytes: number) => this.#advance(bytes) };
    if (manifest === undefined && blocks[0] !== undefined && blocks.length === 1) await store(blocks[0]);
    else
      await eachBounded(
        blocksOf(saved.version, (name) => this.#reader.read(name), walk),
        inParallel(blocksAtOnce),
        store,
        this.#call,
      );
    if (!isWhole) this.damage.add(saved, this.#names, lostInBackup);
    return isWhole;
  }

  /** Resolves with undefined if the backup lacks a block of the version. */
  async #encryptBlocks(session: WriteSession, bucket: BucketRecord, saved: Saved): Promise<VersionRecord | undefined> {
    const { version } = saved;
    using _ = await this.#reserveMemory(version.bytes);
    const read: ReadBlock = (name) => this.#reader.read(name);
    const task = { session, bucket, version, read, onBytes: (bytes: number) => this.#advance(bytes) };
    const stored = await storeEncrypted(this.#context, task, this.#call);
    if (stored === undefined) this.damage.add(saved, this.#names, lostInBackup);
    return stored;
  }

  /** A request for more than the limit takes all of it, so that it can still run. */
  #reserveMemory(bytes: number) {
    return this.#memory.acquire(Math.min(maxHeldBytes, Math.max(1, bytes)), this.#call);
  }

  #count({ version }: Saved): void {
    this.counts.restored += 1;
    this.counts.bytes += version.bytes;
  }

  #skip(saved: Saved, why: 'unchanged' | 'kept' | 'held-back'): void {
    if (why === 'kept') this.kept.add(saved, this.#names, differsInStore);
    else if (why === 'held-back') this.heldBack.add(saved, this.#names, heldBackReason);
    else this.counts.unchanged += 1;
    this.#advance(saved.version.bytes);
  }

  #advance(bytes: number): void {
    this.progress.done += bytes;
    this.#options.onProgress?.({ ...this.progress });
  }
}

const differsInStore = 'the store has another object with this name';
const hasOtherBlocks = 'the backup has this lost version in other blocks; use a later backup, or --into';

function needsEncryption(bucket: BucketRecord, version: VersionRecord): boolean {
  return version.encryption === undefined && bucket.encryption?.kind !== undefined;
}

type EncryptionTask = {
  readonly session: WriteSession;
  readonly bucket: BucketRecord;
  readonly version: VersionRecord;
  readonly read: ReadBlock;
  readonly onBytes: (bytes: number) => void;
};

/**
 * Encrypts a version while it is restored, because it was saved unencrypted and its bucket now has a default. Returns
 * the version with its new blocks, or undefined if the backup lacks a block. The ETag stays the same, so that a
 * repeated restore recognizes the object.
 */
async function storeEncrypted(
  context: ObjectContext,
  { session, bucket, version, read, onBytes }: EncryptionTask,
  options: CallOptions,
): Promise<VersionRecord | undefined> {
  const wanted = present(chooseEncryption(bucket, undefined), 'the default encryption');
  const { key, record: encryption } = await wrapContentKey(context, wanted, options);
  let isWhole = true;
  async function* plainBlocks(): AsyncGenerator<PooledBuffer> {
    for await (const block of blocksOf(version, read, { ...options, clock: context.clock, keepsRepeats: true })) {
      const bytes = block.isManifest ? block.content : await read(block.name);
      isWhole = bytes !== undefined;
      if (bytes === undefined) return;
      if (!block.isManifest) yield unpooled(bytes);
      onBytes(block.bytes);
    }
  }
  const seal = async () => ({ checksum: undefined });
  const body = { buffers: plainBlocks(), declaredBytes: version.bytes, md5: undefined, seal };
  // The limit for the body of a request does not apply to a restore.
  const unlimited = { ...context, limits: { ...context.limits, maxBodyBytes: version.bytes } };
  const rule = { ...options, blockBytes: bucket.blockBytes, md5Etags: false, stream: { key, number: 0 } };
  try {
    const { content } = await writeContent(unlimited, session, body, rule);
    return { ...version, manifest: undefined, manifestDepth: undefined, ...content, encryption };
  } catch (error) {
    if (isWhole) throw error;
    throwIfBug(error);
    return undefined;
  }
}

/** A new version gets what is left of the saved one's lock, if its bucket has object lock. */
function remainingLock({ objectLock }: BucketRecord, { lock }: VersionRecord, nowMs: number) {
  if (objectLock === undefined || lock === undefined) return undefined;
  return { retention: bindingRetention(lock, { nowMs }), hasLegalHold: lock.hasLegalHold };
}

function inParallel(atOnce: number) {
  return { atOnce, maxBytes: atOnce, bytesOf: () => 1 };
}

function requireSameRestore(opened: BucketRecord, now: BucketRecord): void {
  requireWriter(now);
  const isSame = now.restore?.snapshot === opened.restore?.snapshot;
  if (isSame && classOf(now) === classOf(opened) && !now.pausedUntilMs) return;
  throw new CopysetError('conflict', `Bucket ${now.name} was changed during the restore; run the restore again`);
}

function isSameObject(left: VersionRecord, right: VersionRecord): boolean {
  const describe = (version: VersionRecord) => {
    const { isDeleteMarker, etag, bytes, tags = {}, acl, encryption } = version;
    return JSON.stringify([
      isDeleteMarker,
      etag,
      bytes,
      headersOf(version),
      tags,
      acl,
      encryptionInfo(encryption),
      // A copy onto itself can change the client's key and nothing else.
      encryption?.kind === 'sse-c' && hex(encryption.wrappedKey),
    ]);
  };
  return describe(left) === describe(right);
}

async function* batchesOf(
  versions: AsyncIterable<Saved>,
  isWanted: (saved: Saved) => boolean,
): AsyncGenerator<Saved[]> {
  let [batch, recordBytes, contentBytes] = [[] as Saved[], 0, 0];
  for await (const saved of versions) {
    if (!isWanted(saved)) continue;
    batch.push(saved);
    recordBytes += saved.value.byteLength;
    contentBytes += saved.version.bytes;
    const { versions: maxVersions, ...max } = batchLimits;
    // With a quota, a version that shares its content needs twice as many operations.
    const weight = batch.length + batch.filter(({ version }) => version.contentId !== undefined).length;
    if (weight < maxVersions && recordBytes < max.recordBytes && contentBytes < max.contentBytes) continue;
    yield batch;
    batch = [];
    recordBytes = 0;
    contentBytes = 0;
  }
  if (batch.length > 0) yield batch;
}
