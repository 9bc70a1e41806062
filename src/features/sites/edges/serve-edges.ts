/**
 * The upstream's answers to an edge. An edge is not trusted, so each call reads its record again, and nothing that it
 * says is believed:
 *
 * - `edge-sync` returns only the records of its buckets.
 * - `edge-blocks` returns a block only if the edge names a version in one of its buckets that contains the block.
 * - `edge-forward` passes a request to the S3 API, with the address from which the edge has called.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import { type EdgeSecret, readerKeyOf } from '../../../store/access/edge-keys.ts';
import { fieldsFor } from '../../../store/catalog/bucket-travel.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import {
  type EdgeRecord,
  type EdgeReport,
  edgeReportCodec,
  edgeReportKey,
} from '../../../store/catalog/records/edge.ts';
import { groupCodec, groupKey } from '../../../store/catalog/records/group.ts';
import { versionCodec, versionKey } from '../../../store/catalog/records/version.ts';
import { isReplicated, mayLackVersions, readOwnReport, sitesOf, sourcesOf } from '../../../store/catalog/replicated.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import { walkWithCachedNodes } from '../../../store/object/content/read-content.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { Forward } from '../../../store/object/forwarded-request.ts';
import { answerForwarded } from '../forward.ts';
import type { GroupParts } from '../group/parts.ts';
import { peersOf } from '../group/site-list.ts';
import type { WantedBlock } from '../link/messages.ts';
import { serveBlocks } from '../link/serve-blocks.ts';
import { answering, type Peer, type PeerMethod } from '../peers.ts';
import {
  edgeMethodPrefix,
  type GrantedBucket,
  reportEveryMs,
  type SyncAnswer,
  type SyncRequest,
  syncEdge,
} from './messages.ts';
import { readChanges, readVersionPage } from './read-changes.ts';

export type EdgesParts = Pick<GroupParts, 'clock' | 'dataKey' | 'account'> & {
  readonly context: ObjectContext;
  /** Opens the listener for other sites if necessary, and returns the addresses of all nodes. */
  readonly listen: (options: CallOptions) => Promise<readonly string[]>;
  readonly readAddresses: (options: CallOptions) => Promise<readonly string[]>;
  /** Resolves when this process has had the time to learn which edges other sites have taken over or removed. */
  readonly whenCurrent: (options: CallOptions) => Promise<void>;
  /** The S3 API for the requests that edges forward. */
  readonly s3: Forward;
};

export type Upstream = {
  readonly parts: EdgesParts;
  /** When this process last stored the report of each edge. */
  readonly reportedMs: Map<string, number>;
  find(peer: Peer, options: CallOptions): Promise<EdgeRecord>;
  open(edge: EdgeRecord): EdgeSecret;
};

/** An edge makes one call to sync and twelve for blocks at a time. The rest is for calls on connections that broke. */
const maxSyncs = 8;
const maxBlockCalls = 64;

export function serveEdges(edges: Upstream): PeerMethod[] {
  const { context, clock, s3 } = edges.parts;
  const blocks = serveBlocks(context.blocks, async (peer, options) => {
    const granted = await readGranted(edges, await requireEdge(edges, peer, options), options);
    return (block) => findInVersion(edges, granted, block, options);
  });
  const forward: PeerMethod['answer'] = async function* (peer, message, options) {
    const edge = await requireEdge(edges, peer, options);
    const from = { accessKeyId: readerKeyOf(edges.open(edge)).accessKeyId, buckets: edge.buckets };
    const origin = { site: `edge ${edge.name}`, clientAddress: options.address ?? 'unknown', edge: from };
    const serve: Forward = (request, ...rest) => s3({ ...request, ...origin }, ...rest);
    yield* answerForwarded(serve, clock).answer(peer, message, options);
  };
  const syncing = answering(syncEdge, async (request, peer, options) =>
    sync(edges, await edges.find(peer, options), request, options),
  );
  return [
    limited(syncing, maxSyncs),
    limited({ ...blocks, name: edgeMethodPrefix + blocks.name }, maxBlockCalls),
    { name: `${edgeMethodPrefix}forward`, answer: forward },
  ];
}

/**
 * Refuses with `busy` while the edge has `max` calls of the method running, including answers that it does not read.
 */
function limited(method: PeerMethod, max: number): PeerMethod {
  const running = new Map<string, Semaphore>();
  return {
    ...method,
    async *answer(peer, message, options) {
      const calls = getOrCreate(running, peer.name, () => new Semaphore(`${method.name} calls of one edge`, max, 0));
      using _ = await calls.acquire(1, options);
      yield* method.answer(peer, message, options);
    },
  };
}

async function requireEdge(edges: Upstream, peer: Peer, options: CallOptions): Promise<EdgeRecord> {
  const edge = await edges.find(peer, options);
  if (edge.removedAtMs === undefined) return edge;
  throw new CopysetError('site.refused', `Edge ${edge.name} was removed`);
}

async function readGranted({ parts }: Upstream, edge: EdgeRecord, options: CallOptions): Promise<BucketRecord[]> {
  const read = (name: string) => readRecord(parts.context.kv, bucketCodec, bucketKey(name), options);
  const found = await Promise.all(edge.buckets.map(read));
  return found.flatMap((stored) => (stored === undefined || stored.record.isRootOnly === true ? [] : [stored.record]));
}

