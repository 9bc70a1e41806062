/** Writes the versions of a snapshot, with their blocks, into the buckets that a restore has created. */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError } from '../../base/errors.ts';
import { blockPageOffset } from '../../base/memory/aligned-memory.ts';
import { giveAtEnd } from '../../base/memory/block-memory.ts';
import { KiB, MiB } from '../../base/units.ts';
import { heldBackReason, IncompleteFolders } from '../../contracts/checkpoints/last-files/incomplete-folders.ts';
import { isLastFile } from '../../contracts/checkpoints/last-files/names.ts';
import { hasName } from '../../contracts/storage/block-name.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { classFor, ownClassesOf, type Placing, placingFor } from '../../store/catalog/bucket-classes.ts';
import { reloadBucket } from '../../store/catalog/buckets.ts';
import { adding, planVersions } from '../../store/catalog/plan-versions.ts';
import { type BucketRecord, classOf } from '../../store/catalog/records/bucket.ts';
import { type VersionRecord, versionKey } from '../../store/catalog/records/version.ts';
import { maxAttempts, type Stored, unchanged } from '../../store/catalog/stored.ts';
import { stillPlaced } from '../../store/catalog/versions.ts';
import type { Put } from '../../store/kv/kv.ts';
import { WriteSession } from '../../store/object/content/write-session.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { sealNamed } from '../../store/volume/stored-form.ts';
import { KeyCheck } from './needed-keys.ts';
import { blocksOf, DamageList, type NeededBlock } from './records.ts';
import type { BlockReader } from './repository/packs.ts';
import type { WorkOptions } from './repository.ts';
import type { OpenedBucket } from './restore-bucket.ts';
import { lostInBackup } from './verify.ts';

/** A batch of versions shares one commit. */
const batchLimits = { versions: 30, recordBytes: 256 * KiB, contentBytes: 4 * MiB };
const batchesAtOnce = 8;
const blocksAtOnce = 8;
const maxHeldBytes = 48 * MiB;

/** A version with its key and its value in the snapshot. */
export type Saved = Put & { readonly version: VersionRecord; readonly isCurrent: boolean };

