/**
 * Stores how far a background job has come, so that it continues after a restart or on another node.
 *
 * - A reader of the change log opens a *cursor*, so that no change is trimmed before it has read it. A cursor is given
 *   up if its reader has gone, or if the log reaches its limit. That cannot cost data, because a reader that needs
 *   trimmed changes gets `kv.compacted`.
 * - Any other long job saves a `JobPosition`. Losing one must only repeat work: a write may fail or arrive late, and
 *   migrations and restores leave all of them out.
 */

import { assert } from '../../base/assert.ts';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { equalBytes, hex, utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import type { BucketId, VolumeId } from '../../contracts/storage/ids.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import {
  bytesField,
  defineRecord,
  idField,
  idKey,
  keyOf,
  optional,
  type RecordCodec,
  type RecordOf,
  rangeOf,
  required,
  terminator,
  textField,
  textKey,
  uintField,
} from './codec.ts';
import { type BucketRecord, bucketCodec, bucketKey } from './records/bucket.ts';
import { volumeKey } from './records/volume-entry.ts';
import { readRecord, scanRecords, unchanged } from './stored.ts';

/** The cursor of the bucket logs uses the tags in between. */
const cursorFields = {
  revision: required(1, uintField),
  /** A reader sets this between its runs. If it falls behind by more revisions, a scan is cheaper than the log. */
  maxLag: optional(10, uintField),
};

export const cursorCodec = defineRecord('cursor', 1, cursorFields);

export function cursorKey(reader: string): Uint8Array {
  return keyOf('cursor', utf8(reader));
}

export const allCursors = rangeOf('cursor');

/** The cursor from which the logs of replicated buckets are written. records/bucket-log.ts has its further fields. */
export const logCursorKey = cursorKey('bucket logs');

/** PostgreSQL deletes them in one statement, which delays other calls and must end within a few seconds. */
const revisionsPerTrim = 50_000;

/**
 * Resolves with the current revision, or with `from` if that is given. The log retains all later changes until the
 * cursor is removed or opened again.
 */
export async function openCursor(
  kv: Kv,
  reader: string,
  { from, maxLag, ...options }: CallOptions & { readonly from?: Revision | undefined; readonly maxLag?: number } = {},
): Promise<Revision> {
  const revision = from ?? (await kv.status(options)).revision;
  const put = [{ key: cursorKey(reader), value: cursorCodec.encode({ revision, maxLag }) }];
  // The commit is essential because garbage collection needs its cursor to free space in a full catalog.
  const result = await kv.commit({ put, isEssential: true }, options);
  assert(result.committed, 'a commit without expectations succeeds');
  return from ?? result.revision;
}

export async function removeCursor(kv: Kv, reader: string, options: CallOptions = {}): Promise<void> {
  await kv.commit({ delete: [cursorKey(reader)] }, options);
}

type TrimOptions = CallOptions & {
  readonly keepAfter?: Revision | undefined;
  /** The log is trimmed at least to this revision, even if a reader still needs it. */
  readonly dropUpTo?: Revision | undefined;
  /** Up to this revision, only a running reader keeps the log. */
  readonly dropIdleUpTo?: Revision | undefined;
  /** Gives up the cursors of readers that are between two runs. */
  readonly isSpaceNeeded?: boolean;
};

/**
 * Trims the change log to the newest `keep` revisions. It keeps more if the oldest cursor or `keepAfter` is before
 * them.
 */
export async function trimChanges(
  kv: Kv,
  keep: number,
  {
    keepAfter = Number.POSITIVE_INFINITY,
    dropUpTo = 0,
    dropIdleUpTo = 0,
    isSpaceNeeded = false,
    ...options
  }: TrimOptions = {},
): Promise<void> {
  // The revision is read before the cursors, so that a cursor that is opened during the scan is not older than it.
  const { revision, trimmedTo } = await kv.status(options);
  let upTo = Math.max(Math.min(revision - keep, keepAfter), dropIdleUpTo);
  for await (const cursor of scanRecords(kv, cursorCodec, allCursors, options)) {
    const { revision: needed, maxLag } = cursor.record;
    // A running reader may be ahead of its cursor, so only a waiting one has certainly lost its place.
    const isGivenUp =
      maxLag !== undefined &&
      (isSpaceNeeded || revision - needed > maxLag || needed < Math.max(trimmedTo, dropIdleUpTo));
    if (!isGivenUp) upTo = Math.min(upTo, needed);
  }
  upTo = Math.max(upTo, dropUpTo);
  for (let step = trimmedTo + revisionsPerTrim; step < upTo; step += revisionsPerTrim) await kv.trim(step, options);
  if (upTo > 0) await kv.trim(upTo, options);
}

/** A running reader writes its cursor every few seconds, but the collector may wait an hour for a manifest. */
const abandonedAfterMs = { running: 3 * hourMs, waiting: 2 * dayMs };

type Sighting = { readonly written: Revision; readonly sinceMs: number };

