/**
 * Restores buckets from a snapshot into a running store. What happens depends on whether the bucket exists:
 *
 * - A new bucket gets its settings and all versions, with their ids and times. Clients cannot write to it until the
 *   restore has ended, so a restore that was interrupted can simply be run again.
 * - In an existing bucket, each object that was current in the snapshot is written like a client's PUT. An object that
 *   differs is replaced only if the caller asks for that. Nothing is ever deleted.
 */
import type { CallOptions } from '../base/async/abort.ts';
import { eachBounded } from '../base/async/promises.ts';
import { Semaphore } from '../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../base/errors.ts';
import { type BucketId, newId } from '../base/ids.ts';
import { KiB, MiB } from '../base/units.ts';
import { addBucket, changeBucket, findBucket } from '../catalog/buckets.ts';
import { findNullVersions, findReplaceable } from '../catalog/find-version.ts';
import { planUsage, setQuota } from '../catalog/quotas.ts';
import { type BucketRecord, bucketCodec, bucketKey, bucketRange, classOf } from '../catalog/records/bucket.ts';
import { epochKey } from '../catalog/records/layout-entry.ts';
import { type VersionRecord, versionCodec, versionKey, versionsIn } from '../catalog/records/version.ts';
import { requireWriter, sharedSettings } from '../catalog/replicated.ts';
import { absent, maxAttempts, readRecord, type Stored, unchanged } from '../catalog/stored.ts';
import { reloadBucket } from '../catalog/versions.ts';
import type { Put } from '../kv/kv.ts';
import { WriteSession } from '../object/content/write-session.ts';
import type { ObjectContext } from '../object/context.ts';
import { headersOf } from '../object/info.ts';
import { checkBucketName } from '../object/names.ts';
import { toCondition, tryCommitVersion } from '../object/objects.ts';
import { blocksOf, DamageList, type NeededBlock, Records } from './records.ts';
import type { BlockReader } from './repository/packs.ts';
import type { Repository, WorkOptions } from './repository.ts';
import type { Damage, Snapshot } from './snapshot.ts';
import { lostInBackup } from './verify.ts';

export type RestoreOptions = WorkOptions & {
  /** The default is all buckets. */
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
  /** Another name for `bucket`. If that bucket is new, it gets no policy and ignores ACLs, so it is private. */
  readonly into?: string | undefined;
  readonly overwrites?: boolean | undefined;
};

/** The lists name at most 10,000 versions each. */
export type RestoreReport = {
  readonly buckets: readonly string[];
  /** The number of versions that were written, and their size. */
  readonly restored: number;
  readonly bytes: number;
  /** The number of versions that the store already had. */
  readonly unchanged: number;
  /** The objects that differ from the snapshot and were not overwritten. */
  readonly kept: readonly Damage[];
  readonly keptVersions: number;
  readonly damage: readonly Damage[];
  readonly damagedVersions: number;
};

/** A batch of versions shares one commit. */
const batchLimits = { versions: 30, recordBytes: 256 * KiB, contentBytes: 4 * MiB };
const batchesAtOnce = 8;
const objectsAtOnce = 32;
const blocksAtOnce = 8;
const maxHeldBytes = 48 * MiB;

type Saved = Put & { readonly version: VersionRecord };

/**
 * Rejects with `not_found` if the snapshot has no such bucket. Damage does not end the restore; the report lists it.
 */
