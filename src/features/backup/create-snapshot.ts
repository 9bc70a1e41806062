/**
 * Backs up a store at one revision of its catalog, while clients keep writing. Copying the data can take days, and
 * garbage collection must not wait that long. So a backup has two rounds:
 *
 * 1. It copies the catalog's records to a scratch file. A *base* scans all records, and then applies the changes that
 *    were made meanwhile. An *increment* reads only the changes since the last snapshot. Then it copies the blocks that
 *    the repository lacks. Some may have been collected by now; that does not matter yet. All the while it follows
 *    the change log. If the round was long, it is repeated for what has changed meanwhile.
 * 2. It registers as a running write, which keeps garbage collection from deleting any block that is still in use. It
 *    applies the changes since round 1, and copies their blocks. The scratch file now has the state at one revision.
 *
 * Finally it writes the records as segments, checks that the repository still has all files, and writes the snapshot's
 * document. It leaves a cursor in the change log for the next increment.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded, mapBounded } from '../../base/async/promises.ts';
import { successor } from '../../base/bytes.ts';
import { afterTurn } from '../../base/clock.ts';
import { isCodedClass } from '../../base/erasure-code.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import { KiB, MiB } from '../../base/units.ts';
import { listBuckets } from '../../store/catalog/buckets.ts';
import { keyPrefixes, rangeOf } from '../../store/catalog/codec/keys.ts';
import { beginReads } from '../../store/catalog/confirm-reads.ts';
import { isRestored } from '../../store/catalog/copy-catalog.ts';
import { openCursor, removeCursor } from '../../store/catalog/cursors.ts';
import { allVersions, contentDecoder, versionCodec } from '../../store/catalog/records/version.ts';
import type { KeyRange } from '../../store/catalog/stored.ts';
import type { Kv, Put, Revision } from '../../store/kv/kv.ts';
import { withRetriedReads } from '../../store/kv/retried-reads.ts';
import { blocksOf, DamageList, everything, type NeededBlock, Records } from './records.ts';
import type { PackWriter } from './repository/packs.ts';
import type { Repository, WorkOptions } from './repository.ts';
import { type ChangedRecord, type Damage, type Snapshot, segmentCodec, snapshotCodec } from './snapshot.ts';
import { type Dates, datesAfter } from './snapshot-dates.ts';
import { measure, vanished } from './totals.ts';
import { type Source, takeWriteAccess, type WriteAccess, type WriteAccessOptions } from './write-access.ts';

export type CreateOptions = WorkOptions &
  WriteAccessOptions & {
    readonly scope: Snapshot['scope'];
    /** Only tests set this. */
    readonly limits?: Partial<typeof defaultLimits>;
  };

const defaultLimits = {
  /**
   * A restore applies all increments since the base. So a new base is made when they have as many segments as the base,
   * and at least this many. The cost of bases is then in proportion to that of the increments.
   */
  addedSegments: 200,
  /** From this size on, increments leave the checks of the whole catalog and the whole index to bases and pruning. */
  largeVersions: 100_000,
  followEveryMs: 10_000,
};
/** Round 1 is repeated while it takes longer than this, so that round 2 is short. */
const repeats = { aboveMs: 60_000, max: 5 };
/** Beyond this many revisions for each segment, a scan is cheaper than the change log. */
const maxLagPerSegment = 10_000;
const maxRetriedVersions = 1_000;
const maxBaseAgeMs = 7 * 24 * 60 * 60_000;
const recordsPerPage = 1_000;
const segmentBytes = MiB;
const segmentsCheckedAtOnce = 8;
const copyBounds = { atOnce: 32, maxBytes: 48 * MiB };
/** If a block of this size is in the page cache, reading it at once costs far less than using the thread pool. */
const maxSyncReadBytes = 32 * KiB;
const storeKinds = ['bucket', 'accessKey', 'object'] as const;
const sizeDecoder = versionCodec.only('bytes');

