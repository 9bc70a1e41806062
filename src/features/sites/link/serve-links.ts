/** The source's side of links: it answers the calls of messages.ts. Any node of the site can do so. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { compareBytes, equalBytes, successor } from '../../../base/bytes.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { RecordCodec } from '../../../store/catalog/codec.ts';
import { logHeadCodec, logHeadKey } from '../../../store/catalog/records/bucket-log.ts';
import type { LogPosition } from '../../../store/catalog/records/bucket-sites.ts';
import {
  contentDecoder,
  listedVersionDecoder,
  tombstoneCodec,
  tombstoneKey,
  tombstonesIn,
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../../store/catalog/records/version.ts';
import {
  type ReplicatedBucket,
  readersOf,
  readLink,
  readLinkReports,
  readOwnReport,
} from '../../../store/catalog/replicated.ts';
import {
  type KeyRange,
  maxAttempts,
  RecentConfirmation,
  readRecord,
  scanRecords,
} from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { answering, type Peer, type PeerMethod, type Question } from '../peers.ts';
import { ticketOf } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { readBatches } from '../protocol/log/read-log.ts';
import {
  type BucketName,
  type BucketRequest,
  confirmCatalog,
  countVersions,
  lookUpVersions,
  readHead,
  readLog,
  readTombstones,
  readVersions,
  reportProgress,
} from '../protocol/messages.ts';
import { findAgreed } from '../roles/agree.ts';
import type { CatchUp } from '../roles/catch-up.ts';
import { checkFloor, checkPosition } from '../roles/detect-restore.ts';
import { answeringLong } from '../roles/long-calls.ts';
import type { RoleExchange } from '../roles/role-exchange.ts';
import { findUnchanged } from '../roles/store-roles.ts';
import { recordProgress, recordScanStart } from './record-progress.ts';

type Source = SiteDependencies & { readonly catchUp: CatchUp; readonly exchange: RoleExchange };

/** A call of a reader, with the bucket as it was when the call arrived. */
type Call = CallOptions & { readonly source: Source; readonly bucket: ReplicatedBucket; readonly peer: Peer };

/** A long poll ends well before the caller considers the connection stalled. */
const maxWaitMs = 10_000;
const recordsPerPage = 1_000;
const bytesPerPage = MiB;
const versionsPerCount = 20_000;
const lookupsAtOnce = 16;

export function serveLinks(source: Source): PeerMethod[] {
  const { kv } = source.context;
  const serving = <Q extends BucketRequest, A>(
    question: Question<Q, A>,
    answer: (request: NoInfer<Q>, call: Call) => Promise<NoInfer<A>>,
  ) =>
    answering(question, async (request, peer, { signal }) => {
      const bucket = await findAgreed(source, request, peer, { signal });
      requireReader(bucket, peer);
      const result = await answer(request, { source, bucket, peer, signal });
      // If the roles have changed meanwhile, the answer may contain changes that belong to another history.
      await findUnchanged(kv, bucket, { signal });
      return result;
    });
  const confirmation = new RecentConfirmation(source.context);
  return [
    answeringLong(source.context.clock, confirmCatalog, async (request, peer, { signal }) => {
      requireReader(await findAgreed(source, request, peer, { signal }), peer);
      await confirmation.ensure({ signal });
      return {};
    }),
    serving(readHead, answerHead),
    serving(readLog, pollLog),
    serving(reportProgress, (progress, { bucket, peer, signal }) =>
      recordProgress(source, { bucket, peer, progress }, { signal }),
    ),
    serving(readVersions, answerVersions),
    serving(readTombstones, async ({ id, after, seen }, call) => {
      const { records: removed, isLast } = await readPage(
        kv,
        tombstoneCodec,
        rangeAfter(tombstonesIn(id), after),
        call,
      );
      return { removed, isLast, seen: await coverAnswer(call, seen) };
    }),
    serving(countVersions, ({ id, after }, { signal }) => countPage(kv, rangeAfter(versionsIn(id), after), { signal })),
    serving(lookUpVersions, async (request, call) => {
      const options = { signal: call.signal };
      const states = await mapBounded(request.versions, lookupsAtOnce, (each) => lookUp(kv, request, each, options));
      const report = (await readLinkReports(kv, call.bucket, options)).get(call.peer.name)?.record;
      return { states, hasDropped: report?.droppedTo !== undefined, seen: await coverAnswer(call, request.seen) };
    }),
  ];
}

/**
 * Throws unless the peer may read this site's log now. While a new home is still collecting the changes of other
 * writers, it serves only writers. A replica may already have those changes, and would seem to have diverged.
 */
function requireReader({ name, sites }: ReplicatedBucket, peer: Peer): void {
  const isTooEarly = sites.hold === 'taking-over' && ticketOf(sites, peer.name) === undefined;
  if (readersOf(sites).includes(peer.name) && !isTooEarly) return;
  throw new CopysetError('site.unreachable', `Site ${sites.self} is not ready to send the changes of bucket ${name}`);
}

/**
 * Returns a position that covers everything that the call has read so far. If the log never had the reader's position
 * `seen`, this site was restored, and the function throws.
 */
async function coverAnswer(call: Call, seen: LogPosition | undefined): Promise<LogPosition> {
  const { source, bucket, signal } = call;
  const head = (await source.writer.open(bucket.id, { signal })).head.record;
  if (seen !== undefined) await checkPosition(source, { bucket, head, position: seen }, { signal });
  await keepStandbyAhead(call);
  return head.end;
}

