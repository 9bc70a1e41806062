/**
 * The upstream's answers to an edge. An edge is not trusted, so each call reads its record again, and nothing that it
 * says is believed:
 *
 * - `edge-sync` returns only the records of its buckets.
 * - `edge-blocks` returns a block only if the edge names a version in one of its buckets that contains the block,
 *   or has the pass of such a version (read-plans.ts).
 * - `edge-forward` passes a request to the S3 API, with the address from which the edge has called.
 */
import type { Forward } from '../../../api/s3/forwarded-request.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { Steps } from '../../../base/async/steps.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Counter } from '../../../base/observe/metrics/metrics.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import { type EdgeRecord, edgeReportKey, noSitePins } from '../../../store/catalog/records/attachment.ts';
import { type BucketRecord, fieldsFor } from '../../../store/catalog/records/bucket.ts';
import { groupCodec, groupKey } from '../../../store/catalog/records/group.ts';
import { versionCodec, versionKey } from '../../../store/catalog/records/version.ts';
import { isReplicated, mayLackVersions, readCompleteMs, sitesOf } from '../../../store/catalog/replicated.ts';
import { readRecord } from '../../../store/catalog/stored.ts';
import { walkWithCachedNodes } from '../../../store/object/content/manifest.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { ReadPlan } from '../../../store/object/read-plan.ts';
import { serveBlocks } from '../../sites/blocks/serve-blocks.ts';
import type { GroupDependencies } from '../../sites/group/dependencies.ts';
import { peersOf } from '../../sites/group/site-list.ts';
import {
  answering,
  type BlockMethod,
  type CallerAddress,
  decodeMessage,
  type Peer,
  type PeerMethod,
} from '../../sites/peers.ts';
import type { WantedBlock } from '../../sites/protocol/messages.ts';
import { answerForwarded } from '../../sites/requests/forward.ts';
import type { SharedListener } from '../../sites/start.ts';
import { type EdgeSecret, readerKeyOf } from '../reader-key.ts';
import { callLimits, limited } from './call-limits.ts';
import { readGranted } from './grants.ts';
import { checkReport } from './member-report.ts';
import {
  edgeMethodPrefix,
  type GrantedBucket,
  reportEveryMs,
  type SyncAnswer,
  type SyncRequest,
  syncEdge,
} from './messages.ts';
import { type ChangeSource, readChanges, readVersionPage } from './read-changes.ts';
import { contentOfPass, planForEdge } from './read-plans.ts';
import { shareRecentChanges } from './recent-changes.ts';
import { boundedPinsReport, edgeReportCodec } from './reports.ts';
import { Roster } from './roster.ts';

export type EdgesDependencies = Pick<GroupDependencies, 'clock' | 'dataKey' | 'account'> &
  SharedListener & {
    readonly context: ObjectContext;
    /** Counts the bytes of all answers, with the name of the edge as the label `edge`. */
    readonly sentToEdges?: Counter | undefined;
  };

export type Upstream = {
  readonly deps: EdgesDependencies;
  /** The S3 API for the requests that edges forward. */
  readonly s3: Forward;
  /** When this process last stored the report of each edge. */
  readonly reportedMs: Map<string, number>;
  /** The members of the edges that have called this process, by the id of the edge. */
  readonly rosters: Map<string, Roster>;
  find(peer: Peer, options: CallOptions): Promise<EdgeRecord>;
  open(edge: EdgeRecord): EdgeSecret;
};

export type EdgeMethods = { readonly methods: readonly PeerMethod[]; readonly blocks: BlockMethod };

export function serveEdges(edges: Upstream): EdgeMethods {
  const { context, clock } = edges.deps;
  const s3: Forward = (...request) => edges.s3(...request);
  // A check can hold a large record and the nodes of a manifest. The transport's limit on calls bounds the queue.
  const checks = new TeamSemaphore('checks of blocks', {
    capacity: Infinity,
    capacityOfTeam: 32,
    maxWaitersOfTeam: Infinity,
  });
  const blocks = serveBlocks(context.blocks, edges.deps.differences, async (peer, options) => {
    const granted = await readGranted(context.kv, await requireEdge(edges, peer, options), options);
    const steps = new Steps(clock);
    return async (block) => {
      using _ = await checks.acquire(1, options);
      if (steps.isPauseDue()) await steps.pause(options);
      return await findInVersion(edges, granted, block, options);
    };
  });
  const forward: PeerMethod['answer'] = async function* (peer, message, options) {
    const edge = await requireEdge(edges, peer, options);
    const buckets = new Map((await readGranted(context.kv, edge, options)).map(({ name, id }) => [name, id]));
    const issuePlan = (plan: ReadPlan) => planForEdge(edges.deps, plan);
    const from = { accessKeyId: readerKeyOf(edges.open(edge)).accessKeyId, buckets, issuePlan };
    const origin = { site: `edge ${edge.name}`, clientAddress: options.address ?? 'unknown', edge: from };
    const serve: Forward = async (request, ...rest) => {
      // The edge is not trusted, but its client must not count as coming from the edge's network either.
      const otherAddresses = [request.clientAddress, ...(request.otherAddresses ?? [])];
      return await s3({ ...request, ...origin, otherAddresses }, ...rest);
    };
    yield* answerForwarded(serve, clock).answer(peer, message, options);
  };
  return { methods: [serveSyncs(edges), { name: `${edgeMethodPrefix}forward`, answer: forward }], blocks };
}

