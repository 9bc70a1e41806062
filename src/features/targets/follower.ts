/**
 * Finds the object keys that may differ at a target, and knows how far the target has come. Keys have three sources:
 *
 * - The catalog's change log. The follower reads the clock and then the revision. Once it has read the log up to that
 *   revision, every change from before that time is copied or in the backlog.
 * - A scan of the bucket and of the records of copies, if the position in the log or the target's bucket was lost, or
 *   if an operator asks for it.
 * - The retry records that are due.
 *
 * The follower holds no cursor, so a target that is down never keeps the log from being trimmed.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { asBuffer, compareBytes, successor, utf8 } from '../../base/bytes.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { ShownJob } from '../../base/jobs/jobs.ts';
import { listKeys } from '../../store/catalog/listing.ts';
import type { TargetRecord } from '../../store/catalog/records/attachment.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { listedVersionDecoder, versionsIn, versionTailBytes } from '../../store/catalog/records/version.ts';
import { isReplicated, readCompleteMs } from '../../store/catalog/replicated.ts';
import type { Change } from '../../store/kv/kv.ts';
import { withRetriedReads } from '../../store/kv/retried-reads.ts';
import { type Backlog, firstKey, inKeyOrder } from './backlog.ts';
import type { TargetDependencies } from './dependencies.ts';
import { isRetryDue } from './key-copy.ts';
import { copiesAt, copyCodec, copyKey, retriesAt, retryCodec, type TargetProgress } from './records.ts';

export type Position = Pick<
  TargetProgress,
  'revision' | 'incarnation' | 'scans' | 'scanAfter' | 'scansAgain' | 'handledMs' | 'pendingObjects' | 'pendingBytes'
>;

type FollowerDependencies = Pick<TargetDependencies, 'kv' | 'clock' | 'jobs'>;

type Scan = {
  /** The last key that was added to the backlog. */
  readonly after: string;
  /** The watermark stays here until the scan ends. */
  readonly floorMs: number;
};

const revisionsPerPage = 200;
const keysPerPage = 500;
const retriesPauseMs = 1_000;
const never = Number.POSITIVE_INFINITY;

export class Follower {
  readonly #deps: FollowerDependencies;
  readonly #target: TargetRecord;
  readonly #backlog: Backlog;
  #incarnation: string;
  #revision: number;
  #coveredMs: number;
  #scan: Scan | undefined;
  /** Whether changes were lost during this scan, so that another one must follow it. */
  #scansAgain: boolean;
  #job: ShownJob | undefined;
  #retries: { readonly from?: Uint8Array; readonly atMs: number } = { atMs: 0 };
  /** An operator asks for a scan after fixing a problem, so no retry waits for its time in the first pass. */
  #areAllRetriesDue: boolean;

  constructor(deps: FollowerDependencies, target: TargetRecord, backlog: Backlog, stored: TargetProgress | undefined) {
    this.#deps = deps;
    this.#target = target;
    this.#backlog = backlog;
    this.#incarnation = stored?.scans === target.scans ? stored.incarnation : '';
    this.#revision = stored?.revision ?? 0;
    this.#coveredMs = stored?.handledMs ?? 0;
    this.#scan = stored?.scanAfter === undefined ? undefined : { after: stored.scanAfter, floorMs: stored.handledMs };
    this.#scansAgain = stored?.scansAgain === true;
    this.#areAllRetriesDue = stored?.scans !== target.scans;
  }

  [Symbol.dispose](): void {
    this.#endJob();
  }

  /** Adds keys to the backlog. */
  async step(bucket: BucketRecord, options: CallOptions): Promise<void> {
    await this.#readLog(bucket, options);
    await this.#continueScan(bucket, options);
    await this.#readRetries(options);
  }

  /** Makes the next step withdraw the watermark and begin a scan. */
  forgetTarget(): void {
    this.#incarnation = '';
  }

