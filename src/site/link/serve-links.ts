/** The home's side of links: it answers the calls of messages.ts. Any node of the site can do so. */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import { compareBytes, successor } from '../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { bucketCodec, bucketKey } from '../../catalog/records/bucket.ts';
import { type LogPosition, logHeadCodec, logHeadKey } from '../../catalog/records/bucket-log.ts';
import { tombstoneKey } from '../../catalog/records/tombstone.ts';
import {
  listedVersionDecoder,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../catalog/records/version.ts';
import { isHome, type ReplicatedBucket } from '../../catalog/replicated.ts';
import { type KeyRange, readRecord, scanRecords } from '../../catalog/stored.ts';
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
  const { kv, writer } = home;
  return [
    answering(listReplicated, async (_request, peer, options) => {
      const own = (await listBuckets(kv, options)).filter(isHome);
      const shared = own.filter(({ sites }) => sites.replicas.includes(peer.name));
      return { buckets: shared.map(({ name, id }) => ({ name, id })) };
    }),
    answering(readHead, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      const position = (await writer.open(request.id, options)).head.record.end;
      // The record is read after the position, so the log has every later change of it.
      const bucket = await findShared(kv, request, peer, options);
      if (request.beginsScan) await recordScanStart(home, { bucket, peer, position }, options);
      return { position, bucket };
    }),
    answering(readLog, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      return pollLog(home, request, options);
    }),
    answering(reportProgress, async (progress, peer, options) => {
      const bucket = await findOwn(kv, progress, options);
      const { sites } = bucket;
      if (!sites.replicas.includes(peer.name)) return { sites, pendingChanges: 0, pendingBytes: 0 };
      return { sites, ...(await recordProgress(home, { bucket, peer, progress }, options)) };
    }),
    answering(readVersions, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      return { versions: await readPage(kv, versionsAfter(request), options) };
    }),
    answering(countVersions, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      return countPage(kv, versionsAfter(request), options);
    }),
    answering(lookUpVersions, async (request, peer, options) => {
      await findShared(kv, request, peer, options);
      return {
        states: await mapBounded(request.versions, lookupsAtOnce, (each) => lookUp(kv, request, each, options)),
      };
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

export function notShared(bucket: string): CopysetError {
  return new CopysetError(
    'site.refused',
    `The home no longer replicates bucket ${bucket} to this replica. The bucket may have been deleted there, or the ` +
      `home was rebuilt or restored from an old copy. To keep the replica as an independent bucket, run \`copyset ` +
      `bucket replicate ${bucket} --stop\` in the replica's site`,
  );
}

async function pollLog(
  { kv, clock, writer }: Home,
  { id, after, waitMs }: BucketName & { readonly after: LogPosition; readonly waitMs: number },
  options: CallOptions,
) {
  const grown = Promise.withResolvers<void>();
  using _ = writer.listen(id, grown.resolve);
  const read = async () => {
    const head = await readRecord(kv, logHeadCodec, logHeadKey(id), options);
    const log = { kv, bucket: id, head: (head ?? (await writer.open(id, options)).head).record };
    const verdict = await judgePosition(log, after, options);
    const batches = verdict === 'valid' ? await readBatches(log, after, options) : [];
    return batches === undefined ? { verdict: 'trimmed' as const, batches: [] } : { verdict, batches };
  };
  const first = await read();
  if (first.verdict !== 'valid' || first.batches.length > 0) return first;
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
async function lookUp(kv: Kv, { id }: BucketName, version: VersionName, options: CallOptions) {
  if ((await kv.get(versionKey(id, version), options)) !== undefined) return 'stored' as const;
  return (await kv.get(tombstoneKey(id, version), options)) === undefined ? ('unknown' as const) : ('removed' as const);
}
