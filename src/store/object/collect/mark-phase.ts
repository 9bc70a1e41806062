/**
 * The mark phase of garbage collection. It finds every referenced block by reading all versions and parts, because
 * reference counts would drift. During the scan, a reference can move from a record that has not been read yet to one
 * that has already been read. The changes made since the start of the scan are therefore read too:
 *
 * 1. Open a cursor in the change log.
 * 2. Scan the records. Every few seconds, read the new changes and move the cursor. Otherwise the log would grow for
 *    days, and the collector of another slice could delete a manifest that one of those changes names.
 * 3. After the scan, read the catalog's revision, and the changes up to it.
 *
 * A manifest that cannot be read is never skipped, because its volume may return. It fails the pass.
 *
 * A replica may still need the blocks of a version that was deleted. They stay referenced while the version is in a
 * bucket log that has not released it, or in the changes that have not been logged yet. A replica keeps deleted
 * versions for an undo. A fork that is being filled may still copy the versions in the changes after its cursor.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { equalBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { keyPrefixes } from '../../catalog/codec.ts';
import { forkCursors } from '../../catalog/forks.ts';
import { allKept, isKeptKey } from '../../catalog/kept.ts';
import { cursorCodec, logCursorKey, openCursor, removeCursor } from '../../catalog/positions.ts';
import {
  allLogBatches,
  allLogHeads,
  logBatchCodec,
  logCursorCodec,
  logHeadCodec,
} from '../../catalog/records/bucket-log.ts';
import {
  allVersions,
  bucketOfVersion,
  type Content,
  contentDecoder,
  versionCodec,
} from '../../catalog/records/version.ts';
import { collectRecords, readRecord, type Stored, scanRecords } from '../../catalog/stored.ts';
import type { ConfirmCatalog } from '../../catalog/trash.ts';
import { allParts, partCodec } from '../../catalog/uploads.ts';
import type { Change, Kv, KvStatus, Put, Revision } from '../../kv/kv.ts';
import type { BlockStore } from '../../replica/block-store.ts';
import { type WalkContext, walkContent } from '../content/manifest.ts';
import { changesAfter, confirmChange, lostChanges } from './follow-log.ts';
import type { LiveSet } from './live-set.ts';
import { cursorNameOf } from './slices.ts';

/** The scan runs for this long. Then the change log is read, for at most as long. */
const followMs = 10_000;
const recordsPerReport = 500;
export const manifestsAtOnce = 64;
const maxQueuedManifests = 1_000;
const rememberedManifests = 10_000;
/** An unreadable manifest is tried again for as long as the scan has already taken, within these limits. */
const retries = { pauseMs: 5_000, maxMs: 3_600_000 };
/** Decodes only the fields that the scan needs, which is faster. */
const scannedVersion = versionCodec.only('classId', 'blocks', 'manifest', 'bytes', 'isDeleteMarker');

export type BucketUsage = { objects: number; bytes: number };

/** An entry of the catalog, and block references that it contains. Some of the records also name their object. */
type Reference = Stored<Content & { readonly key?: string; readonly bucketId?: BucketId }>;

/** The marks have all references up to `lastChange`. `usage` has the size of each bucket that has versions. */
type MarkingResult = Pick<KvStatus, 'incarnation'> & {
  readonly lastChange: Change;
  readonly usage: ReadonlyMap<BucketId, BucketUsage>;
};

type MarkingDependencies = {
  readonly kv: Kv;
  readonly blocks: BlockStore;
  readonly clock: Clock;
  readonly onProgress?: ((records: number) => void) | undefined;
  /** The sweep calls this too. The scan calls it only to avoid hours of work whose result would be refused. */
  readonly confirmCatalog?: ConfirmCatalog | undefined;
};

/** One run of the mark phase. */
export class Marking {
  readonly #deps: MarkingDependencies;
  readonly #liveSet: LiveSet;
  readonly #call: CallOptions;
  readonly #beganMs: number;
  /** The references whose manifests have yet to be read. */
  readonly #queued: Reference[] = [];
  /** The objects whose manifests are being tried again. */
  readonly #awaited = new Map<Reference, string>();
  /** The manifests that were read last. A client can change the tags of a large object faster than it can be marked. */
  readonly #marked = new BoundedMap<string, true>(rememberedManifests);
  /** The changes up to this revision are marked or queued. */
  #followed: Revision = 0;
  #lastChange: Change = { revision: 0, puts: [], deletes: [] };
  #followAtMs: number;
  #visited = 0;

  constructor(deps: MarkingDependencies, liveSet: LiveSet, call: CallOptions = {}) {
    this.#deps = deps;
    this.#liveSet = liveSet;
    this.#call = call;
    this.#beganMs = deps.clock.monotonicMs();
    this.#followAtMs = this.#beganMs + followMs;
  }

  /** Describes a manifest that keeps the run from ending; undefined if there is none. */
  waitingFor(): string | undefined {
    const [object] = this.#awaited.values();
    return object && `the manifest of ${object}, which cannot be read`;
  }

