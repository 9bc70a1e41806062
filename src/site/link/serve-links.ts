/** The home's side of links: it answers the calls of messages.ts. Any node of the site can do so. */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { compareBytes, equalBytes, successor } from '../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { bucketCodec, bucketKey } from '../../catalog/records/bucket.ts';
import { logHeadCodec, logHeadKey } from '../../catalog/records/bucket-log.ts';
import type { LogPosition } from '../../catalog/records/log-position.ts';
import { tombstoneKey } from '../../catalog/records/tombstone.ts';
import {
  contentDecoder,
  listedVersionDecoder,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../catalog/records/version.ts';
import { isHome, type ReplicatedBucket } from '../../catalog/replicated.ts';
import { type KeyRange, maxAttempts, readRecord, scanRecords } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import type { LogWriter } from '../log/log-writer.ts';
import { judgePosition, readBatches } from '../log/read-log.ts';
import { answering, type Peer, type PeerMethod } from '../peers.ts';
import {
  type BucketName,
  countVersions,
  listReplicated,
  lookUpVersions,
  readHead,
  readLog,
  readVersions,
  reportProgress,
} from './messages.ts';
import { homeWasRestored, type LinkEnds, notShared } from './problems.ts';
import { recordProgress, recordScanStart } from './record-progress.ts';

export type Home = {
  readonly kv: Kv;
  readonly clock: Clock;
  readonly writer: LogWriter;
  readonly wallMs: () => number;
};

/** A long poll ends well before the caller considers the connection stalled. */
const maxWaitMs = 10_000;
const versionsPerPage = 1_000;
const bytesPerPage = MiB;
const versionsPerCount = 20_000;
const lookupsAtOnce = 16;

export function serveLinks(home: Home): PeerMethod[] {
  const { kv } = home;
  return [
    answering(listReplicated, async (_request, peer, options) => {
      const own = (await listBuckets(kv, options)).filter(isHome);
      const shared = own.filter(({ sites }) => sites.replicas.includes(peer.name));
      return { buckets: shared.map(({ name, id }) => ({ name, id })) };
    }),
    answering(readHead, (request, peer, options) => answerHead(home, request, peer, options)),
    answering(readLog, async (request, peer, options) => {
      const before = await findShared(kv, request, peer, options);
      const answer = await pollLog(home, { ...request, ends: endsOf(before, peer) }, options);
      // If the replication has ended during the poll, the log may have new versions but lack their removals.
      const after = await findShared(kv, request, peer, options);
      return after.sites.changeCount === before.sites.changeCount ? answer : { isTrimmed: false, batches: [] };
    }),
    answering(reportProgress, async (progress, peer, options) => {
      const bucket = await findOwn(kv, progress, options);
      const { sites } = bucket;
      if (!sites.replicas.includes(peer.name)) return { sites, pendingChanges: 0, pendingBytes: 0 };
      return { sites, ...(await recordProgress(home, { bucket, peer, progress }, options)) };
    }),
    answering(readVersions, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      const versions = await readPage(kv, versionsAfter(request), options);
      return { versions, seen: await coverAnswer(home, request, peer, options) };
    }),
    answering(countVersions, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      return countPage(kv, versionsAfter(request), options);
    }),
    answering(lookUpVersions, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      const states = await mapBounded(request.versions, lookupsAtOnce, (each) => lookUp(kv, request, each, options));
      return { states, seen: await coverAnswer(home, request, peer, options) };
    }),
  ];
}

/** Finds a bucket of which this site is or was the home. The message of the error is written for the replica. */
async function findOwn(kv: Kv, { name, id }: BucketName, options: CallOptions): Promise<ReplicatedBucket> {
  const bucket = (await readRecord(kv, bucketCodec, bucketKey(name), options))?.record;
  if (bucket?.id === id && bucket.sites?.home === bucket.sites?.self && bucket.sites !== undefined)
    return { ...bucket, sites: bucket.sites };
  throw notShared(name);
}

async function findShared(kv: Kv, name: BucketName, peer: Peer, options: CallOptions): Promise<ReplicatedBucket> {
  const bucket = await findOwn(kv, name, options);
  if (!bucket.sites.replicas.includes(peer.name)) throw notShared(name.name);
  return bucket;
}

type ScanRequest = BucketName & { readonly seen?: LogPosition | undefined };