export async function restoreObjects(
  repository: Repository,
  snapshot: Snapshot,
  context: ObjectContext,
  options: RestoreOptions,
): Promise<RestoreReport> {
  const { prefix = '', into } = options;
  const call = { signal: options.signal };
  if (snapshot.scope !== 'store')
    throw new CopysetError('request.invalid', 'This is a copy of a catalog, not a backup');
  if (into !== undefined && options.bucket === undefined)
    throw new CopysetError('request.invalid', 'Only a single bucket can be restored under another name');
  await repository.packs.refresh(call);
  using records = new Records(repository);
  await records.load(snapshot.segments, call);
  const buckets = await chooseBuckets(records, options);
  const restore = new Restore(context, repository.packs.reader(call), await records.bucketNames(call), options);
  const versionsOf = async function* ({ id }: BucketRecord): AsyncGenerator<Saved> {
    for await (const { key, value } of records.existing(versionsIn(id, prefix), call))
      yield { key, value, version: versionCodec.decode(value) };
  };
  const sizeDecoder = versionCodec.only('bytes');
  let hasVersions = false;
  for (const { id } of buckets)
    for await (const { value } of records.existing(versionsIn(id, prefix), call)) {
      hasVersions = true;
      restore.progress.total += sizeDecoder.decode(value).bytes;
    }
  if (prefix !== '' && !hasVersions)
    throw new CopysetError('not_found', `This backup has no object whose key begins with "${prefix}"`, {
      details: { hint: 'check the prefix, or choose another backup with --at' },
    });
  for (const saved of buckets) {
    const origin = `${snapshot.id} ${saved.name}`;
    const { bucket, isNew } = await openBucket(context, saved, { name: into ?? saved.name, origin }, call);
    if (bucket.record.restoringFrom !== undefined) {
      const damagedBefore = restore.damage.count;
      await restore.addAll(bucket, versionsOf(saved), { mayExist: !isNew });
      const partlyRestoredFrom = restore.damage.count > damagedBefore ? origin : undefined;
      await finishBucket(context, bucket.record, { quotaBytes: saved.quotaBytes, partlyRestoredFrom }, call);
    } else if (bucket.record.partlyRestoredFrom === origin) {
      // Clients may have written since. A version with an id cannot collide with theirs, but a null version can.
      await restore.addAll(bucket, withIds(versionsOf(saved)), { mayExist: true });
      await restore.writeCurrent(bucket, versionsOf(saved), { onlyNull: true });
    } else await restore.writeCurrent(bucket, versionsOf(saved), { onlyNull: false });
  }
  const { counts, kept, damage } = restore;
  return {
    ...{ ...counts, buckets: buckets.map(({ name }) => into ?? name) },
    ...{ kept: kept.named, keptVersions: kept.count, damage: damage.named, damagedVersions: damage.count },
  };
}

async function chooseBuckets(records: Records, { bucket, signal }: RestoreOptions): Promise<BucketRecord[]> {
  const all = await Array.fromAsync(records.existing(bucketRange, { signal }), ({ value }) =>
    bucketCodec.decode(value),
  );
  const chosen = all.filter(({ name }) => name === (bucket ?? name));
  if (chosen.length > 0 || bucket === undefined) return chosen;
  const names = all.map(({ name }) => name).join(', ');
  throw new CopysetError('not_found', `This backup has no bucket ${bucket}. It has: ${names || 'none'}`, {
    details: { hint: '`copyset backup ls` lists the other backups' },
  });
}

/** A new bucket gets this store's default number of copies, because its disks may be different. */
async function openBucket(
  { kv, random, bucketDefaults }: ObjectContext,
  saved: BucketRecord,
  { name, origin: restoringFrom }: { readonly name: string; readonly origin: string },
  options: CallOptions,
) {
  checkBucketName(name);
  const found = await readRecord(kv, bucketCodec, bucketKey(name), options);
  if (found !== undefined && (found.record.restoringFrom ?? restoringFrom) !== restoringFrom) {
    const [id] = found.record.restoringFrom?.split(' ') ?? [];
    throw new CopysetError('precondition_failed', `Bucket ${name} is in the middle of a restore from backup ${id}`, {
      details: { hint: 'finish that restore, or delete the bucket with its versions' },
    });
  }
  if (found !== undefined) return { bucket: found, isNew: false };
  const { createdAtMs, blockBytes, isRootOnly } = saved;
  const privately =
    name !== saved.name && ({ policy: undefined, acl: undefined, ownership: 'BucketOwnerEnforced' } as const);
  const settings = { ...sharedSettings(saved), createdAtMs, blockBytes, isRootOnly, ...privately };
  await addBucket(kv, { ...bucketDefaults, ...settings, id: newId<BucketId>(random), name, restoringFrom }, options);
  return { bucket: await findBucket(kv, name, options), isNew: true };
}

async function finishBucket(
  { kv, clock }: ObjectContext,
  { name }: BucketRecord,
  { quotaBytes, partlyRestoredFrom }: Pick<BucketRecord, 'quotaBytes' | 'partlyRestoredFrom'>,
  options: CallOptions,
) {
  if (quotaBytes !== undefined) await setQuota(kv, name, quotaBytes, { clock, ...options });
  await changeBucket(kv, name, (bucket) => ({ ...bucket, restoringFrom: undefined, partlyRestoredFrom }), options);
}

async function* withIds(versions: AsyncIterable<Saved>): AsyncGenerator<Saved> {
  for await (const saved of versions) if (!saved.version.isNull) yield saved;
}