export class Restore {
  readonly progress = { done: 0, total: 0 };
  readonly counts = { restored: 0, bytes: 0, unchanged: 0, undecryptable: 0 };
  readonly damage = new DamageList();
  readonly heldBack = new DamageList();
  readonly keys: KeyCheck;
  readonly #context: ObjectContext;
  readonly #reader: BlockReader;
  readonly #names: ReadonlyMap<BucketId, string>;
  readonly #options: WorkOptions;
  readonly #call: CallOptions;
  readonly #memory = new Semaphore('blocks of a restore', maxHeldBytes, Number.POSITIVE_INFINITY);
  /**
   * New pages would cost more than reading and decrypting a block. At this offset, a volume need not copy it either.
   */
  readonly #buffers = {
    take: (bytes: number) => this.#context.blockMemory.take(bytes, { leadBytes: blockPageOffset }),
  };

  constructor(context: ObjectContext, reader: BlockReader, names: ReadonlyMap<BucketId, string>, options: WorkOptions) {
    this.#context = context;
    this.#reader = reader;
    this.#names = names;
    this.#options = options;
    this.#call = { signal: options.signal };
    this.keys = new KeyCheck(context.keys, this.#call);
  }

  /** Fills a new bucket. The versions keep their dates, so last files need no order among themselves. */
  async addAll({ bucket, state }: OpenedBucket, versions: () => AsyncIterable<Saved>) {
    const incomplete = new IncompleteFolders();
    const addTo = (placing: Placing, batch: readonly Saved[]) =>
      this.#inSession(placing, async (session) => {
        const missing = await this.#findMissing({ bucket, state }, batch);
        const copies = await Promise.allSettled(missing.map((saved) => this.#copyBlocks(session, saved)));
        for (const copy of copies) if (copy.status === 'rejected') throw copy.reason;
        const whole = missing.filter((_, at) => copies[at]?.status === 'fulfilled' && copies[at].value);
        await this.#commitBatch(session, bucket, whole);
        for (const saved of missing) {
          if (whole.includes(saved)) this.#count(saved);
          else if (saved.isCurrent) incomplete.noteMissing(saved.version.key);
        }
      });
    // Each version goes straight into its own class, because the cold ones may not fit on the ordinary volumes.
    const add = async (batch: readonly Saved[]) => {
      for (const own of Map.groupBy(batch, ({ version }) => classFor(bucket.record, version)).values())
        await addTo(placingFor(bucket.record, (own[0] as Saved).version), own);
    };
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

  /**
   * Clients may have used a bucket that an earlier attempt has finished, so nothing is added to it. But the damage that
   * the earlier attempt has met must still be reported.
   */
  async checkAll(opened: OpenedBucket, versions: AsyncIterable<Saved>): Promise<void> {
    const check = async (batch: readonly Saved[]) => {
      for (const saved of await this.#findMissing(opened, batch)) {
        this.damage.add(saved, this.#names, 'an earlier attempt has left it out, or a client has deleted it since');
        this.#advance(saved.version.bytes);
      }
    };
    await eachBounded(
      batchesOf(versions, () => true),
      inParallel(batchesAtOnce),
      check,
      this.#call,
    );
  }

  /** Returns the versions that the bucket lacks. It counts the others, and those that cannot be decrypted. */
  async #findMissing({ bucket, state }: OpenedBucket, batch: readonly Saved[]): Promise<readonly Saved[]> {
    for (const { version } of batch) if (await this.keys.findMissing(version)) this.counts.undecryptable += 1;
    const missing = state === 'created' ? batch : await this.#withoutExisting(bucket, batch);
    for (const saved of batch) if (!missing.includes(saved)) this.#skip(saved, 'unchanged');
    return missing;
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
        const epoch = stillPlaced(guard);
        const result = await kv.commit({ ...plan, expect: [epoch, unchanged(bucket), ...plan.expect] }, this.#call);
        if (result.committed) return undefined;
        if (result.failed === 0) return 'layout-moved';
        [bucket, left] = [await reloadBucket(kv, bucket, this.#call), await this.#withoutExisting(bucket, left)];
      }
      throw new CopysetError('conflict', `bucket ${opened.record.name} keeps changing during the restore`);
    }, committing);
  }

  async #inSession<T>(placing: Placing, work: (session: WriteSession) => Promise<T>): Promise<T> {
    const session = new WriteSession(this.#context, { classId: classOf(placing), quorum: placing.writeQuorum });
    return await work(session).finally(session.end);
  }

  /** Resolves with false if the backup lacks a block of the version. */
  async #copyBlocks(session: WriteSession, saved: Saved): Promise<boolean> {
    let isWhole = true;
    const store = async (block: NeededBlock) => {
      using _ = await this.#reserveMemory(block.bytes);
      const content = block.isManifest ? block.content : await this.#reader.read(block.name, this.#buffers);
      using _buffer = giveAtEnd(content === undefined ? [] : [content]);
      if (content === undefined || !hasName([content], block.name)) isWhole = false;
      else await session.writeSealed(sealNamed(block.name, [content], session.classId), this.#call);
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

  /** A request for more than the limit takes all of it, so that it can still run. */
  #reserveMemory(bytes: number) {
    return this.#memory.acquire(Math.min(maxHeldBytes, Math.max(1, bytes)), this.#call);
  }

  #count({ version }: Saved): void {
    this.counts.restored += 1;
    this.counts.bytes += version.bytes;
  }

  #skip(saved: Saved, why: 'unchanged' | 'held-back'): void {
    if (why === 'held-back') this.heldBack.add(saved, this.#names, heldBackReason);
    else this.counts.unchanged += 1;
    this.#advance(saved.version.bytes);
  }

  #advance(bytes: number): void {
    this.progress.done += bytes;
    this.#options.onProgress?.({ ...this.progress });
  }
}

function inParallel(atOnce: number) {
  return { atOnce, maxBytes: atOnce, bytesOf: () => 1 };
}

function requireSameRestore(opened: BucketRecord, now: BucketRecord): void {
  const isSame = now.restore?.snapshot === opened.restore?.snapshot;
  if (isSame && ownClassesOf(now).join() === ownClassesOf(opened).join() && !now.pausedUntilMs) return;
  throw new CopysetError('conflict', `Bucket ${now.name} was changed during the restore; run the restore again`);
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