/** Notices the cursors that stand still. It uses the monotonic clock, so the wait begins again after a restart. */
export class CursorWatch {
  readonly #clock: Clock;
  /** For each cursor, the commit that wrote it, and since when it is known. */
  #seen: ReadonlyMap<string, Sighting> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the cursors that have kept their revision for their limit. It forgets those that a call leaves out. */
  findAbandoned<Cursor extends { readonly key: Uint8Array; readonly revision: Revision }>(
    cursors: readonly Cursor[],
    limitMsOf: (cursor: Cursor) => number,
  ): Cursor[] {
    const [nowMs, seen] = [this.#clock.monotonicMs(), new Map<string, Sighting>()];
    const abandoned: Cursor[] = [];
    for (const cursor of cursors) {
      const earlier = this.#seen.get(hex(cursor.key));
      const sinceMs = earlier?.written === cursor.revision ? earlier.sinceMs : nowMs;
      seen.set(hex(cursor.key), { written: cursor.revision, sinceMs });
      if (nowMs - sinceMs >= limitMsOf(cursor)) abandoned.push(cursor);
    }
    this.#seen = seen;
    return abandoned;
  }
}

/** Removes the cursors that are no longer updated, for example after a crash or when backups were turned off. */
export class AbandonedCursors {
  static readonly pauseMs = 600_000;
  readonly #kv: Kv;
  readonly #watch: CursorWatch;

  constructor(kv: Kv, clock: Clock) {
    this.#kv = kv;
    this.#watch = new CursorWatch(clock);
  }

  async round(call: CallOptions = {}): Promise<void> {
    const all = await Array.fromAsync(scanRecords(this.#kv, cursorCodec, allCursors, call));
    const abandoned = this.#watch.findAbandoned(
      // Replication removes this cursor together with the last bucket log.
      all.filter(({ key }) => !equalBytes(key, logCursorKey)),
      ({ record }) => abandonedAfterMs[record.maxLag === undefined ? 'running' : 'waiting'],
    );
    for (const cursor of abandoned) await this.#kv.commit({ expect: [unchanged(cursor)], delete: [cursor.key] }, call);
  }
}

/** How far a long job has come. The record names the job's subject, so that it can be removed when that is gone. */
const jobFields = {
  /** Each job has its own encoding for these bytes. */
  position: required(1, bytesField),
  bucketId: optional(2, idField<BucketId>()),
  /** The name of the bucket. */
  bucket: optional(3, textField),
  volume: optional(4, idField<VolumeId>()),
};

export type JobPositionRecord = RecordOf<typeof jobFields>;
export const jobPositionCodec = defineRecord('job position', 1, jobFields);

export function jobPositionKey(job: string, subject: BucketId | VolumeId | undefined): Uint8Array {
  return Uint8Array.from(keyOf('jobPosition', textKey(job), terminator, idKey(subject ?? '')));
}

export const allJobPositions = rangeOf('jobPosition');

const saveEveryMs = 10_000;

type JobIdentity<P> = {
  /** There must be few such names, because a position without a bucket or a volume stays until its job clears it. */
  readonly job: string;
  readonly codec: RecordCodec<P>;
  readonly bucket?: Pick<BucketRecord, 'id' | 'name'> | undefined;
  readonly volume?: VolumeId | undefined;
};

export class JobPosition<P> {
  readonly #kv: Kv;
  readonly #clock: Clock;
  readonly #identity: JobIdentity<P>;
  readonly #key: Uint8Array;
  #savedAtMs: number;

  constructor({ kv, clock }: { readonly kv: Kv; readonly clock: Clock }, identity: JobIdentity<P>) {
    this.#kv = kv;
    this.#clock = clock;
    this.#identity = identity;
    this.#key = jobPositionKey(identity.job, identity.bucket?.id ?? identity.volume);
    this.#savedAtMs = clock.monotonicMs();
  }

  async read(call: CallOptions): Promise<P | undefined> {
    const stored = await readRecord(this.#kv, jobPositionCodec, this.#key, call);
    return stored && this.#identity.codec.decode(stored.record.position);
  }

  /** Call this after every step. It saves the position every ten seconds, and a failure does not end the job. */
  async advance(position: P, call: CallOptions): Promise<void> {
    if (this.#clock.monotonicMs() - this.#savedAtMs < saveEveryMs) return;
    await this.save(position, call).catch(throwIfBug);
    throwIfAborted(call.signal);
  }

  async save(position: P, call: CallOptions): Promise<void> {
    const { codec, bucket, volume } = this.#identity;
    this.#savedAtMs = this.#clock.monotonicMs();
    const record = { position: codec.encode(position), bucketId: bucket?.id, bucket: bucket?.name, volume };
    await this.#kv.commit({ put: [{ key: this.#key, value: jobPositionCodec.encode(record) }] }, call);
  }

  async clear(call: CallOptions): Promise<void> {
    await this.#kv.commit({ delete: [this.#key] }, call);
  }
}

/** Removes the positions whose bucket or volume is gone. A mistake only repeats work, so no read is confirmed. */
export async function removeOrphanPositions(kv: Kv, call: CallOptions): Promise<void> {
  for await (const stored of scanRecords(kv, jobPositionCodec, allJobPositions, call)) {
    if (!(await hasSubject(kv, stored.record, call)))
      await kv.commit({ expect: [unchanged(stored)], delete: [stored.key] }, call);
  }
}

async function hasSubject(kv: Kv, { bucket, bucketId, volume }: JobPositionRecord, call: CallOptions) {
  if (bucket !== undefined) return (await readRecord(kv, bucketCodec, bucketKey(bucket), call))?.record.id === bucketId;
  return volume === undefined || (await kv.get(volumeKey(volume), call)) !== undefined;
}