/** The syncs of one edge share their reads of the catalog. Scans wait apart, so that they delay no other member. */
function serveSyncs(edges: Upstream): PeerMethod {
  const { context, clock } = edges.deps;
  const readRecent = shareRecentChanges(context.kv, clock);
  const settingsByEdge = new Map<string, (options: CallOptions) => Promise<Settings | undefined>>();
  const syncing = answering(syncEdge, async (request, peer, options) => {
    const share = () => shareNextCall((call) => readSettings(edges, peer, call));
    const settings = await settingsByEdge.getOrInsertComputed(`${peer.number} ${peer.name}`, share)(options);
    const nothing = { accountId: '', addresses: [], buckets: [], changes: [], needsScan: false, hasMore: false };
    if (settings === undefined) return { ...nothing, isRemoved: true };
    const readLog = request.member === undefined ? async () => context.kv : readRecent;
    return await sync(edges, { ...settings, readLog }, request, options);
  });
  const single = limited(syncing, callLimits.syncsOfSingleEdge, clock);
  const following = limited(syncing, callLimits.syncsOfMembers, clock);
  const scanning = limited(syncing, callLimits.scansOfMembers, clock);
  return {
    name: syncEdge.name,
    async *answer(peer, message, options) {
      const { member, scanBucket } = decodeMessage(syncEdge.request, message, {
        site: peer.name,
        method: syncEdge.name,
      });
      const ofMember = scanBucket === undefined ? following : scanning;
      yield* (member === undefined ? single : ofMember).answer(peer, message, options);
    },
  };
}

type Settings = Pick<SyncAnswer, 'buckets' | 'addresses' | 'otherSites'> & { readonly edge: EdgeRecord };

/** Reads the part of the answer that is equal for all members. Resolves with undefined if the edge was removed. */
async function readSettings(edges: Upstream, peer: Peer, options: CallOptions): Promise<Settings | undefined> {
  const edge = await edges.find(peer, options);
  if (edge.removedAtMs !== undefined) return undefined;
  const granted = await readGranted(edges.deps.context.kv, edge, options);
  const buckets = await Promise.all(granted.map((bucket) => describe(edges, bucket, options)));
  const otherSites = await readOtherSites(edges, granted, options);
  return { edge, buckets, otherSites, addresses: [...(await edges.deps.readAddresses(options)), ...otherSites] };
}

async function requireEdge(edges: Upstream, peer: Peer, options: CallOptions): Promise<EdgeRecord> {
  const edge = await edges.find(peer, options);
  if (edge.removedAtMs === undefined) return edge;
  throw new CopysetError('site.refused', `Edge ${edge.name} was removed`);
}

/**
 * Answers `edge-sync`. The page is read before the changes, so an edge that applies both has the state of one revision.
 */
async function sync(
  edges: Upstream,
  {
    edge,
    readLog,
    buckets,
    ...routes
  }: Settings & { readonly readLog: (options: CallOptions) => Promise<ChangeSource> },
  request: SyncRequest,
  options: CallOptions & CallerAddress,
): Promise<SyncAnswer> {
  const { kv, clock } = edges.deps.context;
  const { moves = 0 } = edge;
  if ((request.moves ?? 0) > moves)
    throw new CopysetError('site.refused', `The site that answers has not heard that edge ${edge.name} has moved`);
  const list = await hearMember(edges, edge, request, options);
  await storeReport(edges, edge, request, options);
  const ids = new Set(buckets.filter(({ behindMs }) => behindMs !== undefined).map(({ record }) => record.id));
  const { scanBucket, scanAfter } = request;
  const page =
    scanBucket && ids.has(scanBucket)
      ? await readVersionPage({ kv, clock }, scanBucket, scanAfter, options)
      : undefined;
  const digestKey = deriveKey(Buffer.from(edges.deps.dataKey ?? []).toString('hex'), 'copyset edge position v2');
  const changes = await readChanges(
    { kv: await readLog(options), clock, digestKey, buckets: ids },
    request.after,
    options,
  );
  const { accountId } = edges.deps.account.current;
  const { pins = noSitePins } = edge;
  const lacksPins = request.report.pins !== undefined && request.report.pins.revision !== pins.revision;
  const forbidsBases = edges.deps.differences.mode === 'off' || undefined;
  const upstream = { ...routes, accountId, moves, list, forbidsBases, pins: lacksPins ? pins : undefined };
  return { ...changes, ...upstream, isRemoved: false, buckets, ...(!changes.hasMore && page) };
}