/** A state of the catalog. It has everything that was committed before the time of `dates`. */
type Moment = { readonly revision: Revision; readonly incarnation: string; readonly dates: Dates };
const undated: Dates = { laterMs: 0, earlierMs: 0 };

/**
 * Resolves with the snapshot, the earlier ones, and the versions whose data the store cannot read; everything else is
 * backed up.
 * Rejects as `takeWriteAccess` does, and with the repository's error if that fails. Earlier snapshots are never harmed.
 */
export async function createSnapshot(
  repository: Repository,
  store: Source,
  options: CreateOptions,
): Promise<{
  readonly snapshot: Snapshot;
  readonly earlier: readonly Snapshot[];
  readonly unreadable: readonly Damage[];
}> {
  const call = { signal: options.signal };
  const source = { ...store, kv: withRetriedReads(store.kv, repository.clock) };
  const { largeVersions } = { ...defaultLimits, ...options.limits };
  const isLarge = (snapshot: Snapshot | undefined) => snapshot !== undefined && snapshot.versions >= largeVersions;
  const access = await takeWriteAccess(repository, source, { ...options, isQuickAfter: isLarge });
  if (options.scope === 'store') await repository.keepReserve(call);
  const confirm = await beginReads(source.kv, call);
  await using run = new Run(repository, source, options);
  try {
    await run.begin(access);
    await run.copyMostBlocks();
    const endWrite = source.writes.begin();
    try {
      run.records.round += 1;
      await run.advance();
      await run.copyBlocks({ followsLog: false });
    } finally {
      endWrite();
    }
  } finally {
    await run.writer.settled();
  }
  const { snapshot, moment, unreadable } = await run.describe(access);
  // A snapshot that lacks records would let pruning delete those that have them. An increment drops only the
  // records that the change log names, so it is confirmed only where that is cheap and rare.
  if (snapshot.increments === 0 || (options.scope === 'store' && !isLarge(snapshot))) {
    await confirm();
    await repository.index.verify(() => repository.pause(call));
  }
  const name = `snapshots/${snapshot.id}`;
  await requireFiles(repository, snapshot, call);
  await access.commit();
  await repository.documents.write(name, snapshotCodec.encode(snapshot), call);
  await access
    .commit({ ...moment, snapshot: snapshot.id, packs: repository.packs.digest() })
    .catch(async (error: unknown) => {
      // The other job may have pruned packs that this snapshot needs.
      if (isCopysetError(error, 'conflict')) await repository.documents.delete(name, call);
      throw error;
    });
  await run.leaveCursor(snapshot);
  return { snapshot, earlier: access.snapshots, unreadable };
}

/** Rejects with `format.damaged` if something without write access has deleted files while the backup was running. */
async function requireFiles(repository: Repository, { segments }: Snapshot, options: CallOptions) {
  const { packs, documents } = repository;
  const stored = await documents.list('catalog', options);
  const lost = [
    ...segments.map((id) => `catalog/${id}`).filter((name) => !stored.has(name)),
    ...(await packs.findVanished(options)),
  ];
  if (lost[0] !== undefined) throw vanished(repository, lost[0]);
}

class Run {
  readonly records: Records;
  readonly writer: PackWriter;
  readonly #repository: Repository;
  readonly #source: Source;
  readonly #options: CreateOptions;
  readonly #limits: typeof defaultLimits;
  readonly #cursor: string;
  readonly #call: CallOptions;
  readonly #progress = { done: 0, total: 0 };
  /** The snapshot to which the records are an increment. */
  #parent: Snapshot | undefined;
  /** Whether the cursor belongs to this run. During an increment it stays at the parent, in case the run fails. */
  #ownsCursor = false;
  #followedAtMs: number;
  #moment: Moment = { revision: 0, incarnation: '', dates: undated };

