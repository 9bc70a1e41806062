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
 *    A slow repository must not fill the store's disks, so the registration ends early when space is short. The backup
 *    goes on, and fails if a block is gone by then.
 *
 * Finally it writes the records as segments, and then its intent (intents.ts). It checks that none of its files is
 * retired or missing, and writes the snapshot's document. It leaves a cursor in the change log for the next increment.
 * The backup of a store deletes nothing, so it works with credentials that cannot delete.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded, mapBounded } from '../../base/async/promises.ts';
import { equalBytes, successor } from '../../base/bytes.ts';
import { afterIteration } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import { giveAtEnd, moveOut } from '../../base/memory/block-memory.ts';
import { MiB } from '../../base/units.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import { listBuckets } from '../../store/catalog/buckets.ts';
import { keyPrefixes, rangeOf } from '../../store/catalog/codec.ts';
import { isRestored } from '../../store/catalog/history.ts';
import { openCursor, removeCursor } from '../../store/catalog/positions.ts';
import { allVersions, contentDecoder, versionCodec } from '../../store/catalog/records/version.ts';
import { mayLackVersions } from '../../store/catalog/replicated.ts';
import { beginReads, type KeyRange } from '../../store/catalog/stored.ts';
import type { Kv, Put, Revision } from '../../store/kv/kv.ts';
import { type RetriedKv, withRetriedReads } from '../../store/kv/retried-reads.ts';
import { mayBeResident, readResident } from '../../store/replica/read-resident.ts';
import { alongside } from './alongside.ts';
import { ExcludedBuckets } from './excluded-buckets.ts';
import { writeIntent } from './intents.ts';
import { blocksOf, DamageList, everything, type NeededBlock, Records } from './records.ts';
import type { PackWriter } from './repository/packs.ts';
import type { Repository, WorkOptions } from './repository.ts';
import { printRetention, type Retention } from './retention.ts';
import { otherSeries, type SeriesSummary } from './series.ts';
import { type ChangedRecord, type Damage, type Snapshot, segmentCodec, snapshotCodec } from './snapshot.ts';
import { type Dates, datesAfter } from './snapshot-dates.ts';
import { measure, vanished } from './totals.ts';
import {
  type LastSnapshot,
  type Source,
  takeWriteAccess,
  type WriteAccess,
  type WriteAccessOptions,
} from './write-access.ts';

export type CreateOptions = WorkOptions &
  WriteAccessOptions & {
    readonly scope: Snapshot['scope'];
    /** The names of the buckets to leave out. */
    readonly excludedBuckets?: readonly string[] | undefined;
    /** The store's retention, which the snapshot records. */
    readonly keep?: Retention | undefined;
    /** The caller uses `renewBase`. A base is then made here only if that is long overdue, or cannot be avoided. */
    readonly postponesBase?: boolean;
    /** A base calls this with the number of records that it has read so far. */
    readonly onScanned?: (records: number) => void;
    /** The names of the run's cursors begin with this prefix. Without it, they contain the repository's URL. */
    readonly cursorPrefix?: string;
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
  checkSpaceEveryMs: 1_000,
  /** A copy of the catalog whose base has n times as many segments lists its files only for every nth increment. */
  listedSegments: 100,
};
/** Round 1 is repeated while it takes longer than this, so that round 2 is short. */
const repeats = { aboveMs: 60_000, max: 5 };
/** Beyond this many revisions for each segment, a scan is cheaper than the change log. */
const maxLagPerSegment = 10_000;
const maxRetriedVersions = 1_000;
const maxNamedBuckets = 10;
const maxBaseAgeMs = 7 * 24 * 60 * 60_000;
const recordsPerPage = 1_000;
const segmentBytes = MiB;
const segmentsCheckedAtOnce = 8;
const copyBounds = { atOnce: 32, maxBytes: 48 * MiB };
const storeKinds = ['bucket', 'accessKey', 'object'] as const;
const sizeDecoder = versionCodec.only('bytes');