class Restore {
  readonly progress = { done: 0, total: 0 };
  readonly counts = { restored: 0, bytes: 0, unchanged: 0 };
  readonly kept = new DamageList();
  readonly damage = new DamageList();
  readonly #context: ObjectContext;
  readonly #reader: BlockReader;
  readonly #names: ReadonlyMap<BucketId, string>;
  readonly #options: RestoreOptions;
  readonly #call: CallOptions;
  readonly #memory = new Semaphore('blocks of a restore', maxHeldBytes, Number.POSITIVE_INFINITY);

  constructor(
    context: ObjectContext,
    reader: BlockReader,
    names: ReadonlyMap<BucketId, string>,
    options: RestoreOptions,
  ) {
    this.#context = context;
    this.#reader = reader;
    this.#names = names;
    this.#options = options;
    this.#call = { signal: options.signal };
  }

  /** Fills a new bucket. */
  addAll(bucket: Stored<BucketRecord>, versions: AsyncIterable<Saved>, { mayExist }: { readonly mayExist: boolean }) {
    const add = (batch: readonly Saved[]) =>
      this.#inSession(bucket, async (session) => {
        const missing = mayExist ? await this.#withoutExisting(bucket, batch) : batch;
        for (const saved of batch) if (!missing.includes(saved)) this.#skip(saved, 'unchanged');
        const copies = await Promise.allSettled(missing.map((saved) => this.#copyBlocks(session, saved)));
        for (const copy of copies) if (copy.status === 'rejected') throw copy.reason;
        const whole = missing.filter((_, at) => copies[at]?.status === 'fulfilled' && copies[at].value);
        await this.#commitBatch(session, bucket, whole);
        for (const saved of whole) this.#count(saved);
      });
    return eachBounded(batchesOf(versions), inParallel(batchesAtOnce), add, this.#call);
  }

  async #withoutExisting({ record }: Stored<BucketRecord>, batch: readonly Saved[]): Promise<Saved[]> {
    const { kv } = this.#context;
    const found = await Promise.all(batch.map(({ version }) => kv.get(versionKey(record.id, version), this.#call)));
    return batch.filter((_, at) => found[at] === undefined);
  }

  #commitBatch(session: WriteSession, opened: Stored<BucketRecord>, batch: readonly Saved[]): Promise<void> {
    const { kv } = this.#context;
    return session.commit(async (guard, repairs) => {
      if (repairs.length > 0) await kv.commit({ put: repairs }, this.#call);
      let [bucket, left] = [opened, batch];
      for (let tries = 0; tries < maxAttempts; tries++) {
        requireSameRestore(opened.record, bucket.record);
        const added = left.map(({ version }) =>
          version.isDeleteMarker ? version : { ...version, classId: guard.classId },
        );
        const usage = await planUsage(kv, bucket.record, { added, isReceived: true }, this.#call);
        const put = added.map((each) => ({
          key: versionKey(bucket.record.id, each),
          value: versionCodec.encode(each),
        }));
        const epoch = { kind: 'value', key: epochKey(guard.classId), value: guard.epoch } as const;
        const expect = [epoch, unchanged(bucket), ...put.map(({ key }) => absent(key)), ...usage.expect];
        const result = await kv.commit({ expect, put: [...put, ...usage.put] }, this.#call);
        if (result.committed) return undefined;
        if (result.failed === 0) return 'layout-moved';
        [bucket, left] = [await reloadBucket(kv, bucket, this.#call), await this.#withoutExisting(bucket, left)];
      }
      throw new CopysetError('conflict', `bucket ${opened.record.name} keeps changing during the restore`);
    }, this.#call);
  }

  /** Writes to an existing bucket. */
  writeCurrent(
    bucket: Stored<BucketRecord>,
    versions: AsyncIterable<Saved>,
    { onlyNull }: { readonly onlyNull: boolean },
  ) {
    let lastKey: string | undefined;
    const write = async (saved: Saved) => {
      const { key, isDeleteMarker } = saved.version;
      const isCurrent = key !== lastKey && !isDeleteMarker;
      lastKey = key;
      if (onlyNull && !saved.version.isNull) return;
      if (isCurrent) await this.#writeObject(bucket, saved);
      else this.#advance(saved.version.bytes);
    };
    return eachBounded(versions, inParallel(objectsAtOnce), write, this.#call);
  }

  async #writeObject(bucket: Stored<BucketRecord>, saved: Saved): Promise<void> {
    const { overwrites = false } = this.#options;
    requireWriter(bucket.record);
    const { kv } = this.#context;
    const found = await findReplaceable(kv, bucket.record, saved.version.key, this.#call);
    const current = found.current?.record;
    if (current !== undefined && isSameObject(current, saved.version)) return this.#skip(saved, 'unchanged');
    // While versioning is suspended, a write also replaces a null version that a delete marker hides.
    const replaced =
      bucket.record.versioning === 'enabled' ? [] : await findNullVersions(kv, bucket.record, found, this.#call);
    const isInTheWay = current?.isDeleteMarker === false || replaced.some(({ record }) => !record.isDeleteMarker);
    if (isInTheWay && !overwrites) return this.#skip(saved, 'kept');
    await this.#inSession(bucket, async (session) => {
      if (!(await this.#copyBlocks(session, saved))) return;
      const unrelated = { homeEpoch: 0, changeCount: undefined, parentStamp: undefined, parentSite: undefined };
      const version = { ...saved.version, ...unrelated, classId: session.classId };
      const condition = overwrites ? undefined : toCondition({ ifNoneMatch: '*' });
      try {
        await tryCommitVersion(this.#context, { session, bucket, version, condition }, this.#call);
        this.#count(saved);
      } catch (error) {
        if (!isCopysetError(error, 'precondition_failed')) throw error;
        this.kept.add(saved, this.#names, differsInStore);
      }
    });
  }

  async #inSession({ record }: Stored<BucketRecord>, work: (session: WriteSession) => Promise<void>): Promise<void> {
    const session = new WriteSession(this.#context, { classId: classOf(record), quorum: record.writeQuorum });
    await work(session).finally(session.end);
  }

  /** Resolves with false if the backup lacks a block of the version. */
  async #copyBlocks(session: WriteSession, saved: Saved): Promise<boolean> {
    let isWhole = true;
    const store = async (block: NeededBlock) => {
      using _ = await this.#memory.acquire(Math.min(maxHeldBytes, Math.max(1, block.bytes)), this.#call);
      const content = block.isManifest ? block.content : await this.#reader.read(block.name);
      if (content === undefined) isWhole = false;
      else if ((await session.write([content], this.#call)).ref.name !== block.name)
        throw new CopysetError('precondition_failed', 'This store names blocks with another hash than the backup');
      this.#advance(block.bytes);
    };
    const { blocks, manifest } = saved.version;
    if (manifest === undefined && blocks[0] !== undefined && blocks.length === 1) await store(blocks[0]);
    else
      await eachBounded(
        blocksOf(saved.version, (name) => this.#reader.read(name)),
        inParallel(blocksAtOnce),
        store,
        this.#call,
      );
    if (!isWhole) this.damage.add(saved, this.#names, lostInBackup);
    return isWhole;
  }

  #count({ version }: Saved): void {
    this.counts.restored += 1;
    this.counts.bytes += version.bytes;
  }

  #skip(saved: Saved, why: 'unchanged' | 'kept'): void {
    if (why === 'kept') this.kept.add(saved, this.#names, differsInStore);
    else this.counts.unchanged += 1;
    this.#advance(saved.version.bytes);
  }

  #advance(bytes: number): void {
    this.progress.done += bytes;
    this.#options.onProgress?.({ ...this.progress });
  }
}

const differsInStore = 'the store has another object with this name';

function inParallel(atOnce: number) {
  return { atOnce, maxBytes: atOnce, bytesOf: () => 1 };
}

function requireSameRestore(opened: BucketRecord, now: BucketRecord): void {
  requireWriter(now);
  if (now.restoringFrom === opened.restoringFrom && classOf(now) === classOf(opened) && !now.pausedUntilMs) return;
  throw new CopysetError('conflict', `Bucket ${now.name} was changed during the restore; run the restore again`);
}

function isSameObject(left: VersionRecord, right: VersionRecord): boolean {
  const describe = (version: VersionRecord) => {
    const { isDeleteMarker, etag, bytes, tags = {}, acl } = version;
    return JSON.stringify([isDeleteMarker, etag, bytes, headersOf(version), tags, acl]);
  };
  return describe(left) === describe(right);
}

async function* batchesOf(versions: AsyncIterable<Saved>): AsyncGenerator<Saved[]> {
  let [batch, recordBytes, contentBytes] = [[] as Saved[], 0, 0];
  for await (const saved of versions) {
    batch.push(saved);
    recordBytes += saved.value.byteLength;
    contentBytes += saved.version.bytes;
    const { versions: maxVersions, ...max } = batchLimits;
    if (batch.length < maxVersions && recordBytes < max.recordBytes && contentBytes < max.contentBytes) continue;
    yield batch;
    [batch, recordBytes, contentBytes] = [[], 0, 0];
  }
  if (batch.length > 0) yield batch;
}