  position(): Position {
    const { sinceMs, revision, objects, bytes, scanAfter } = this.#backlog.summarize();
    return {
      revision: Math.min(this.#revision, revision),
      incarnation: this.#incarnation,
      scans: this.#target.scans,
      scanAfter: firstKey([this.#scan?.after, scanAfter]),
      scansAgain: this.#scansAgain || undefined,
      handledMs: Math.min(this.#coveredMs, this.#scan?.floorMs ?? never, sinceMs),
      pendingObjects: objects,
      pendingBytes: bytes,
    };
  }

  async #readLog(bucket: BucketRecord, options: CallOptions): Promise<void> {
    const { kv } = this.#deps;
    const atMs = await this.#readTime(bucket, options);
    const { revision, incarnation } = await kv.status(options);
    // The catalog may have gone back in time, so nothing is known about the target any more.
    if (incarnation !== this.#incarnation || revision < this.#revision) this.#beginScan(revision, 0);
    this.#incarnation = incarnation;
    try {
      while (this.#revision < revision && !this.#backlog.isFull) {
        const changes = await kv.changes(this.#revision, revisionsPerPage, options);
        for (const change of changes) this.#addChange(change);
        this.#revision = changes.at(-1)?.revision ?? revision;
      }
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
      // A running scan goes on, because it might never reach the last keys if it started over each time.
      this.#beginScan(revision, this.position().handledMs, this.#scan?.after);
    }
    if (this.#revision >= revision) this.#coveredMs = atMs;
  }

  /** Returns a time before which this site has every write to the bucket. A replica has only what its links brought. */
  async #readTime(bucket: BucketRecord, options: CallOptions): Promise<number> {
    const { kv, clock } = this.#deps;
    const atMs = Math.floor(clock.wallMs());
    return isReplicated(bucket) ? Math.min(atMs, await readCompleteMs(kv, bucket, options)) : atMs;
  }

  #addChange({ revision, puts, deletes }: Change): void {
    const { bucketId, prefix } = this.#target;
    const { from, to } = versionsIn(bucketId, prefix);
    const keyStart = from.byteLength - utf8(prefix).byteLength;
    for (const { key, value } of [...deletes.map((key) => ({ key, value: undefined })), ...puts]) {
      if (compareBytes(key, from) < 0 || compareBytes(key, to) >= 0) continue;
      const name = asBuffer(key).toString('utf8', keyStart, key.byteLength - versionTailBytes - 1);
      const bytes = value === undefined ? 0 : listedVersionDecoder.decode(value).bytes;
      this.#backlog.add(name, { sinceMs: this.#coveredMs, revision: revision - 1, bytes });
    }
  }

  #beginScan(revision: number, floorMs: number, after = ''): void {
    this.#backlog.forgetLog();
    this.#revision = revision;
    this.#scan = { after, floorMs };
    this.#scansAgain = after !== '';
  }

  /** The next page does not wait for all earlier keys, because some may be huge, or may not fit into the target. */
  async #continueScan(bucket: BucketRecord, options: CallOptions): Promise<void> {
    if (this.#scan === undefined || this.#backlog.summarize().scanned >= keysPerPage) return;
    const { after, floorMs } = this.#scan;
    const { sizes, end } = await this.#readPage(bucket, after, options);
    for (const [key, bytes] of sizes)
      this.#backlog.add(key, { sinceMs: floorMs, revision: never, bytes, scanAfter: after });
    this.#scan = end === undefined ? undefined : { after: end, floorMs };
    if (end === undefined && this.#scansAgain) {
      this.#scan = { after: '', floorMs };
      this.#scansAgain = false;
    }
    if (end === undefined) return this.#endJob();
    this.#job ??= this.#deps.jobs?.show({ kind: 'target-scan', bucket: bucket.name, unit: 'records' });
    this.#job?.advance(sizes.length);
  }

  #endJob(): void {
    this.#job?.[Symbol.dispose]();
    this.#job = undefined;
  }

  /** Returns the next keys that the bucket has, or that Copyset may have to delete at the target. */
  async #readPage(bucket: BucketRecord, after: string, options: CallOptions) {
    const kv = withRetriedReads(this.#deps.kv, this.#deps.clock);
    const { id, prefix, deletes } = this.#target;
    const listed = await listKeys(kv, bucket, { prefix, delimiter: '', after, limit: keysPerPage }, options);
    const range = { from: successor(copyKey(id, after)), to: copiesAt(id).to, limit: keysPerPage };
    const { entries, more } = deletes ? await kv.range(range, options) : { entries: [], more: false };
    const copies = entries.map(({ value }) => copyCodec.decode(value).key);
    const end = firstKey([listed.next, more ? copies.at(-1) : undefined]);
    const sizes = new Map([
      ...copies.map((key) => [key, 0] as const),
      ...listed.versions.map(({ key, bytes }) => [key, bytes] as const),
    ]);
    return { end, sizes: [...sizes].filter(([key]) => end === undefined || inKeyOrder(key, end) <= 0) };
  }

  /** Reads one page each second, so that a million objects which can never be copied cost little. */
  async #readRetries(options: CallOptions): Promise<void> {
    const { kv, clock } = this.#deps;
    if (clock.monotonicMs() < this.#retries.atMs || this.#backlog.isFull) return;
    const range = { ...retriesAt(this.#target.id), limit: keysPerPage };
    const { entries, more } = await kv.range({ ...range, from: this.#retries.from ?? range.from }, options);
    for (const retry of entries.map(({ value }) => retryCodec.decode(value)))
      if ((this.#areAllRetriesDue || isRetryDue(retry, clock.wallMs())) && !this.#backlog.has(retry.key))
        this.#backlog.add(retry.key, { sinceMs: never, revision: never, bytes: 0 });
    this.#areAllRetriesDue &&= more;
    const last = more ? entries.at(-1) : undefined;
    this.#retries = { ...(last && { from: successor(last.key) }), atMs: clock.monotonicMs() + retriesPauseMs };
  }
}