/** No replica may get a change before the standby has it, because a failover to the standby would take it back. */
async function keepStandbyAhead({ source, bucket, peer, signal }: Call): Promise<void> {
  if (bucket.sites.standby?.site !== peer.name) await source.catchUp.waitForStandby(bucket, { signal });
}

/**
 * Answers `readHead`. The bucket's record is read before and after the position, and the attempt is repeated if it has
 * changed. The answer therefore has the settings as they were at that position.
 */
async function answerHead(request: ReturnType<typeof readHead.request.decode>, call: Call) {
  const { source, peer } = call;
  const { kv } = source.context;
  const options = { signal: call.signal };
  if (request.beginsScan) await checkBeforeScan(request, call);
  if (request.coversAllWriters === true) await source.catchUp.withSources(call.bucket, options);
  for (let tries = 0; tries < maxAttempts; tries++) {
    const before = await findUnchanged(kv, call.bucket, options);
    const link = await readLink(kv, request.id, peer.name, options);
    const seen = await coverAnswer(call, request.seen);
    const { record: bucket, value } = await findUnchanged(kv, call.bucket, options);
    if (!equalBytes(before.value, value)) continue;
    if (request.beginsScan && !(await recordScanStart(source, { bucket, peer, position: seen }, options))) continue;
    const floor = (await readOwnReport(kv, bucket, peer.name, options))?.record.floor;
    return { seen, bucket, floor, applied: link?.scan === undefined ? link?.applied : undefined };
  }
  throw new CopysetError('busy', `the settings of bucket ${request.name} keep changing`);
}

/**
 * Throws if this site may have been restored, because a scan would then copy versions whose tombstones are gone. A
 * reader that has read from this site before reveals a restore through its position and its floor. A new reader has
 * neither, so it is refused until this site has compared its copy with the home's.
 */
async function checkBeforeScan({ seen, floor }: ReturnType<typeof readHead.request.decode>, call: Call) {
  const { source, bucket, peer, signal } = call;
  await checkFloor(source, { bucket, site: peer.name, floor }, { signal });
  const { home, self } = bucket.sites;
  const isNewReader = seen === undefined;
  const involvesHome = home === self || home === peer.name;
  if (!isNewReader || involvesHome || source.exchange.hasHeardFrom(home)) return;
  throw new CopysetError('site.unreachable', `Site ${self} has not reached site ${home} since it started`);
}

async function answerVersions(request: ReturnType<typeof readVersions.request.decode>, call: Call) {
  const { id, after, seen, maxContentBytes = Number.POSITIVE_INFINITY } = request;
  let contentBytes = 0;
  const endsPage = ({ bytes }: VersionRecord) => {
    contentBytes += bytes;
    return contentBytes >= maxContentBytes;
  };
  const range = rangeAfter(versionsIn(id), after);
  const { records, isLast } = await readPage(call.source.context.kv, versionCodec, range, { ...call, endsPage });
  return { versions: records, isLast, seen: await coverAnswer(call, seen) };
}

async function pollLog({ id, after, seen, waitMs }: ReturnType<typeof readLog.request.decode>, call: Call) {
  const { source, bucket } = call;
  const { context, writer } = source;
  const { kv, clock } = context;
  const options = { signal: call.signal };
  const grown = Promise.withResolvers<void>();
  using _ = writer.listen(id, grown.resolve);
  const read = async () => {
    const stored = await readRecord(kv, logHeadCodec, logHeadKey(id), options);
    const head = (stored ?? (await writer.open(id, options)).head).record;
    const verdict = await checkPosition(source, { bucket, head, position: after }, options);
    if (seen !== undefined) await checkPosition(source, { bucket, head, position: seen }, options);
    const batches = verdict === 'valid' ? await readBatches({ kv, bucket: id, head }, after, options) : undefined;
    if (batches !== undefined && batches.length > 0) await keepStandbyAhead(call);
    return { isTrimmed: batches === undefined, batches: batches ?? [] };
  };
  const first = await read();
  if (first.isTrimmed || first.batches.length > 0) return first;
  await settlesWithin(grown.promise, Math.min(waitMs, maxWaitMs), { clock, ...options });
  return await read();
}

/** Returns the part of the range after the catalog key `after`. The result never leaves the range. */
export function rangeAfter({ from, to }: KeyRange, after: Uint8Array | undefined): KeyRange {
  return { from: after === undefined || compareBytes(after, from) < 0 ? from : successor(after), to };
}

export async function readPage<R>(
  kv: Kv,
  codec: RecordCodec<R>,
  range: KeyRange,
  { signal, endsPage }: CallOptions & { readonly endsPage?: (record: R) => boolean },
): Promise<{ records: R[]; isLast: boolean }> {
  const records: R[] = [];
  let bytes = 0;
  for await (const { record, value } of scanRecords(kv, codec, range, { signal })) {
    bytes += value.byteLength;
    if (records.push(record) === recordsPerPage || bytes >= bytesPerPage || endsPage?.(record))
      return { records, isLast: false };
  }
  return { records, isLast: true };
}

async function countPage(kv: Kv, range: KeyRange, options: CallOptions) {
  let versions = 0;
  let bytes = 0;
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