/** A state of the catalog. It has everything that was committed before the time of `dates`. */
type Moment = { readonly revision: Revision; readonly incarnation: string; readonly dates: Dates };
/** An increment builds on this earlier snapshot. */
type Parent = { readonly snapshot: Snapshot; readonly moment: Omit<Moment, 'dates'> };
type RetriedSource = Source & { readonly kv: RetriedKv };
const undated: Dates = { laterMs: 0, earlierMs: 0 };

/**
 * Resolves with the snapshot, the earlier ones, and the versions whose data the store cannot read; everything else is
 * backed up. Rejects as `takeWriteAccess` does, with `conflict` if another job has retired or deleted a file that the
 * snapshot needs, and with the repository's error if that fails. Earlier snapshots are never harmed.
 */
export async function createSnapshot(
  repository: Repository,
  store: Source,
  options: CreateOptions,
): Promise<{
  readonly snapshot: Snapshot;
  readonly earlier: readonly Snapshot[];
  readonly otherSeries: readonly SeriesSummary[];
  readonly unreadable: readonly Damage[];
}> {
  const call = { signal: options.signal };
  const source = { ...store, kv: withRetriedReads(store.kv, repository.clock) };
  const access = await takeWriteAccess(repository, source, options);
  if (options.scope === 'store') {
    const newest = access.own.at(-1);
    await repository.packs.refresh({ ...call, isQuick: newest !== undefined && isLarge(newest, options) });
    repository.requireIntactLists();
    await repository.keepReserve(call);
  }
  await using run = new Run(repository, source, options);
  const draft = await run.draft(access, await run.findParent(access));
  await run.publish(access, draft);
  return {
    snapshot: draft.snapshot,
    earlier: access.snapshots,
    otherSeries: otherSeries(access),
    unreadable: draft.unreadable,
  };
}

type RenewOptions = Pick<CreateOptions, 'signal' | 'onScanned' | 'cursorPrefix'> & {
  readonly periodMs: number;
  /** This must call `add`, which adds a snapshot of the present state. */
  readonly update: (add: () => Promise<void>) => Promise<void>;
};

/**
 * Gives a copy of the catalog a new base. That can take an hour, so the old base gets an increment in every period
 * until then. The new one is published together with an increment, because it is older than those by then.
 */
export async function renewBase(repository: Repository, store: Source, given: RenewOptions): Promise<void> {
  const { clock } = repository;
  const options = { ...given, scope: 'catalog', postponesBase: true } as const;
  const source = { ...store, kv: withRetriedReads(store.kv, clock) };
  let access = await takeWriteAccess(repository, source, options);
  const addIncrement = async (base?: Parent) => {
    await using run = new Run(repository, source, options);
    const draft = await run.draft(access, base ?? (await run.findParent(access)));
    access = { ...access, own: [draft.snapshot], record: await run.publish(access, draft) };
  };
  // The cursor of the base must stay until its increment has read the log.
  await using stack = new AsyncDisposableStack();
  const writeBase = (call: CallOptions) =>
    stack.use(new Run(repository, source, { ...options, ...call }, 'new base')).draft(access, undefined);
  const base = await alongside(writeBase, () => given.update(addIncrement), { ...given, clock });
  await given.update(() => addIncrement(base));
}

type Limited = Pick<CreateOptions, 'limits' | 'postponesBase'>;

export function isBaseDue(snapshot: Snapshot, nowMs: number, { limits, postponesBase }: Limited = {}): boolean {
  const { baseAtMs, segments, baseSegments = segments.length } = snapshot;
  const factor = postponesBase === true ? 2 : 1;
  const maxAdded = Math.max(limits?.addedSegments ?? defaultLimits.addedSegments, baseSegments);
  return segments.length - baseSegments >= factor * maxAdded || Math.abs(nowMs - baseAtMs) > factor * maxBaseAgeMs;
}

/** Whether the work that follows this snapshot lists the repository's segments. */
export function isListingDue(snapshot: Snapshot, { limits }: Limited = {}): boolean {
  const { scope, increments, baseSegments = 0 } = snapshot;
  const interval = Math.ceil(baseSegments / (limits?.listedSegments ?? defaultLimits.listedSegments));
  return scope === 'store' || increments % Math.max(1, interval) === 0;
}

