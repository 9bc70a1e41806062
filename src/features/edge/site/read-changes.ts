/**
 * Reads the versions that an edge may see: from the catalog's change log, and page by page for a scan. Nothing is
 * stored for the edge, so it cannot hold anything up. An edge scans if the change log no longer reaches back to its
 * position.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { Steps } from '../../../base/async/steps.ts';
import { compareBytes, equalBytes, hex, utf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { memoize } from '../../../base/collections/memoize.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { hmacSha256, sha256 } from '../../../base/hash/hash.ts';
import { MiB } from '../../../base/units.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { keyPrefixes } from '../../../store/catalog/codec.ts';
import { bucketOfVersion, versionCodec, versionKey, versionsIn } from '../../../store/catalog/records/version.ts';
import type { Change, Kv } from '../../../store/kv/kv.ts';
import { rangeAfter, readPage } from '../../sites/link/serve-links.ts';
import type { ChangePosition, SyncAnswer, VersionEntry } from './messages.ts';
import { versionForEdge } from './read-plans.ts';

export type ChangeSource = Pick<Kv, 'status' | 'changes'>;

/** `digestKey` keeps an edge from testing guesses about the changes of other buckets. */
export type ChangeLog = {
  readonly kv: ChangeSource;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly digestKey: Uint8Array;
  readonly buckets: ReadonlySet<BucketId>;
};

type Changes = Pick<SyncAnswer, 'changes' | 'position' | 'needsScan' | 'hasMore'>;

export const revisionsPerRead = 200;
const maxReadsPerAnswer = 25;
/**
 * An edge waits 30 s and then asks for the same changes again, so a slow catalog must lead to shorter answers. With
 * much less time, a member that is far behind would mostly wait for the shared reads of recent-changes.ts.
 */
const readingMsPerAnswer = 15_000;
/** An answer ends after the revision that exceeds this size. */
const bytesPerAnswer = MiB / 2;
/** A revision that brings an answer beyond this size may not fit into a message. */
const maxBytesPerAnswer = 1.5 * MiB;
const versionPrefix = keyPrefixes.object.charCodeAt(0);
const encryptionDecoder = versionCodec.only('encryption');

/** Returns the net effect of the changes after the position, up to the time of the call. */
export async function readChanges(log: ChangeLog, after: ChangePosition | undefined, options: CallOptions) {
  const { revision, incarnation } = await log.kv.status(options);
  if (after?.incarnation === incarnation && after.revision <= revision) {
    const found = await follow(log, after, revision, options).catch(unlessCompacted);
    if (found !== undefined) return found;
  }
  const digest = (await digestAt(log, revision, options).catch(unlessCompacted)) ?? digestOfRevision(log, revision);
  return { changes: [], position: { incarnation, revision, digest }, needsScan: true, hasMore: true } as Changes;
}

/** Resolves with undefined if the position is from another history, or if one revision is too large. */
async function follow(log: ChangeLog, after: ChangePosition, goal: number, options: CallOptions) {
  const isGenuine =
    equalBytes(after.digest, digestOfRevision(log, after.revision)) ||
    equalBytes(after.digest, await digestAt(log, after.revision, options));
  if (!isGenuine) return undefined;
  const entries = new Map<string, VersionEntry>();
  const steps = new Steps(log.clock);
  const endMs = log.clock.monotonicMs() + readingMsPerAnswer;
  let last: Change | undefined;
  let bytes = 0;
  let isAtEnd = false;
  const isDone = () => isAtEnd || (last ?? after).revision >= goal;
  for (let reads = 0; reads < maxReadsPerAnswer && bytes < bytesPerAnswer && !isDone(); reads++) {
    const changes = await log.kv.changes((last ?? after).revision, revisionsPerRead, options);
    isAtEnd = changes.length === 0;
    for (const change of changes) {
      if (bytes >= bytesPerAnswer) break;
      if (steps.isPauseDue()) await steps.pause(options);
      last = change;
      for (const entry of entriesOf(log, change)) {
        entries.set(hex(entry.key), entry);
        bytes += entry.key.byteLength + (entry.value?.byteLength ?? 0);
      }
    }
    if (log.clock.monotonicMs() >= endMs) break;
  }
  if (bytes > maxBytesPerAnswer) return undefined;
  const position = last === undefined ? after : { ...after, revision: last.revision, digest: digestOf(log, last) };
  return { changes: [...entries.values()], position, needsScan: false, hasMore: !isDone() } as Changes;
}

/** The members of a fleet get the same changes from recent-changes.ts, so the work for each change is done once. */
const versionsByBucket = memoize(({ puts, deletes }: Change) => {
  const entries: VersionEntry[] = [...deletes.map((key) => ({ key })), ...puts];
  const versions = entries.filter(({ key }) => key[0] === versionPrefix);
  return [...Map.groupBy(versions, ({ key }) => bucketOfVersion(key))];
});

const forEdges = memoize((entries: readonly VersionEntry[]) =>
  entries.map(({ key, value }) => ({ key, value: value && withoutSecrets(value) })),
);

function entriesOf({ buckets }: ChangeLog, change: Change): VersionEntry[] {
  return versionsByBucket(change).flatMap(([bucket, entries]) => (buckets.has(bucket) ? forEdges(entries) : []));
}

/** Returns the next versions of a bucket in key order. */
export async function readVersionPage(
  { kv, clock }: Pick<ChangeLog, 'clock'> & { readonly kv: Kv },
  bucket: BucketId,
  after: Uint8Array | undefined,
  options: CallOptions,
) {
  const { records, isLast } = await readPage(kv, versionCodec, rangeAfter(versionsIn(bucket), after), options);
  const steps = new Steps(clock);
  const page: VersionEntry[] = [];
  for (const each of records) {
    if (steps.isPauseDue()) await steps.pause(options);
    page.push({ key: versionKey(bucket, each), value: versionCodec.encode(versionForEdge(each)) });
  }
  return { page, isLastPage: isLast };
}

function withoutSecrets(value: Uint8Array): Uint8Array {
  const { encryption } = encryptionDecoder.decode(value);
  return encryption === undefined ? value : versionCodec.encode(versionForEdge(versionCodec.decode(value)));
}

/** Returns the digest of the change at a revision. A revision has no change if another user of the database made it. */
async function digestAt(log: ChangeLog, revision: number, options: CallOptions): Promise<Uint8Array> {
  const [change] = await log.kv.changes(Math.max(0, revision - 1), 1, options);
  return change?.revision === revision ? digestOf(log, change) : digestOfRevision(log, revision);
}

/**
 * Stands in for the digest of an unknown change. It is keyed, so that an edge cannot make up an earlier position and
 * read versions that were deleted since.
 */
function digestOfRevision({ digestKey }: ChangeLog, revision: number): Uint8Array {
  return hmacSha256(digestKey, utf8(`revision ${revision}`));
}

function digestOf({ digestKey }: ChangeLog, change: Change): Uint8Array {
  return hmacSha256(digestKey, hashOfChange(change));
}

export const hashOfChange = memoize(({ puts, deletes }: Change) => {
  const sorted = puts.toSorted((left, right) => compareBytes(left.key, right.key));
  return sha256(...sorted.flatMap(({ key, value }) => [key, value]), ...deletes.toSorted(compareBytes));
});

export function unlessCompacted(error: unknown): undefined {
  if (!isCopysetError(error, 'kv.compacted')) throw error;
}