/**
 * Answers `edge-sync`. The page is read before the changes, so an edge that applies both has the state of one revision.
 */
async function sync(
  edges: Upstream,
  edge: EdgeRecord,
  request: SyncRequest,
  options: CallOptions,
): Promise<SyncAnswer> {
  const { kv } = edges.parts.context;
  const nothing = { accountId: '', addresses: [], buckets: [], changes: [], needsScan: false, hasMore: false };
  if (edge.removedAtMs !== undefined) return { ...nothing, isRemoved: true };
  const { moves = 0 } = edge;
  if ((request.moves ?? 0) > moves)
    throw new CopysetError('site.refused', `The site that answers has not heard that edge ${edge.name} has moved`);
  await storeReport(edges, edge, request.report, options);
  const granted = await readGranted(edges, edge, options);
  const buckets = await Promise.all(granted.map((bucket) => describe(edges, bucket, options)));
  const ids = new Set(buckets.filter(({ behindMs }) => behindMs !== undefined).map(({ record }) => record.id));
  const { scanBucket, scanAfter } = request;
  const page =
    scanBucket && ids.has(scanBucket) ? await readVersionPage(kv, scanBucket, scanAfter, options) : undefined;
  const digestKey = deriveKey(Buffer.from(edges.parts.dataKey ?? []).toString('hex'), 'copyset edge position v1');
  const changes = await readChanges({ kv, digestKey, buckets: ids }, request.after, options);
  const { accountId } = edges.parts.account.current;
  const otherSites = await readOtherSites(edges, granted, options);
  const upstream = {
    accountId,
    moves,
    otherSites,
    addresses: [...(await edges.parts.readAddresses(options)), ...otherSites],
  };
  return { ...changes, ...upstream, isRemoved: false, buckets, page: changes.hasMore ? undefined : page };
}

/** Returns the addresses of the sites that could take the edge over. The edge learns of no other sites. */
async function readOtherSites({ parts }: Upstream, granted: readonly BucketRecord[], options: CallOptions) {
  const group = (await readRecord(parts.context.kv, groupCodec, groupKey, options))?.record;
  const hasAll = (site: string) => granted.every((each) => isReplicated(each) && sitesOf(each.sites).includes(site));
  const others = group === undefined || granted.length === 0 ? [] : peersOf(group);
  return others.filter(({ name }) => hasAll(name)).flatMap(({ addresses }) => addresses);
}

/** A full or failing catalog must not keep edges from reading, so a report that cannot be stored is dropped. */
async function storeReport(
  { parts, reportedMs }: Upstream,
  { id }: EdgeRecord,
  report: EdgeReport,
  options: CallOptions,
) {
  const { clock, context } = parts;
  const nowMs = clock.monotonicMs();
  if (nowMs - getOrCreate(reportedMs, id, () => Number.NEGATIVE_INFINITY) < reportEveryMs) return;
  // The first report has no view yet, so the next one follows sooner.
  reportedMs.set(id, report.viewAgeMs === undefined ? nowMs - 0.9 * reportEveryMs : nowMs);
  const value = edgeReportCodec.encode({ ...report, unknownFields: [], atMs: Math.floor(clock.wallMs()) });
  await context.kv.commit({ put: [{ key: edgeReportKey(id), value }] }, options).catch(throwIfBug);
}

/** The edge gets only the settings that it needs to answer reads. */
async function describe({ parts }: Upstream, bucket: BucketRecord, options: CallOptions): Promise<GrantedBucket> {
  const record = fieldsFor('edge', bucket);
  if (!isReplicated(bucket)) return { record, behindMs: 0, readsLatest: false };
  const { readsLatest = false } = bucket.sites;
  if (mayLackVersions(bucket)) return { record, readsLatest };
  const readReport = (source: string) => readOwnReport(parts.context.kv, bucket, source, options);
  const reports = await Promise.all(sourcesOf(bucket.sites).map(readReport));
  const nowMs = parts.clock.wallMs();
  const lags = reports.map((report) => nowMs - (report?.record.watermarkMs ?? bucket.createdAtMs));
  return { record, behindMs: Math.ceil(Math.max(0, ...lags)), readsLatest };
}

/** Returns the block as the version has it, or undefined if the edge may not have it. */
async function findInVersion(
  { parts: { context } }: Upstream,
  granted: readonly BucketRecord[],
  block: WantedBlock,
  options: CallOptions,
): Promise<WantedBlock | undefined> {
  const { name, bytes, from, of } = block;
  if (of === undefined || !granted.some(({ id }) => id === of.bucket) || from > (bytes ?? from)) return undefined;
  const version = (await readRecord(context.kv, versionCodec, versionKey(of.bucket, of), options))?.record;
  if (version === undefined || version.encryption !== undefined) return undefined;
  // A block without a size is a node of the manifest, and may be anywhere in it.
  const window = bytes === undefined ? { from: 0, to: version.bytes } : { from: of.at, to: of.at + 1 };
  let isFound = false;
  const onManifest = (node: { readonly name: string }) => {
    isFound ||= bytes === undefined && node.name === name;
  };
  for await (const { ref } of walkWithCachedNodes(context, version, { ...options, ...window, onManifest })) {
    isFound ||= ref.name === name && ref.bytes === bytes;
    if (isFound) return { ...block, classId: version.classId };
  }
  return undefined;
}
