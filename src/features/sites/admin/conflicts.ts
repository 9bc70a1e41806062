/** Lists and counts the conflicts of multi-primary buckets. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { ConflictCount, ConflictingVersion, ConflictService } from '../../../contracts/admin/conflict-service.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { type ComparedVersion, scanForConflicts, type VersionConflict } from '../../../store/catalog/find-version.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { siteNumberOf } from '../../../store/catalog/records/version.ts';
import { isReplicated } from '../../../store/catalog/replicated.ts';
import { realIdOf } from '../../../store/catalog/stamps.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { withRetriedReads } from '../../../store/kv/retried-reads.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { AdminDependencies } from './dependencies.ts';

export function conflictService({ storage, sites }: AdminDependencies): ConflictService {
  return {
    async *listConflicts({ bucket: name, prefix }, options = {}) {
      const { kv } = storage.context;
      const buckets =
        name === undefined
          ? await storage.context.buckets.where(isMultiPrimary, options)
          : [await find(kv, name, options)];
      const names = new Map((await sites.group.view())?.sites.map((site) => [site.number, site.name]));
      const describe = (version: ComparedVersion, versionId: string): ConflictingVersion => {
        const { modifiedAtMs, bytes, isDeleteMarker } = version;
        const number = siteNumberOf(version);
        return { versionId, site: names.get(number) ?? `#${number}`, modifiedAtMs, bytes, isDeleteMarker };
      };
      for (const bucket of buckets) {
        for await (const conflict of scanForConflicts(kv, bucket, { ...options, prefix })) {
          if (conflict === undefined) continue;
          const { winner, winnerId, isCurrent, other } = conflict;
          const versions = {
            winner: { ...describe(winner, winnerId), isCurrent },
            other: describe(other, realIdOf(other)),
          };
          yield { bucket: bucket.name, key: other.key, ...versions };
        }
      }
    },
  };
}

function isMultiPrimary(bucket: BucketRecord): boolean {
  return isReplicated(bucket) && bucket.sites.writers !== undefined;
}

/** A bucket that is no longer multi-primary still has its earlier conflicts. */
async function find(kv: Kv, name: string, options: CallOptions): Promise<BucketRecord> {
  const { record } = await findBucket(kv, name, options);
  if (record.sites !== undefined) return record;
  throw new CopysetError('precondition_failed', `bucket ${name} is not replicated, so it cannot have conflicts`);
}

/** Returns one warning for each bucket that has conflicts. */
export function conflictWarnings(counts: readonly ConflictCount[]): Issue[] {
  return counts.flatMap(({ bucket, count, isAll }) => {
    if (count === 0) return [];
    const conflicts = `${isAll ? '' : 'at least '}${counted(count, 'conflict')}`;
    return issue(
      'replication.conflicts',
      { buckets: [bucket] },
      (_, show) =>
        `Bucket ${bucket} has ${conflicts} between writes in different sites. ` +
        `${show(sh`copyset conflicts s3://${bucket}`)} shows the versions that are hidden.`,
    );
  });
}

/** `status` waits this long for a step, which is enough for small buckets. */
const waitMs = 200;
const stepMs = 1_000;
/** The pause after a step is this many times as long as the step, so that counting takes a tenth of the time. */
const restFactor = 9;
/** A step that was shorter than this costs less than the rest of `status`, and needs no pause. */
const freeMs = 20;

type Tally = {
  /** The pass that is under way, and the conflicts that it has found. */
  scan?: AsyncIterator<VersionConflict | undefined> | undefined;
  found: number;
  /** The result of the last complete pass. */
  total?: number;
};

/**
 * Counts conflicts without making `status` slow. Each call continues the scans of the buckets for one short step, so a
 * large bucket is counted over many calls, such as the scrapes of the metrics.
 */
export class ConflictCounter {
  readonly #kv: Kv;
  readonly #buckets: ObjectContext['buckets'];
  readonly #stopping = new AbortController();
  readonly #clock: Clock;
  #tallies = new Map<BucketId, Tally>();
  #step: Promise<void> | undefined;
  #restUntilMs = 0;

  constructor({ kv, buckets }: Pick<ObjectContext, 'kv' | 'buckets'>, clock: Clock) {
    this.#kv = kv;
    this.#buckets = buckets;
    this.#clock = clock;
  }

  [Symbol.dispose](): void {
    this.#stopping.abort(new CopysetError('closed', 'The server is stopping'));
  }

  /** Returns the counts of all multi-primary buckets. */
  async current(options: CallOptions = {}): Promise<ConflictCount[]> {
    const buckets = await this.#buckets.where(isMultiPrimary, options);
    const tallies = buckets.map((bucket) => ({ bucket, tally: this.#tallies.get(bucket.id) ?? { found: 0 } }));
    this.#tallies = new Map(tallies.map(({ bucket, tally }) => [bucket.id, tally]));
    if (buckets.length === 0) return [];
    if (this.#clock.monotonicMs() >= this.#restUntilMs) {
      this.#step ??= this.#runStep(tallies).finally(() => {
        this.#step = undefined;
      });
      await settlesWithin(this.#step, waitMs, { clock: this.#clock, signal: options.signal });
    }
    return tallies.map(({ bucket, tally: { found, total } }) => ({
      bucket: bucket.name,
      count: Math.max(found, total ?? 0),
      isAll: total !== undefined,
    }));
  }

  async #runStep(tallies: readonly { readonly bucket: BucketRecord; readonly tally: Tally }[]): Promise<void> {
    const beganMs = this.#clock.monotonicMs();
    for (const [at, { bucket, tally }] of tallies.entries()) {
      const nowMs = this.#clock.monotonicMs();
      const untilMs = nowMs + (beganMs + stepMs - nowMs) / (tallies.length - at);
      await this.#advance(bucket, tally, untilMs).catch((error: unknown) => {
        // `status` reports a catalog that fails. The next step begins the pass again.
        tally.scan = undefined;
        throwIfBug(error);
      });
    }
    const tookMs = this.#clock.monotonicMs() - beganMs;
    if (tookMs >= freeMs) this.#restUntilMs = beganMs + (1 + restFactor) * tookMs;
  }

  async #advance(bucket: BucketRecord, tally: Tally, untilMs: number): Promise<void> {
    if (tally.scan === undefined) tally.found = 0;
    tally.scan ??= scanForConflicts(withRetriedReads(this.#kv, this.#clock), bucket, { signal: this.#stopping.signal });
    do {
      const { done, value } = await tally.scan.next();
      if (done === true) {
        tally.total = tally.found;
        tally.scan = undefined;
        return;
      }
      if (value !== undefined) tally.found += 1;
    } while (this.#clock.monotonicMs() < untilMs);
  }
}
