/**
 * Issues the stamps and the ids of versions. Stamps order the versions of a key, even if the system time jumps. They
 * come from a hybrid logical clock (Kulkarni and others, "Logical Physical Clocks", 2014).
 *
 * No version id of a key is issued twice, so no tombstone covers a later write:
 * - The ids of different nodes differ in their origin, and the stamps of one process only grow.
 * - A node stores a bound above a stamp before it stores an id with it, and a process starts above all bounds.
 *
 * The bounds say nothing about ids that this catalog has not issued or has lost, or about stamps that a caller places
 * in the past. A write to a replicated bucket therefore also expects that its id has no tombstone.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Kv } from '../kv/kv.ts';
import type { BucketRecord } from './records/bucket.ts';
import { allStampBounds, stampBoundCodec, stampBoundKey } from './records/stamp-bound.ts';
import type { VersionRecord } from './records/version.ts';
import { asRead, collectRecords, maxAttempts, readRecord } from './stored.ts';

/** Counter values per millisecond. */
export const stampsPerMs = 1024;

/**
 * An undo inserts versions into a key's history with old stamps, so only a tombstone shows that such an id was used.
 * These ids have the highest node number, by which their tombstones are recognized and kept longer.
 */
export const insertedOrigin = 0xff00;

/** In a multi-primary bucket, an expiration or an undo places its version at most this far above the one it follows. */
export const maxInsertedDistance = 1000 * stampsPerMs;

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
  readonly #timer: Pick<Clock, 'timer'> | undefined;
  #last: number;
  /** The catalog is known to have a bound that is at least this high. */
  #reservedBelow = 0;
  /** The latest attempt to raise the bound. It may have ended. */
  #raising: Promise<void> | undefined;
  #lastEvent = 0;
  #iterations = 0;

  /** All new stamps are greater than `last`. Without `timer`, writes do not wait for each other in `reserve`. */
  constructor(clock: Dates, last = 0, nodeNumber = 0, timer?: Pick<Clock, 'timer'>) {
    this.#timer = timer;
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
   * Returns the stamp of a write over `current`. It must also be above whatever another site inserts after `current`.
   * The clock ensures that, unless the stamps are ahead of it. So the distance also grows with the version's age, but
   * much more slowly than the clock, which can then still catch up.
   */
  nextAbove(current: Stamp | undefined, { sites }: Pick<BucketRecord, 'sites'>): Stamp {
    if (current === undefined || sites?.writers === undefined) return this.next(current?.stamp);
    const ageMs = Math.abs(this.nowMs() - current.modifiedAtMs);
    return this.next(current.stamp + Math.min(ageMs, maxInsertedDistance));
  }

  /**
   * Makes sure that processes which start later continue above the stamp. The bound has a commit of its own. If it were
   * part of each write's commit, the node's concurrent writes would conflict while the catalog is slow.
   *
   * One write raises the bound, and the others wait for it. If it fails or stalls, the next one takes over.
   */
  async reserve(kv: Kv, stamp: number, options: CallOptions): Promise<void> {
    for (let waits = 0; stamp >= this.#reservedBelow; waits++) {
      const [running, clock] = [this.#raising, this.#timer];
      if (running === undefined || clock === undefined || waits === patience.attempts) {
        this.#raising = this.#raise(kv, stamp, options);
        return await this.#raising;
      }
      await settlesWithin(running, patience.eachMs, { clock, signal: options.signal });
      if (this.#raising === running) this.#raising = undefined;
    }
  }

  async #raise(kv: Kv, stamp: number, { signal }: CallOptions): Promise<void> {
    for (let tries = 0; stamp >= this.#reservedBelow; tries++) {
      if (tries === maxAttempts) throw new CopysetError('conflict', `${tries} attempts to reserve a version id failed`);
      const key = stampBoundKey(this.nodeNumber);
      const stored = await readRecord(kv, stampBoundCodec, key, { signal });
      let below = stored?.record.below ?? 0;
      if (stamp >= below) {
        const limit = Math.max(stamp, this.nowMs() * stampsPerMs) + reservedMs.afterClock * stampsPerMs;
        below = Math.min(stamp + reservedMs.afterStamp * stampsPerMs, limit);
        const put = [{ key, value: stampBoundCodec.encode({ ...stored?.record, below }) }];
        if (!(await kv.commit({ expect: [asRead(key, stored)], put, isEssential: true }, { signal })).committed)
          continue;
      }
      this.#reservedBelow = Math.max(this.#reservedBelow, below);
    }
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
   * Chooses one of `count` records for a commit, where `count` is a power of two. The node's commits use them
   * round-robin, so that concurrent ones get different records. Nodes take steps of different sizes, so that two do not
   * keep colliding.
   */
  nextIndex(count: number): number {
    return (this.nodeNumber + this.#iterations++ * (2 * this.nodeNumber + 1)) % count;
  }
}

/**
 * A node's bound is raised in advance, so that few writes and deletes update its record. But it stays close to the
 * clock, because a server that starts must continue above it.
 */
const reservedMs = { afterStamp: 60_000, afterClock: 1_000 };

/** A write waits for this many attempts of others to raise the bound, and this long for each. */
const patience = { attempts: 5, eachMs: 100 };

/**
 * Returns a source of stamps that are greater than all reserved ones. Call this at startup.
 *
 * With `timer`, it first waits until the clock has passed the reserved stamps. Stamps that are ahead of the clock would
 * win against the later writes of other sites.
 */
export async function continueStamps(
  kv: Kv,
  clock: Dates,
  options: CallOptions & {
    readonly nodeNumber?: number | undefined;
    readonly timer?: Pick<Clock, 'sleep' | 'timer'>;
  } = {},
): Promise<Stamps> {
  const bounds = await collectRecords(kv, stampBoundCodec, allStampBounds, options);
  const below = Math.max(0, ...bounds.map((bound) => bound.below));
  const aheadMs = Math.floor(below / stampsPerMs) - clock.wallMs();
  if (aheadMs > 0) await options.timer?.sleep(Math.min(aheadMs, reservedMs.afterClock), options);
  return new Stamps(clock, below, options.nodeNumber, options.timer);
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