  /** Marks every block that is referenced when the scan ends. */
  async run(): Promise<MarkingResult> {
    const [{ kv }, call] = [this.#deps, this.#call];
    const cursor = cursorNameOf(this.#liveSet.slice);
    const logged = await readRecord(kv, logCursorCodec, logCursorKey, call);
    const readers = [...(logged ? [logged.record] : []), ...(await collectRecords(kv, cursorCodec, forkCursors, call))];
    const { trimmedTo, incarnation } = await kv.status(call);
    // Changes that were trimmed will never be logged or forked, so nobody asks for their blocks.
    const from = readers[0] && Math.max(Math.min(...readers.map(({ revision }) => revision)), trimmedTo);
    try {
      const opened = await openCursor(kv, cursor, { ...call, from });
      // The cursor's own commit is in the log, so even an idle store has a first change.
      await this.#takeChanges(await kv.changes(from ?? opened - 1, 1, call));
      const usage = await this.#scan();
      // Stop at a fixed revision, because a busy store never runs out of changes.
      const { revision: end } = await kv.status(call);
      while (this.#followed < end) await this.#follow(end);
      await this.#readManifests();
      // After a rollback, `end` can be so low that the loop above has read nothing.
      await confirmChange(kv, this.#lastChange, call);
      // Reads are repeated across a failover, after which the same revisions may stand for other changes.
      if ((await kv.status(call)).incarnation !== incarnation) throw lostChanges();
      return { usage, lastChange: this.#lastChange, incarnation };
    } finally {
      await removeCursor(kv, cursor, call).catch(throwIfBug);
    }
  }

  async #scan(): Promise<ReadonlyMap<BucketId, BucketUsage>> {
    const [{ kv }, call] = [this.#deps, this.#call];
    const releasedTo = new Map<BucketId, number | undefined>();
    for await (const { key, record } of scanRecords(kv, logHeadCodec, allLogHeads, call))
      releasedTo.set(bucketOfVersion(key), record.releasedTo);
    for await (const batch of scanRecords(kv, logBatchCodec, allLogBatches, call)) {
      if (batch.record.end.sequence <= (releasedTo.get(bucketOfVersion(batch.key)) ?? 0)) continue;
      for (const { version } of batch.record.changes)
        if (version !== undefined) await this.#visit({ ...batch, record: version });
    }
    return visitRecords(kv, (reference) => this.#visit(reference), call);
  }

  /** Returns a promise only if there is something to wait for, because most records need no I/O. */
  #visit(reference: Reference): Promise<void> | undefined {
    const isFull = this.#take(reference);
    if (++this.#visited % recordsPerReport === 0) this.#deps.onProgress?.(recordsPerReport);
    if (this.#deps.clock.monotonicMs() >= this.#followAtMs) return this.#catchUp();
    return isFull ? this.#readManifests() : undefined;
  }

  /** Marks the blocks, or queues the manifest. Returns whether the queue is full. */
  #take(reference: Reference): boolean {
    const { classId, blocks, manifest } = reference.record;
    if (manifest === undefined) for (const { name } of blocks) this.#liveSet.add({ name, classId });
    else this.#queued.push(reference);
    return this.#queued.length >= maxQueuedManifests;
  }

  async #catchUp(): Promise<void> {
    const { kv, clock, confirmCatalog } = this.#deps;
    await confirmCatalog?.(this.#call);
    await this.#follow((await kv.status(this.#call)).revision);
    await this.#readManifests();
    this.#followAtMs = clock.monotonicMs() + followMs;
  }

  /** Reads the changes up to `end`, or as many as it can in `followMs`. Then it moves the cursor. */
  async #follow(end: Revision): Promise<void> {
    const { kv, clock, onProgress } = this.#deps;
    onProgress?.(0);
    for (const untilMs = clock.monotonicMs() + followMs; this.#followed < end && clock.monotonicMs() < untilMs;) {
      const changes = await changesAfter(kv, this.#lastChange, end, this.#call);
      if (changes.length > 0) await this.#takeChanges(changes);
      else this.#followed = end;
    }
    if (clock.monotonicMs() < this.#followAtMs) return;
    const from = this.#lastChange.revision - 1;
    // A cursor that could not be moved only keeps more of the log.
    await openCursor(kv, cursorNameOf(this.#liveSet.slice), { ...this.#call, from }).catch(throwIfBug);
  }

  async #takeChanges(changes: readonly Change[]): Promise<void> {
    const last = changes.at(-1);
    if (last === undefined) throw lostChanges();
    for (const reference of changes.flatMap(({ puts }) => puts.flatMap(referencesOf)))
      if (this.#take(reference)) await this.#readManifests();
    this.#lastChange = last;
    this.#followed = last.revision;
  }

  #readManifests(): Promise<void> {
    const bounds = { atOnce: manifestsAtOnce, maxBytes: manifestsAtOnce, bytesOf: () => 1 };
    const readOnce = async (reference: Reference) => {
      const id = manifestIdOf(reference);
      if (!this.#marked.has(id)) await this.#readManifest(reference);
      this.#marked.set(id, true);
    };
    return eachBounded(this.#queued.splice(0), bounds, readOnce, this.#call);
  }

  async #readManifest(reference: Reference): Promise<void> {
    const [{ kv, clock }, call] = [this.#deps, this.#call];
    const startMs = clock.monotonicMs();
    const lastMs = startMs + Math.min(retries.maxMs, startMs - this.#beganMs) - retries.pauseMs;
    try {
      for (;;) {
        const error = await markContent(this.#deps, this.#liveSet, reference.record, call).catch(toCopysetError);
        if (error === undefined) return;
        throwIfBug(error);
        throwIfAborted(call.signal);
        const object = this.#awaited.get(reference) ?? (await describeObject(kv, reference, call));
        // If the record is gone, another collector may have deleted the manifest. The next pass will not need it.
        if (clock.monotonicMs() > lastMs || !(await isCurrent(kv, reference, call)))
          throw new CopysetError(error.code, `the manifest of ${object} cannot be read: ${error.message}`, {
            cause: error,
          });
        this.#awaited.set(reference, object);
        await clock.sleep(retries.pauseMs, call);
      }
    } finally {
      this.#awaited.delete(reference);
    }
  }
}

function manifestIdOf({ record }: Reference): string {
  return `${record.manifest?.name} ${record.classId}`;
}

/** Whether the entry still refers to the manifest. Its other fields, such as tags, may have changed. */
async function isCurrent(kv: Kv, reference: Reference, call: CallOptions): Promise<boolean> {
  const entry = await kv.get(reference.key, call);
  if (entry === undefined) return false;
  if (equalBytes(entry.value, reference.value)) return true;
  return referencesOf(entry).map(manifestIdOf).includes(manifestIdOf(reference));
}

/** Returns `s3://BUCKET/KEY`. The keys of versions and of log batches begin with the bucket's id. */
async function describeObject(kv: Kv, { key, value, record }: Reference, call: CallOptions): Promise<string> {
  const bucketId = record.bucketId ?? bucketOfVersion(isKeptKey(key) ? key.subarray(1) : key);
  const bucket = (await listBuckets(kv, call)).find(({ id }) => id === bucketId);
  return `s3://${bucket?.name ?? bucketId}/${record.key ?? versionCodec.decode(value).key}`;
}

/** Marks the blocks of all parts and versions. Changes that are made during the scan may be missed. */
export async function markRecords(
  kv: Kv,
  context: WalkContext,
  liveSet: Pick<LiveSet, 'add'>,
  options: CallOptions = {},
): Promise<void> {
  await visitRecords(kv, ({ record }) => markContent(context, liveSet, record, options), options);
}

async function visitRecords(
  kv: Kv,
  visit: (reference: Reference) => Promise<void> | undefined,
  options: CallOptions,
): Promise<ReadonlyMap<BucketId, BucketUsage>> {
  const usage = new Map<BucketId, BucketUsage>();
  for await (const part of scanRecords(kv, partCodec, allParts, options)) await visit(part);
  for await (const version of scanRecords(kv, scannedVersion, allVersions, options)) {
    const { key, record } = version;
    const bucket = bucketOfVersion(key);
    const { objects, bytes } = usage.get(bucket) ?? { objects: 0, bytes: 0 };
    usage.set(bucket, { objects: objects + (record.isDeleteMarker ? 0 : 1), bytes: bytes + record.bytes });
    const visiting = visit(version);
    if (visiting !== undefined) await visiting;
  }
  // An unreadable manifest ends the pass here, too, because its volume may return. Kept versions expire, and are given
  // up when space is needed, so they cannot stop garbage collection for good.
  for await (const kept of scanRecords(kv, contentDecoder, allKept, options)) await visit(kept);
  return usage;
}

export async function markContent(
  context: WalkContext,
  liveSet: Pick<LiveSet, 'add'>,
  content: Content,
  options: CallOptions,
): Promise<undefined> {
  const { classId } = content;
  const onManifest = ({ name }: { name: BlockName }) => liveSet.add({ name, classId });
  for await (const { ref } of walkContent(context, content, { ...options, onManifest, skipsRepeats: true }))
    liveSet.add({ name: ref.name, classId });
}

/** Returns the block references of all versions and parts that a commit wrote. */
export function contentsOf(change: Change): Content[] {
  return change.puts.flatMap(referencesOf).map(({ record }) => record);
}

function referencesOf({ key, value }: Put): Reference[] {
  const kind = String.fromCharCode(key[0] ?? 0);
  if (kind === keyPrefixes.part) return [{ key, value, record: partCodec.decode(value) }];
  if (kind !== keyPrefixes.object && !isKeptKey(key)) return [];
  const record = contentDecoder.decode(value);
  return record.blocks.length === 0 && record.manifest === undefined ? [] : [{ key, value, record }];
}