/** Passes the call on to the edge's roster. Resolves with the list if the caller is a member that does not have it. */
async function hearMember(
  { deps: { context, clock }, rosters }: Upstream,
  { id }: EdgeRecord,
  { member: info, report }: SyncRequest,
  { address, signal }: CallOptions & CallerAddress,
) {
  const roster = rosters.getOrInsertComputed(id, () => new Roster({ kv: context.kv, clock }, id));
  await roster.hear(info && checkReport({ info, report }, { address, atMs: clock.wallMs() }), { signal });
  return info === undefined || info.listDigest === roster.list?.digest ? undefined : roster.list;
}

/** Returns the addresses of the sites that could take the edge over. The edge learns of no other sites. */
async function readOtherSites({ deps }: Upstream, granted: readonly BucketRecord[], options: CallOptions) {
  const group = (await readRecord(deps.context.kv, groupCodec, groupKey, options))?.record;
  const hasAll = (site: string) => granted.every((each) => isReplicated(each) && sitesOf(each.sites).includes(site));
  const others = group === undefined || granted.length === 0 ? [] : peersOf(group);
  return others.filter(({ name }) => hasAll(name)).flatMap(({ addresses }) => addresses);
}

/** A full or failing catalog must not keep edges from reading, so a report that cannot be stored is dropped. */
async function storeReport(
  { deps, reportedMs }: Upstream,
  { id, pins = noSitePins }: EdgeRecord,
  { report, member }: SyncRequest,
  options: CallOptions,
) {
  const { clock, context } = deps;
  const nowMs = clock.monotonicMs();
  const sinceMs = nowMs - reportedMs.getOrInsertComputed(id, () => Number.NEGATIVE_INFINITY);
  // `warmup` follows a single edge through this record, so news about pins is stored sooner.
  const isFollowed = member === undefined && pins.list.length > 0;
  if (sinceMs < (isFollowed ? reportEveryMs / 20 : reportEveryMs)) return;
  const progress = report.pins && boundedPinsReport(report.pins);
  if (sinceMs < reportEveryMs) {
    const last = (await readRecord(context.kv, edgeReportCodec, edgeReportKey(id), options))?.record.pins;
    if (JSON.stringify(last && boundedPinsReport(last)) === JSON.stringify(progress)) return;
  }
  // The first report has no view yet, so the next one follows sooner.
  reportedMs.set(id, report.viewAgeMs === undefined ? nowMs - 0.9 * reportEveryMs : nowMs);
  const value = edgeReportCodec.encode({
    ...report,
    pins: progress,
    unknownFields: [],
    atMs: Math.floor(clock.wallMs()),
  });
  await context.kv.commit({ put: [{ key: edgeReportKey(id), value }] }, options).catch(throwIfBug);
}

/** The edge gets only the settings that it needs to answer reads. */
async function describe({ deps }: Upstream, bucket: BucketRecord, options: CallOptions): Promise<GrantedBucket> {
  const record = fieldsFor('edge', bucket);
  if (!isReplicated(bucket)) return { record, behindMs: 0, readsLatest: false };
  const { readsLatest = false } = bucket.sites;
  if (mayLackVersions(bucket)) return { record, readsLatest };
  const completeMs = (await readCompleteMs(deps.context.kv, bucket, options)) || bucket.createdAtMs;
  return { record, behindMs: Math.ceil(Math.max(0, deps.clock.wallMs() - completeMs)), readsLatest };
}

/** Returns the block as the version has it, or undefined if the edge may not have it. */
async function findInVersion(
  { deps }: Upstream,
  granted: readonly BucketRecord[],
  block: WantedBlock,
  options: CallOptions,
): Promise<WantedBlock | undefined> {
  const { name, bytes, from, of } = block;
  if (of === undefined || !granted.some(({ id }) => id === of.bucket) || from > (bytes ?? from)) return undefined;
  const { context } = deps;
  const version = contentOfPass(deps, of.bucket, of.pass) ?? (await readCacheable(context, of, options));
  if (version === undefined) return undefined;
  // A block without a size is a node of the manifest, on the path to this offset.
  const window = { from: of.at, to: of.at + 1 };
  let isFound = false;
  const onManifest = (node: { readonly name: string }) => {
    isFound ||= bytes === undefined && node.name === name;
  };
  for await (const { ref } of walkWithCachedNodes(context, version, { ...options, ...window, onManifest })) {
    isFound ||= ref.name === name && ref.bytes === bytes;
  }
  return isFound ? { ...block, classId: version.classId } : undefined;
}

const contentDecoder = versionCodec.only('classId', 'blocks', 'manifest', 'manifestDepth', 'encryption');

async function readCacheable({ kv }: ObjectContext, place: NonNullable<WantedBlock['of']>, options: CallOptions) {
  const version = (await readRecord(kv, contentDecoder, versionKey(place.bucket, place), options))?.record;
  return version?.encryption?.kind === 'sse-c' ? undefined : version;
}