function isLarge({ versions }: Snapshot, { limits }: Limited): boolean {
  return versions >= (limits?.largeVersions ?? defaultLimits.largeVersions);
}

/** Rejects with `conflict` if a file on which the snapshot may rely is retired or missing. */
async function requireFiles(repository: Repository, { segments }: Snapshot, options: CallOptions) {
  const { packs, retired } = repository;
  const usable = packs.usable().map(({ id }) => id);
  await retired.read(options);
  repository.requireIntactLists();
  const segment = await findUnusable(repository, segments, options);
  if (segment !== undefined) throw vanished(repository, `catalog/${segment}`);
  const pack = usable.find((id) => retired.has(id)) ?? (await packs.findMissing(usable, options))[0];
  if (pack !== undefined) throw vanished(repository, packs.nameOf(pack));
}

/**
 * Returns a segment that is retired or missing. A backup needs both copies, because a pruning may have deleted the
 * first and removed its list before the second was written.
 */
async function findUnusable(repository: Repository, segments: readonly string[], options: CallOptions) {
  const { documents, retired, isInVolume } = repository;
  const copies = await documents.list('catalog', options);
  return segments.find((id) => retired.has(id) || (copies.get(`catalog/${id}`) ?? 0) < (isInVolume ? 1 : 2));
}

class Run {
  readonly #records: Records;
  readonly #writer: PackWriter;
  readonly #repository: Repository;
  readonly #source: RetriedSource;
  readonly #options: CreateOptions;
  readonly #limits: typeof defaultLimits;
  readonly #excluded: ExcludedBuckets;
  readonly #cursor: string;
  readonly #call: CallOptions;
  readonly #progress = { done: 0, total: 0 };
  /** The snapshot to which the records are an increment. */
  #parent: Snapshot | undefined;
  /** Whether the cursor belongs to this run. During an increment it stays at the parent, in case the run fails. */
  #ownsCursor = false;
  #followedAtMs: number;
  #moment: Moment = { revision: 0, incarnation: '', dates: undated };

  constructor(repository: Repository, source: RetriedSource, options: CreateOptions, reader = 'backup') {
    this.#repository = repository;
    this.#source = source;
    this.#options = options;
    this.#limits = { ...defaultLimits, ...options.limits };
    this.#excluded = new ExcludedBuckets(source.kv, options.excludedBuckets ?? []);
    this.#cursor = options.cursorPrefix ? options.cursorPrefix + reader : `${reader} ${repository.files.url}`;
    this.#followedAtMs = repository.clock.monotonicMs();
    this.#call = { signal: options.signal };
    this.#records = new Records(repository);
    this.#writer = repository.packs.writer(this.#call);
  }