  constructor(repository: Repository, source: Source, options: CreateOptions) {
    this.#repository = repository;
    this.#source = source;
    this.#options = options;
    this.#limits = { ...defaultLimits, ...options.limits };
    this.#cursor = `backup ${repository.files.url}`;
    this.#followedAtMs = repository.clock.monotonicMs();
    this.#call = { signal: options.signal };
    this.records = new Records(repository);
    this.writer = repository.packs.writer(this.#call);
  }

  async begin({ snapshots, last }: WriteAccess): Promise<void> {
    const parent = snapshots.find(({ id }) => id === last.snapshot);
    const { revision = 0, incarnation = '' } = last;
    const hasSamePacks = this.#repository.packs.stillHas(last.packs);
    if (parent === undefined || !hasSamePacks || !(await this.#canBuildOn(parent))) return await this.#scan();
    this.#parent = parent;
    this.#moment = { revision, incarnation, dates: undated };
    for (const key of parent.unreadableKeys ?? []) {
      const version = await this.#source.kv.get(key, this.#call);
      if (version !== undefined) await this.#apply([version]);
    }
    await this.advance();
  }

  /** An increment trusts that the repository has everything that its parent needs. */
  async #canBuildOn(parent: Snapshot): Promise<boolean> {
    const { scope, unreadable, unreadableKeys = [], baseAtMs, segments, baseSegments = segments.length } = parent;
    const { documents } = this.#repository;
    if (scope !== this.#options.scope || unreadable > unreadableKeys.length) return false;
    if (segments.length - baseSegments >= Math.max(this.#limits.addedSegments, baseSegments)) return false;
    if (Math.abs(this.#source.stamps.nowMs() - baseAtMs) > maxBaseAgeMs) return false;
    const stored = await documents.list('catalog', this.#call);
    if (!segments.every((id) => stored.has(`catalog/${id}`))) return false;
    // A copy of the catalog is made every minute, which is too often to read the previous one.
    if (scope !== 'store') return true;
    const isIntact = (id: string) => documents.isIntact(`catalog/${id}`, this.#call);
    return (await mapBounded(segments, segmentsCheckedAtOnce, isIntact)).every(Boolean);
  }

  /** Brings the records to the present, and makes them a base if the change log does not reach back. */
  async advance(): Promise<void> {
    try {
      if (await this.#applyChanges()) return;
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
    }
    await this.#scan();
  }

  async #scan(): Promise<void> {
    const { kv } = this.#source;
    const ranges = this.#options.scope === 'store' ? storeKinds.map((kind) => rangeOf(kind)) : [everything];
    this.#ownsCursor = true;
    do {
      this.records.clear();
      this.#parent = undefined;
      const { incarnation } = await kv.status(this.#call);
      this.#moment = { revision: await openCursor(kv, this.#cursor, this.#call), incarnation, dates: undated };
      for (const range of ranges) {
        for await (const page of pagesOf(kv, range, this.#call)) {
          await this.#apply(page);
          if (this.#isFollowDue()) await this.#followLog(this.records.round);
        }
      }
    } while (!(await this.#applyChanges()));
  }

  #isFollowDue(): boolean {
    return this.#repository.clock.monotonicMs() - this.#followedAtMs >= this.#limits.followEveryMs;
  }

  /** Reads the log before it is trimmed. If that is no longer possible, the next `#applyChanges` notices it too. */
  async #followLog(round: number): Promise<void> {
    await this.#applyChanges(round).catch((error: unknown) => {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
    });
    if (this.#ownsCursor) await this.#moveCursor({});
    this.#followedAtMs = this.#repository.clock.monotonicMs();
    this.#options.onProgress?.({ ...this.#progress });
  }

  async leaveCursor({ segments }: Snapshot): Promise<void> {
    this.#ownsCursor = false;
    await this.#moveCursor({ maxLag: maxLagPerSegment * segments.length });
  }

  /** A cursor that could not be moved only keeps more of the log. */
  async #moveCursor(rules: { readonly maxLag?: number }): Promise<void> {
    const options = { ...this.#call, ...rules, from: this.#moment.revision };
    await openCursor(this.#source.kv, this.#cursor, options).catch(throwIfBug);
  }

  /** Resolves with false if the catalog may have lost revisions. */
  async #applyChanges(round = this.records.round): Promise<boolean> {
    const { kv, stamps } = this.#source;
    const dates = { laterMs: stamps.nowMs(), earlierMs: stamps.passedMs() };
    const { revision: end, incarnation } = await kv.status(this.#call);
    let { revision } = this.#moment;
    if (incarnation !== this.#moment.incarnation || end < revision) return false;
    while (revision < end) {
      const changes = await kv.changes(revision, recordsPerPage, this.#call);
      const records = changes.flatMap(({ puts, deletes }) => [...puts, ...deletes.map((key) => ({ key }))]);
      await this.#apply(records, round);
      revision = changes.at(-1)?.revision ?? end;
    }
    this.#moment = { revision, incarnation, dates };
    return (await kv.status(this.#call)).incarnation === incarnation;
  }

  #apply(records: readonly ChangedRecord[], round = this.records.round): Promise<void> {
    const inScope = records.filter(({ key }) => isInScope(key, this.#options.scope));
    return this.records.apply(inScope, this.#call, round);
  }

  /** Round 1, with its repetitions. */
  async copyMostBlocks(): Promise<void> {
    const { clock } = this.#repository;
    for (;;) {
      const beganMs = clock.monotonicMs();
      await this.copyBlocks({ followsLog: true });
      if (clock.monotonicMs() - beganMs <= repeats.aboveMs || this.records.round === repeats.max) return;
      this.records.round += 1;
      await this.advance();
    }
  }

  /** Copies the blocks of this round's versions. A version that changes or cannot be read moves to the next round. */
  async copyBlocks({ followsLog }: { readonly followsLog: boolean }): Promise<void> {
    if (this.#options.scope !== 'store') return;
    const { packs } = this.#repository;
    const inRound = { ...this.#call, round: this.records.round };
    for await (const { value } of this.records.existing(allVersions, inRound))
      this.#progress.total += sizeDecoder.decode(value).bytes;
    const copy = async ({ version, classId, block }: Needed) => {
      const { name, bytes } = block;
      if (block.isManifest && block.content === undefined) this.records.postpone(version.key);
      else if (!this.writer.isWriting(name) && !packs.has(name)) {
        const content = block.isManifest ? block.content : await this.#read({ name, classId, bytes });
        if (content === undefined) this.records.postpone(version.key);
        else await this.writer.add(name, content);
        if (content !== undefined && !block.isManifest) this.#source.readMemory?.give(content);
      }
      this.#progress.done += bytes;
      this.#options.onProgress?.({ ...this.#progress });
    };
    const bounds = { ...copyBounds, bytesOf: ({ block }: Needed) => block.bytes };
    const needed = this.#neededBy(this.records.existing(allVersions, inRound), followsLog);
    await eachBounded(needed, bounds, copy, this.#call);
    await this.writer.flush();
  }

  async *#neededBy(versions: AsyncIterable<Put>, followsLog: boolean): AsyncGenerator<Needed> {
    for await (const version of versions) {
      const content = contentDecoder.decode(version.value);
      const { classId } = content;
      for await (const block of blocksOf(content, (name) => this.#read({ name, classId }))) {
        yield { version, classId, block };
        if (followsLog && this.#isFollowDue()) await this.#followLog(this.records.round + 1);
      }
    }
  }

  /** A backup reads each block once, so it bypasses the cache tiers. */
  async #read(block: Parameters<Source['blocks']['read']>[0]): Promise<Uint8Array | undefined> {
    const { bytes = 0 } = block;
    // Only a read without a range notices a wrong fragment.
    if (!isCodedClass(block.classId) && bytes > 0 && bytes <= maxSyncReadBytes) {
      // Without this wait, a long run of synchronous reads would hold up clients and the reads that need the disk.
      await new Promise<void>(afterTurn);
      const resident = this.#source.blocks.readNow(block, { from: 0, to: bytes, of: bytes });
      if (resident !== undefined) return resident;
    }
    try {
      return await this.#source.blocks.read(block, { ...this.#call, skipsTiers: true });
    } catch (error) {
      if (!isCopysetError(error, 'block.unavailable')) throw error;
      return undefined;
    }
  }

  /** Writes the segments, and returns the snapshot that names them. */
  async describe({ snapshots, last, commit }: WriteAccess) {
    const { storeId, account, kv } = this.#source;
    const { scope } = this.#options;
    const parent = this.#parent;
    const damage = new DamageList();
    const unreadableKeys: Uint8Array[] = [];
    const names = new Map((await listBuckets(kv, this.#call)).map(({ id, name }) => [id, name]));
    for await (const version of this.records.existing(allVersions, { ...this.#call, round: this.records.round + 1 })) {
      damage.add(version, names, 'the store cannot read its data');
      if (unreadableKeys.length < maxRetriedVersions) unreadableKeys.push(version.key);
    }
    const written = await this.#writeSegments();
    const segments = [...(parent?.segments ?? []), ...written.segments];
    const { revision, incarnation } = this.#moment;
    const dates = datesAfter(snapshots.at(-1), this.#moment.dates);
    const snapshot: Snapshot = {
      id: this.#repository.newId(),
      ...dates,
      storeId,
      scope,
      account,
      ...(await this.#measure(segments, () => commit({ snapshot: last.snapshot }))),
      segments,
      ...(parent && { baseSegments: parent.baseSegments ?? parent.segments.length }),
      baseAtMs: parent?.baseAtMs ?? dates.atMs,
      increments: parent === undefined ? 0 : parent.increments + 1,
      addedBytes: this.writer.writtenBytes + written.bytes,
      unreadable: damage.count,
      ...(damage.count > 0 && { unreadableKeys }),
      ...(scope === 'catalog' && { incarnation, revision }),
    };
    return { snapshot, moment: { revision, incarnation }, unreadable: damage.named };
  }

  async #writeSegments(): Promise<{ segments: string[]; bytes: number }> {
    const repository = this.#repository;
    const written = { segments: [] as string[], bytes: 0 };
    let [records, bytes] = [[] as ChangedRecord[], 0];
    const write = async () => {
      const id = repository.newId();
      written.bytes += await repository.documents.write(`catalog/${id}`, segmentCodec.encode({ records }), this.#call);
      written.segments.push(id);
      records = [];
      bytes = 0;
    };
    for await (const record of this.records.changes(everything, this.#call)) {
      if (record.value === undefined && this.#parent === undefined) continue;
      records.push(record);
      bytes += record.key.byteLength + (record.value?.byteLength ?? 0);
      if (bytes >= segmentBytes) await write();
    }
    if (records.length > 0) await write();
    return written;
  }

  /** If a segment of the parent turns out to be lost, the next snapshot must be a base. */
  async #measure(segments: readonly string[], forgetParent: () => Promise<void>) {
    if (this.#options.scope !== 'store') return { versions: 0, bytes: 0 };
    try {
      return await measure(this.#repository, segments, this.#call);
    } catch (error) {
      if (isCopysetError(error, 'format.damaged')) await forgetParent();
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.records[Symbol.dispose]();
    if (this.#ownsCursor) await removeCursor(this.#source.kv, this.#cursor).catch(throwIfBug);
  }
}

type Needed = { readonly version: Put; readonly classId: number; readonly block: NeededBlock };

function isInScope(key: Uint8Array, scope: Snapshot['scope']): boolean {
  const prefix = String.fromCharCode(key[0] ?? 0);
  if (scope === 'store') return storeKinds.some((kind) => keyPrefixes[kind] === prefix);
  return isRestored({ key });
}

async function* pagesOf(kv: Kv, { from, to }: KeyRange, options: CallOptions): AsyncGenerator<readonly Put[]> {
  for (let start = from; ; ) {
    const { entries, more } = await kv.range({ from: start, to, limit: recordsPerPage }, options);
    yield entries;
    const last = entries.at(-1);
    if (!more || last === undefined) return;
    start = successor(last.key);
  }
}
