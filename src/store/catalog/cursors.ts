/**
 * Readers of the change log register a cursor, so that no change is trimmed before they have read it. A cursor is given
 * up if its reader has gone, or if the log reaches its limit. That cannot cost data, because a reader that needs
 * trimmed changes gets `kv.compacted`.
 */
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes, hex } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import type { Kv, Revision } from '../kv/kv.ts';
import { logCursorKey } from './records/bucket-log.ts';
import { allCursors, cursorCodec, cursorKey } from './records/cursor.ts';
import { scanRecords, unchanged } from './stored.ts';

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

/** Removes the cursors that are no longer updated, for example after a crash or when backups were turned off. */
export class AbandonedCursors {
  static readonly pauseMs = 600_000;
  readonly #kv: Kv;
  readonly #clock: Clock;
  /** For each cursor, the commit that wrote it, and since when it is known on the monotonic clock. */
  #seen: ReadonlyMap<string, Sighting> = new Map();

  constructor(kv: Kv, clock: Clock) {
    this.#kv = kv;
    this.#clock = clock;
  }

  async round(call: CallOptions = {}): Promise<void> {
    const seen = new Map<string, Sighting>();
    for await (const cursor of scanRecords(this.#kv, cursorCodec, allCursors, call)) {
      // Replication removes this cursor together with the last bucket log.
      if (equalBytes(cursor.key, logCursorKey)) continue;
      const nowMs = this.#clock.monotonicMs();
      const earlier = this.#seen.get(hex(cursor.key));
      const sinceMs = earlier?.written === cursor.revision ? earlier.sinceMs : nowMs;
      const limitMs = abandonedAfterMs[cursor.record.maxLag === undefined ? 'running' : 'waiting'];
      if (nowMs - sinceMs < limitMs) seen.set(hex(cursor.key), { written: cursor.revision, sinceMs });
      else await this.#kv.commit({ expect: [unchanged(cursor)], delete: [cursor.key] }, call);
    }
    this.#seen = seen;
  }
}