  /** Resolves with undefined if the next snapshot must be a base. */
  async findParent({ own, record: last }: WriteAccess): Promise<Parent | undefined> {
    const snapshot = own.find(({ id }) => id === last.snapshot);
    const { revision = 0, incarnation = '' } = last;
    const hasSamePacks = this.#repository.packs.stillHas(last.packs);
    if (snapshot === undefined || !hasSamePacks || !(await this.#canBuildOn(snapshot))) return undefined;
    return { snapshot, moment: { revision, incarnation } };
  }

  /** Writes everything but the snapshot's document. */
  async draft(access: WriteAccess, parent: Parent | undefined) {
    const confirm = await beginReads(this.#source.kv, this.#call);
    try {
      await (parent === undefined ? this.#scan() : this.#continueFrom(parent));
      await this.#copyMostBlocks();
      await this.#copyLastBlocks();
    } finally {
      await this.#writer.settled();
    }
    // A base that cannot be confirmed must not leave all its segments behind in every attempt.
    if (this.#parent === undefined) await confirm();
    const draft = await this.#describe(access);
    const { snapshot } = draft;
    // A snapshot that lacks records would let pruning delete those that have them. An increment drops only the
    // records that the change log names, so it is confirmed only where that is cheap and rare.
    if (snapshot.increments === 0 || (snapshot.scope === 'store' && !isLarge(snapshot, this.#options))) {
      await confirm();
      await this.#repository.index.verify(() => this.#repository.pause(this.#call));
    }
    return draft;
  }

  /** Writes the snapshot's document, and resolves with what the catalog then says about the repository. */
  async publish(access: WriteAccess, { snapshot, moment }: Parent): Promise<LastSnapshot> {
    const [repository, call] = [this.#repository, this.#call];
    const { isInVolume, documents } = repository;
    const name = `snapshots/${snapshot.id}`;
    if (!isInVolume) await writeIntent(repository, snapshot, call);
    if (isListingDue(this.#parent ?? snapshot, this.#options)) await requireFiles(repository, snapshot, call);
    await (isInVolume ? access.commit() : access.note(snapshot.id));
    // A database that has restarted may have lost the token or the note.
    if (!isInVolume) await this.#source.kv.requireSameIncarnation(call);
    await documents.write(name, snapshotCodec.encode(snapshot), call);
    const last = { ...moment, snapshot: snapshot.id, packs: repository.packs.digest() };
    await access.commit(last).catch(async (error: unknown) => {
      // No intent protects the copy of a catalog, so the other job may have pruned its segments.
      if (isInVolume && isCopysetError(error, 'conflict')) await documents.delete(name, call);
      throw error;
    });
    await this.#leaveCursor(snapshot);
    return last;
  }

  async #continueFrom({ snapshot, moment }: Parent): Promise<void> {
    this.#parent = snapshot;
    this.#moment = { ...moment, dates: undated };
    for (const key of snapshot.unreadableKeys ?? []) {
      const version = await this.#source.kv.get(key, this.#call);
      if (version !== undefined) await this.#apply([version]);
    }
    await this.#advance();
  }

  /** An increment trusts that the repository has everything that its parent needs. */
  async #canBuildOn(parent: Snapshot): Promise<boolean> {
    const { scope, unreadable, unreadableKeys = [], excludedBuckets = [], segments, formerLevel } = parent;
    const { documents } = this.#repository;
    // All segments of a snapshot have one format.
    if (formerLevel !== undefined) return false;
    if (scope !== this.#options.scope || unreadable > unreadableKeys.length) return false;
    if (excludedBuckets.join() !== this.#excluded.names.join()) return false;
    if (isBaseDue(parent, this.#source.stamps.nowMs(), this.#options)) return false;
    if (!isListingDue(parent, this.#options)) return true;
    if ((await findUnusable(this.#repository, segments, this.#call)) !== undefined) return false;
    // A copy of the catalog is made every minute, which is too often to read the previous one.
    if (scope !== 'store') return true;
    const isIntact = (id: string) => documents.isIntact(`catalog/${id}`, this.#call);
    return (await mapBounded(segments, segmentsCheckedAtOnce, isIntact)).every(Boolean);
  }

  /** Brings the records to the present, and makes them a base if the change log does not reach back. */
  async #advance(): Promise<void> {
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
      this.#records.clear();
      this.#parent = undefined;
      const { incarnation } = await kv.status(this.#call);
      this.#moment = { revision: await openCursor(kv, this.#cursor, this.#call), incarnation, dates: undated };
      let scanned = 0;
      for (const range of ranges) {
        for await (const page of pagesOf(kv, range, this.#call)) {
          await this.#apply(page);
          scanned += page.length;
          this.#options.onScanned?.(scanned);
          if (this.#isFollowDue()) await this.#followLog(this.#records.round);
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

  async #leaveCursor({ segments }: Snapshot): Promise<void> {
    this.#ownsCursor = false;
    await this.#moveCursor({ maxLag: maxLagPerSegment * segments.length });
  }

  /** A cursor that could not be moved only keeps more of the log. */
  async #moveCursor(rules: { readonly maxLag?: number }): Promise<void> {
    const options = { ...this.#call, ...rules, from: this.#moment.revision };
    await openCursor(this.#source.kv, this.#cursor, options).catch(throwIfBug);
  }

  /** Resolves with false if the catalog may have lost revisions. */
  async #applyChanges(round = this.#records.round): Promise<boolean> {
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

  async #apply(records: readonly ChangedRecord[], round = this.#records.round): Promise<void> {
    const inScope = records.filter(({ key }) => isInScope(key, this.#options.scope));
    await this.#records.apply(await this.#excluded.leaveOut(inScope, this.#call), this.#call, round);
  }

  /** Round 1, with its repetitions. */
  async #copyMostBlocks(): Promise<void> {
    const { clock } = this.#repository;
    for (;;) {
      const beganMs = clock.monotonicMs();
      await this.#copyBlocks({ followsLog: true });
      if (clock.monotonicMs() - beganMs <= repeats.aboveMs || this.#records.round === repeats.max) return;
      this.#records.round += 1;
      await this.#advance();
    }
  }

  /** Round 2. */
  async #copyLastBlocks(): Promise<void> {
    const { writes, isSpaceShort } = this.#source;
    const endWrite = writes.begin();
    let hasReleased = false;
    const copy = async () => {
      this.#records.round += 1;
      await this.#advance();
      await this.#copyBlocks({ followsLog: false });
    };
    const releaseIfNeeded = async () => {
      hasReleased ||= (await isSpaceShort?.(this.#call)) === true;
      if (hasReleased) endWrite();
    };
    const watching = { ...this.#call, clock: this.#repository.clock, periodMs: this.#limits.checkSpaceEveryMs };
    await alongside(copy, releaseIfNeeded, watching).finally(endWrite);
    if (hasReleased) await this.#requireNoneCollected();
  }

  /** An unreadable version that the catalog still has is damaged. Any other one may have been collected. */
  async #requireNoneCollected(): Promise<void> {
    const unreadable = this.#records.existing(allVersions, { ...this.#call, round: this.#records.round + 1 });
    for await (const { key, value } of unreadable) {
      const now = await this.#source.kv.get(key, this.#call);
      if (now !== undefined && equalBytes(now.value, value)) continue;
      const problem = `${this.#repository.files.url} cannot keep up with the clients`;
      throw new CopysetError('busy', `${problem}, and the store needed the space of data that was not copied yet`, {
        details: { hint: 'use a faster repository, give the store more space, or back up at a quieter time' },
      });
    }
  }

  /** Copies the blocks of this round's versions. A version that changes or cannot be read moves to the next round. */
  async #copyBlocks({ followsLog }: { readonly followsLog: boolean }): Promise<void> {
    if (this.#options.scope !== 'store') return;
    const { packs } = this.#repository;
    const inRound = { ...this.#call, round: this.#records.round };
    for await (const { value } of this.#records.existing(allVersions, inRound))
      this.#progress.total += sizeDecoder.decode(value).bytes;
    const copy = async ({ version, classId, block }: Needed) => {
      const { name, bytes } = block;
      if (block.isManifest && block.content === undefined) this.#records.postpone(version.key);
      else if (!this.#writer.isWriting(name) && !packs.has(name)) {
        const content = block.isManifest ? block.content : await this.#read({ name, classId, bytes });
        using _ = content && giveAtEnd([content]);
        if (content === undefined) this.#records.postpone(version.key);
        else await this.#writer.add(name, content);
      }
      this.#progress.done += bytes;
      this.#options.onProgress?.({ ...this.#progress });
    };
    const bounds = { ...copyBounds, bytesOf: ({ block }: Needed) => block.bytes };
    const needed = this.#neededBy(this.#records.existing(allVersions, inRound), followsLog);
    await eachBounded(needed, bounds, copy, this.#call);
    await this.#writer.flush();
  }

  async *#neededBy(versions: AsyncIterable<Put>, followsLog: boolean): AsyncGenerator<Needed> {
    const onSkipped = (bytes: number) => {
      this.#progress.done += bytes;
    };
    const walk = { ...this.#call, clock: this.#repository.clock, onSkipped };
    for await (const version of versions) {
      const content = contentDecoder.decode(version.value);
      const { classId } = content;
      const readNode = (name: BlockName) => this.#read({ name, classId }).then((node) => node && moveOut(node));
      for await (const block of blocksOf(content, readNode, walk)) {
        yield { version, classId, block };
        if (followsLog && this.#isFollowDue()) await this.#followLog(this.#records.round + 1);
      }
    }
  }

  /** A backup reads each block once, so it bypasses the cache tiers. */
  async #read(block: Parameters<Source['blocks']['read']>[0]): Promise<Uint8Array | undefined> {
    if (mayBeResident(block)) {
      // Without this wait, a long run of synchronous reads would hold up clients and the reads that need the disk.
      await new Promise<void>(afterIteration);
      const resident = readResident(this.#source.blocks, block);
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
  async #describe({ own, record, commit }: WriteAccess) {
    const { storeId, account, kv } = this.#source;
    const { scope, keep } = this.#options;
    const parent = this.#parent;
    const damage = new DamageList();
    const unreadableKeys: Uint8Array[] = [];
    const excludedBuckets = this.#excluded.names;
    const buckets = (await listBuckets(kv, this.#call)).filter(({ name }) => !excludedBuckets.includes(name));
    const partial = scope === 'store' ? buckets.filter(mayLackVersions).slice(0, maxNamedBuckets) : [];
    const names = new Map(buckets.map(({ id, name }) => [id, name]));
    for await (const version of this.#records.existing(allVersions, {
      ...this.#call,
      round: this.#records.round + 1,
    })) {
      damage.add(version, names, 'the store cannot read its data');
      if (unreadableKeys.length < maxRetriedVersions) unreadableKeys.push(version.key);
    }
    const written = await this.#writeSegments();
    const segments = [...(parent?.segments ?? []), ...written.segments];
    const { revision, incarnation } = this.#moment;
    const dates = datesAfter(own.at(-1), this.#moment.dates);
    const snapshot: Snapshot = {
      id: this.#repository.newId(),
      ...dates,
      storeId,
      ...(record.series !== undefined && { series: record.series }),
      scope,
      account,
      ...(await this.#measure(segments, () => commit({ snapshot: record.snapshot }))),
      segments,
      ...(parent && { baseSegments: parent.baseSegments ?? parent.segments.length }),
      baseAtMs: parent?.baseAtMs ?? dates.atMs,
      increments: parent === undefined ? 0 : parent.increments + 1,
      addedBytes: this.#writer.writtenBytes + written.bytes,
      unreadable: damage.count,
      ...(damage.count > 0 && { unreadableKeys }),
      ...(partial.length > 0 && { partialBuckets: partial.map(({ name }) => name) }),
      ...(excludedBuckets.length > 0 && { excludedBuckets }),
      ...(keep && { retention: printRetention(keep) }),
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
    for await (const record of this.#records.changes(everything, this.#call)) {
      if (record.value === undefined && this.#parent === undefined) continue;
      records.push(record);
      bytes += record.key.byteLength + (record.value?.byteLength ?? 0);
      if (bytes >= segmentBytes) await write();
    }
    if (records.length > 0) await write();
    await this.#records.requireAll(this.#call);
    return written;
  }

  /** If a segment of the parent turns out to be lost, the next snapshot must be a base. */
  async #measure(segments: readonly string[], forgetParent: () => Promise<void>) {
    if (this.#options.scope !== 'store') return { versions: 0, bytes: 0 };
    try {
      return await measure(this.#repository, segments, this.#call);
    } catch (error) {
      if (isCopysetError(error, 'conflict')) await forgetParent();
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#records[Symbol.dispose]();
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
  for (let start = from; ;) {
    const { entries, more } = await kv.range({ from: start, to, limit: recordsPerPage }, options);
    yield entries;
    const last = entries.at(-1);
    if (!more || last === undefined) return;
    start = successor(last.key);
  }
}