function endsOf({ name, sites }: ReplicatedBucket, peer: Peer): LinkEnds {
  return { bucket: name, home: sites.home, replica: peer.name };
}

/** Returns a position that covers everything that was read before. Throws if the scan has seen another history. */
async function coverAnswer({ kv, writer }: Home, request: ScanRequest, peer: Peer, options: CallOptions) {
  const bucket = await findShared(kv, request, peer, options);
  const head = (await writer.open(bucket.id, options)).head.record;
  const verdict = request.seen && (await judgePosition({ kv, bucket: bucket.id, head }, request.seen, options));
  if (verdict === 'foreign') throw homeWasRestored(endsOf(bucket, peer));
  return head.end;
}

/** The bucket's record is read before and after the position, so that it is the record at that position. */
async function answerHead(
  home: Home,
  request: ScanRequest & { readonly beginsScan: boolean },
  peer: Peer,
  options: CallOptions,
) {
  for (let tries = 0; tries < maxAttempts; tries++) {
    const before = await findShared(home.kv, request, peer, options);
    const seen = await coverAnswer(home, request, peer, options);
    const bucket = await findShared(home.kv, request, peer, options);
    if (!equalBytes(bucketCodec.encode(before), bucketCodec.encode(bucket))) continue;
    if (request.beginsScan) await recordScanStart(home, { bucket, peer, position: seen }, options);
    return { seen, bucket };
  }
  throw new CopysetError('busy', `the settings of bucket ${request.name} keep changing`);
}

async function pollLog(
  { kv, clock, writer }: Home,
  { id, after, seen, waitMs, ends }: ScanRequest & { after: LogPosition; waitMs: number; ends: LinkEnds },
  options: CallOptions,
) {
  const grown = Promise.withResolvers<void>();
  using _ = writer.listen(id, grown.resolve);
  const read = async () => {
    const head = await readRecord(kv, logHeadCodec, logHeadKey(id), options);
    const log = { kv, bucket: id, head: (head ?? (await writer.open(id, options)).head).record };
    const verdict = await judgePosition(log, after, options);
    if (verdict === 'foreign' || (seen && (await judgePosition(log, seen, options))) === 'foreign')
      throw homeWasRestored(ends);
    const batches = verdict === 'valid' ? await readBatches(log, after, options) : undefined;
    return { isTrimmed: batches === undefined, batches: batches ?? [] };
  };
  const first = await read();
  if (first.isTrimmed || first.batches.length > 0) return first;
  await settlesWithin(grown.promise, Math.min(waitMs, maxWaitMs), { clock, signal: options.signal });
  return await read();
}

/** Returns the range of the bucket's versions after the catalog key `after`. The range never leaves the bucket. */
export function versionsAfter({
  id,
  after,
}: {
  readonly id: BucketName['id'];
  readonly after?: Uint8Array | undefined;
}) {
  const { from, to } = versionsIn(id);
  return { from: after === undefined || compareBytes(after, from) < 0 ? from : successor(after), to };
}

async function readPage(kv: Kv, range: KeyRange, options: CallOptions): Promise<VersionRecord[]> {
  const versions: VersionRecord[] = [];
  let bytes = 0;
  for await (const { record, value } of scanRecords(kv, versionCodec, range, options)) {
    bytes += value.byteLength;
    if (versions.push(record) === versionsPerPage || bytes >= bytesPerPage) break;
  }
  return versions;
}

async function countPage(kv: Kv, range: KeyRange, options: CallOptions) {
  let [versions, bytes] = [0, 0];
  for await (const { record, key } of scanRecords(kv, listedVersionDecoder, range, options)) {
    bytes += record.bytes;
    if (++versions === versionsPerCount) return { versions, bytes, last: key };
  }
  return { versions, bytes };
}

/** The version is read before the tombstone, because a removal in between replaces the former with the latter. */
async function lookUp(
  kv: Kv,
  { id, classId }: BucketName & { readonly classId?: number | undefined },
  version: VersionName,
  options: CallOptions,
): Promise<'stored' | 'moved' | 'removed' | 'unknown'> {
  const stored = (await readRecord(kv, contentDecoder, versionKey(id, version), options))?.record;
  if (stored !== undefined) return classId === undefined || classId === stored.classId ? 'stored' : 'moved';
  return (await kv.get(tombstoneKey(id, version), options)) === undefined ? 'unknown' : 'removed';
}
