/**
 * Stamps order the versions of a key, even if the system time jumps. They come from a hybrid logical clock (Kulkarni
 * and others, "Logical Physical Clocks", 2014). A stamp is never used twice, so a version id identifies one version
 * forever.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Expectation, Kv, Put } from '../kv/kv.ts';
import { removedStampsCodec, removedStampsKey } from './records/removed-stamps.ts';
import type { VersionRecord } from './records/version.ts';
import { asRead, readRecord } from './stored.ts';

/** Counter values per millisecond. */
export const stampsPerMs = 1024;

/**
 * An undo inserts versions into a key's history with old stamps, so only a tombstone shows that such an id was used.
 * These ids have the highest node number, by which their tombstones are recognized and kept longer.
 */
export const insertedOrigin = 0xff00;

export type Stamp = { readonly stamp: number; readonly modifiedAtMs: number };

/** A server's source is `StoreDate` (maintenance/store-date.ts). A plain clock is trusted for both dates. */
type Dates = { wallMs(): number; passedMs?(): number };

export class Stamps {
  /**
   * The second part of the ids of new versions. Its high byte is the number of this node, so that two nodes never
   * create the same id. The low byte will be the number of the site.
   */
  readonly origin: number;
  readonly nodeNumber: number;
  readonly #clock: Dates;
  #last: number;
  #lastEvent = 0;
  #turns = 0;

  /** All new stamps are greater than `last`. */
  constructor(clock: Dates, last = 0, nodeNumber = 0) {
    this.origin = nodeNumber << 8;
    this.nodeNumber = nodeNumber;
    this.#clock = clock;
    this.#last = last;
  }

  /** The date for new things. While the system clock is in doubt, it is the latest date that may be right. */
  nowMs(): number {
    return Math.floor(this.#clock.wallMs());
  }

  /** The date that has certainly come. Use it for every decision that ends a lifetime or a retention. */
  passedMs(): number {
    return Math.floor(this.#clock.passedMs?.() ?? this.#clock.wallMs());
  }

  /** Returns a stamp that is greater than `after` and than all earlier stamps. */
  next(after = 0): Stamp {
    const modifiedAtMs = this.nowMs();
    this.#last = Math.max(modifiedAtMs * stampsPerMs, after + 1, this.#last + 1);
    return { stamp: this.#last, modifiedAtMs };
  }

  /**
   * Returns the sequence number of an event. Stamps cannot serve as such, because they can run ahead of the
   * clock, and the events of other nodes would then seem older.
   */
  nextEvent(): number {
    this.#lastEvent = Math.max(this.nowMs() * stampsPerMs, this.#lastEvent + 1);
    return this.#lastEvent;
  }

  /**
   * Chooses one of `count` records for a commit, where `count` is a power of two. The node's commits take turns, so
   * that concurrent ones get different records. Nodes take steps of different sizes, so that two do not keep colliding.
   */
  nextTurn(count: number): number {
    return (this.nodeNumber + this.#turns++ * (2 * this.nodeNumber + 1)) % count;
  }
}

/**
 * The bound for deleted stamps is raised in advance, so that few deletes update its record. But it stays close to the
 * clock, because a server that starts must continue above it.
 */
const reservedMs = { afterStamp: 60_000, afterClock: 1_000 };

/**
 * Returns a source of stamps that are greater than those of all deleted versions. Call this at startup.
 *
 * With `timer`, it first lets the clock pass the reserve. Stamps that are ahead of the clock would win against the
 * later writes of other sites.
 */
export async function continueStamps(
  kv: Kv,
  clock: Dates,
  options: CallOptions & { readonly nodeNumber?: number | undefined; readonly timer?: Pick<Clock, 'sleep'> } = {},
): Promise<Stamps> {
  const below = (await readRecord(kv, removedStampsCodec, removedStampsKey, options))?.record.below ?? 0;
  const aheadMs = Math.floor(below / stampsPerMs) - clock.wallMs();
  if (aheadMs > 0) await options.timer?.sleep(Math.min(aheadMs, reservedMs.afterClock), options);
  return new Stamps(clock, below, options.nodeNumber);
}

/** What a commit must expect and write when it removes the version with this stamp. */
export async function reserveRemoved(
  kv: Kv,
  { stamp, nowMs }: { readonly stamp: number; readonly nowMs: number },
  options: CallOptions = {},
): Promise<{ readonly expect: readonly Expectation[]; readonly put: readonly Put[] }> {
  const removed = await readRecord(kv, removedStampsCodec, removedStampsKey, options);
  if (removed !== undefined && stamp < removed.record.below) return { expect: [], put: [] };
  const limit = Math.max(stamp, nowMs * stampsPerMs) + reservedMs.afterClock * stampsPerMs;
  const below = Math.min(stamp + reservedMs.afterStamp * stampsPerMs, limit);
  const value = removedStampsCodec.encode({ ...removed?.record, below });
  return {
    expect: [asRead(removedStampsKey, removed)],
    put: [{ key: removedStampsKey, value }],
  };
}

type Identity = Pick<VersionRecord, 'stamp' | 'site'>;

const nullId = 'null';

/** 16 hex digits for the stamp and 4 for the site, or `null` for a version without an id. */
export function versionIdOf(version: Identity & Pick<VersionRecord, 'isNull'>): string {
  return version.isNull ? nullId : realIdOf(version);
}

/**
 * The id of a version, even if it is a `null` version. Concurrent writes in several sites can leave a key with several
 * of those. The newest is then called `null`, and the others go by their real ids.
 */
export function realIdOf(version: Identity): string {
  return version.stamp.toString(16).padStart(16, '0') + version.site.toString(16).padStart(4, '0');
}

export function parseVersionId(text: string): Identity | 'null' {
  if (text === nullId) return nullId;
  const stamp = Number.parseInt(text.slice(0, 16), 16);
  if (!/^[0-9a-f]{20}$/.test(text) || !Number.isSafeInteger(stamp)) {
    throw new CopysetError('request.invalid', 'the version id is not valid in this store', {
      details: { what: 'version_id' },
    });
  }
  return { stamp, site: Number.parseInt(text.slice(16), 16) };
}
