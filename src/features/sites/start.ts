/**
 * Starts everything that connects this site to others, in three steps. `startSitesFeature` adapts the options and the
 * parts of a server, `startSites` connects the group with the replication, and `startReplication` starts the jobs of
 * the buckets. The simulations call the second or the third with parts of their own.
 */

import type { Forward } from '../../api/s3/forwarded-request.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { systemClock } from '../../base/clock.ts';
import type { Address } from '../../base/config/value.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { type BackgroundJob, type JobRunner, Rest } from '../../base/jobs/runner.ts';
import { isWildcard, ownHost } from '../../base/net/own-address.ts';
import { dayMs, GiB, hourMs, KiB, MiB } from '../../base/units.ts';
import type { ConflictService } from '../../contracts/admin/conflict-service.ts';
import type { GroupService } from '../../contracts/admin/group-service.ts';
import type { ReplicationService } from '../../contracts/admin/replication-service.ts';
import { managedCatalog } from '../../contracts/options/values.ts';
import type { Feature, Host } from '../../store/admin/feature.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isReplicated, isWriter } from '../../store/catalog/replicated.ts';
import type { LossSearch } from '../../store/maintenance/loss-search.ts';
import type { BlockThreads } from '../../store/rpc/blocks/block-threads.ts';
import { Arbiter } from '../../store/startup/catalog/arbiter.ts';
import { describeChange } from './admin/audited-calls.ts';
import { ConflictCounter, conflictService } from './admin/conflicts.ts';
import type { Sites } from './admin/dependencies.ts';
import { failoverService } from './admin/failover/service.ts';
import { serveSteps } from './admin/failover/steps.ts';
import { watchPartner } from './admin/failover/unattended.ts';
import { groupHealth, ownHealth } from './admin/group-health.ts';
import { withKeyProblems } from './admin/key-problems.ts';
import { readStatus } from './admin/link-status.ts';
import { replicationService } from './admin/replication-service.ts';
import { KeptVersionsMonitor } from './admin/undo/kept-monitor.ts';
import { readKept } from './admin/undo/kept-status.ts';
import { Restorer } from './admin/undo/restore-versions.ts';
import { undoService } from './admin/undo/undo-deletes.ts';
import { unreplicatedService } from './admin/unreplicated.ts';
import { loadVerification, verificationMethods, verifyWhatIsDue } from './admin/verify/start.ts';
import type { DifferenceMode } from './blocks/answer.ts';
import { DifferenceSender } from './blocks/differences/sender.ts';
import { Intakes } from './blocks/intakes.ts';
import { serveBlocks } from './blocks/serve-blocks.ts';
import { Attachments } from './group/attachments/attachments.ts';
import type { GroupDependencies, OtherCallers, SiteAddresses } from './group/dependencies.ts';
import { Group } from './group/group.ts';
import { dropAllTombstones } from './link/drop-tombstones.ts';
import { Links } from './link/links.ts';
import { serveLogWatch } from './link/log-watch.ts';
import { rejoin } from './link/run-rejoin.ts';
import { serveLinks } from './link/serve-links.ts';
import { sourceFor, UnseenWrites } from './link/unseen-writes.ts';
import { answering, type GroupView, type PeerMethod } from './peers.ts';
import { KeyComparison } from './protocol/compare-keys.ts';
import type { SiteDependencies } from './protocol/dependencies.ts';
import { deleteLeftovers } from './protocol/housekeeping.ts';
import { LinkSignals } from './protocol/link-signals.ts';
import { BucketLogTrimmer } from './protocol/log/log-trimmer.ts';
import { LogWriter } from './protocol/log/log-writer.ts';
import { offerBucket } from './protocol/messages.ts';
import type { PartnerOptions, Replication, ReplicationLimits, ReplicationOptions } from './replication.ts';
import { Availability } from './requests/availability.ts';
import { answerForwarded, forwardToHomes, refuseWhileStarting } from './requests/forward.ts';
import { type GuardDependencies, guardCheckpoints, guardKeys, guardStore } from './requests/guard.ts';
import { requireDeletable } from './requests/pair-buckets.ts';
import { PairKeys } from './requests/pair-keys.ts';
import { Announcer } from './requests/standby/announcer.ts';
import { sendDataFirst } from './requests/standby/data-first.ts';
import { DataSender } from './requests/standby/data-sender.ts';
import { serveData } from './requests/standby/serve-data.ts';
import { acceptOffer } from './roles/accept-offer.ts';
import { withCurrentRoles } from './roles/agree.ts';
import { serveEnlisting } from './roles/become-writer.ts';
import { setRoles } from './roles/bucket-sites.ts';
import { CatchUp, serveConfirmations } from './roles/catch-up.ts';
import { demoteWithoutKeys, serveCopyLookups } from './roles/complete-standby.ts';
import { serveCopies } from './roles/copies.ts';
import { serveDeletions } from './roles/delete-bucket.ts';
import { servePresence } from './roles/enable-object-lock.ts';
import { followGroup, lossesWithout } from './roles/follow-group.ts';
import { awaitWriters, replicateFork } from './roles/fork-sites.ts';
import { servePreviews } from './roles/lost-in-move.ts';
import { serveMoves } from './roles/move-home.ts';
import { serveAnnouncements } from './roles/names/confirm-bucket.ts';
import { createBucket, serveCreations } from './roles/names/create-bucket.ts';
import { serveNameReads } from './roles/names/read-names.ts';
import { serveNameExchange } from './roles/names/sync.ts';
import { gatherBuckets, protectBuckets, whyUnprotected } from './roles/protect.ts';
import { RoleExchange } from './roles/role-exchange.ts';
import { activeSite, awaitPair, becomeActive, serveActiveMoves } from './roles/sets/active-site.ts';
import { serveSets } from './roles/sets/exchange.ts';
import { Leases } from './roles/sets/leases.ts';
import { readPair } from './roles/sets/records.ts';
import { SetKeepers } from './roles/sets/set-keepers.ts';
import { stopReplicating } from './roles/stop-replicating.ts';
import { surveyGroup } from './roles/survey-group.ts';
import { previewTakeOver, serveFailovers, takeOver } from './roles/take-over.ts';

export type SiteSettings = {
  /** The address of the S3 API. */
  readonly listen: Address;
  /** The address that other sites call. By default, a free port on the host of `listen`, which survives restarts. */
  readonly siteListen?: Address | undefined;
  /** The address at which other sites reach this node, if it differs from `siteListen`. */
  readonly siteAddress?: Address | undefined;
  /** The URL of the etcd or PostgreSQL that decides automatic failovers between sites. */
  readonly arbiter?: string | undefined;
  /** These five are explained at `ReplicationLimits` in replication.ts. */
  readonly maxLogChanges?: number | undefined;
  readonly maxLogBytes?: number | undefined;
  readonly keepTombstonesMs?: number | undefined;
  readonly undoWindowMs?: number | undefined;
  readonly massDeletePercent?: number | undefined;
  /** A quarter of this is for the blocks that arrive from other sites. */
  readonly memoryBytes: number;
  /** Whether blocks cross this process's links as differences. The default is `auto`. */
  readonly differences?: DifferenceMode | undefined;
  /** How often each replica is compared with its home. With 0, that happens only on request. */
  readonly siteVerifyPeriodMs?: number | undefined;
};

type SitesHost = Host<SiteSettings> & {
  /** Whether the volumes are so full that garbage collection must free space. */
  readonly isSpaceNeeded: () => boolean;
  readonly isCatalogReadOnly: () => boolean;
  readonly losses: Pick<LossSearch, 'current' | 'findDoubtful'>;
  /** Whether this node reaches enough volumes for a write. */
  readonly canWrite: () => boolean;
  readonly blockThreads: BlockThreads;
  /** The memory for the blocks that this node sends to sites and edges. */
  readonly blockAnswerBytes: number;
};

/** The S3 API, the access keys and the targets use `sites` directly. */
type SitesFeature<Others> = Feature<ConflictService & ReplicationService & GroupService> & {
  readonly sites: Sites;
  readonly others: Others;
};

/** `createOthers` makes the callers that share the listener with the group. The result has them as `others`. */
export async function startSitesFeature<Others extends OtherCallers>(
  host: SitesHost,
  createOthers: (listener: SharedListener) => Others,
  call: CallOptions,
): Promise<SitesFeature<Others>> {
  const { stack, storage, jobs } = host;
  const arbiter = connectArbiter(host);
  const { sites, others } = await startSites(optionsOf(host, arbiter), createOthers, call);
  stack.defer(() => sites.stop());
  const deps = { storage, jobs, sites, arbiter };
  const conflicts = stack.use(new ConflictCounter(storage.context, systemClock));
  return {
    sites,
    others,
    service: {
      ...conflictService(deps),
      ...replicationService(deps),
      ...sites.group.service,
      protectSites: async (change, each = {}) => {
        const group = await withKeyProblems(deps, await sites.group.service.protectSites(change, each), each);
        if (group.problems.length === 0) await sites.replication.awaitPair(each);
        return group;
      },
    },
    report: (buckets, each) => groupHealth(deps, conflicts, buckets, each),
    ownReport: (each) => ownHealth(deps, each),
  };
}

/** Returns at once, whether or not the arbiter answers. */
function connectArbiter({ stack, options: { arbiter: url }, runner }: SitesHost): Arbiter | undefined {
  if (url === undefined) return undefined;
  return stack.adopt(new Arbiter({ url, clock: systemClock, runner }), (arbiter) => arbiter.close());
}

function isInEtcd({ catalog }: SitesHost['options']): boolean {
  return catalog === managedCatalog || catalog?.startsWith('etcd') === true;
}

function optionsOf(host: SitesHost, arbiter: Arbiter | undefined): SitesOptions {
  const { options, account, dataKey, storage, duties, cluster, log } = host;
  const { keepTombstonesMs, maxLogChanges, maxLogBytes, undoWindowMs, massDeletePercent } = options;
  const limits = {
    ...(isInEtcd(options) && { maxLogChanges: 1_000_000, maxLogBytes: 512 * MiB }),
    ...(maxLogBytes !== undefined && { maxLogBytes }),
    ...(undoWindowMs !== undefined && { undoWindowMs }),
    ...(massDeletePercent !== undefined && { massDeletePercent }),
    ...(maxLogChanges !== undefined && { maxLogChanges }),
    ...(keepTombstonesMs !== undefined && { keepTombstonesMs }),
  };
  return {
    context: storage.context,
    clock: systemClock,
    log,
    auditing: { log: host.audit, describeChange },
    runner: host.runner,
    jobs: host.jobs,
    blockThreads: host.blockThreads,
    blockMemory: storage.context.blockMemory,
    blockAnswerBytes: host.blockAnswerBytes,
    dataKey,
    account,
    limits,
    arbiter,
    differences: new DifferenceSender(options.differences ?? 'auto', systemClock),
    memoryBytes: options.memoryBytes,
    verifyPeriodMs: options.siteVerifyPeriodMs,
    findDoubtful: (blocks, each) => host.losses.findDoubtful(blocks, each),
    cluster,
    node: cluster?.name,
    nodes: () => cluster?.nodes ?? [],
    isCoordinator: () => duties.isCoordinator(),
    whyUnfit: () => cluster?.clockProblem?.message ?? cluster?.isolation(host.canWrite),
    isSpaceNeeded: host.isSpaceNeeded,
    isCatalogReadOnly: host.isCatalogReadOnly,
    mayHaveLostObjects: async (each) => (await host.losses.current(each))?.objects !== 0,
    findAddresses: () => findAddresses(options),
  };
}

/** By default, other sites reach a node on the same network as the clients of its S3 API. */
async function findAddresses(options: SitesHost['options']): Promise<SiteAddresses> {
  const { siteListen, siteAddress, listen: s3, catalog } = options;
  const fallback: Address = siteAddress === undefined ? { ...s3, port: 0 } : { ...siteAddress, host: '0.0.0.0' };
  const listen = siteListen ?? fallback;
  if (siteAddress !== undefined) return { listen, address: siteAddress };
  const { host } = listen;
  const reachable = isWildcard(host) ? await ownHost(catalog ?? '', { s3: s3.host, wildcard: host }) : host;
  return { listen, address: { ...listen, host: reachable } };
}

/** What the other callers of the listener need from the sites. */
export type SharedListener = {
  readonly differences: DifferenceSender;
  /** Opens the listener if necessary, and returns the addresses of all nodes. */
  readonly listen: (options: CallOptions) => Promise<readonly string[]>;
  readonly readAddresses: (options: CallOptions) => Promise<readonly string[]>;
  /** Resolves when this process has had the time to learn which edges other sites have taken over or removed. */
  readonly whenCurrent: (options: CallOptions) => Promise<void>;
  /** Resolves with the sites that have not confirmed within ten seconds that the edge with this id was removed. */
  readonly findUnconfirmed: (id: string, options: CallOptions) => Promise<readonly string[]>;
};

type SitesOptions = Omit<GroupDependencies, 'kv' | 'random'> &
  Omit<ReplicationDependencies, 'peers' | 'readGroup' | 'wallMs'>;

/** Starts the group and the replication. Both stay idle until the site is in a group. */
export async function startSites<Others extends OtherCallers>(
  options: SitesOptions,
  createOthers: (listener: SharedListener) => Others,
  call: CallOptions,
): Promise<{ readonly sites: Sites; readonly others: Others }> {
  const { context, clock, differences } = options;
  await using starting = new AsyncDisposableStack();
  const others = createOthers({
    differences,
    listen: (each) => group.listen(each),
    readAddresses: (each) => group.readAddresses(each),
    whenCurrent: (each) => attachments.whenCurrent(each),
    findUnconfirmed: (id, each) => attachments.findUnconfirmed(id, each),
  });
  const group: Group = new Group({ ...options, kv: context.kv, random: context.random }, others, {
    lossesWithout: (site, each) => replication.lossesWithout(site, each),
    survey: (each) => replication.survey(each),
    followGroup: (each) => replication.followGroup(each),
    activeSite: (each) => replication.activeSite(each),
    confirmKeys: (each) => replication.confirmKeys(each),
  });
  starting.defer(() => group.stop());
  const { peers } = group;
  const attachments: Attachments = new Attachments({ ...options, kv: context.kv, random: context.random, peers });
  starting.defer(() => attachments.stop());
  const replication: Replication = startReplication({
    ...options,
    peers,
    readGroup: (each) => group.view(each),
    accessKeys: group.accessKeys,
    wallMs: () => clock.wallMs(),
  });
  starting.defer(() => replication.stop());
  let s3 = refuseWhileStarting;
  const forwarded = answerForwarded((...request) => s3(...request), clock);
  const failoverDeps = { kv: context.kv, clock, peers, group, replication, attachments };
  const methods = [...replication.methods, ...attachments.methods, serveSteps(failoverDeps), forwarded];
  await group.start({ methods, blockMethods: replication.blockMethods }, call);
  attachments.start();
  const watching = options.runner.group();
  starting.defer(() => watching.stop());
  if (options.arbiter !== undefined) watchPartner({ ...failoverDeps, log: options.log }, watching);
  // A site that has crashed just after its removal must not serve its buckets before a job notices that.
  await replication.followGroup(call).catch(throwIfBug);
  const forward = forwardToHomes({ peers, awaitForwarded: replication.awaitForwarded, flush: replication.flush });
  const running = starting.move();
  const failover = failoverService(failoverDeps);
  const serveForwarded = (api: Forward) => {
    s3 = api;
  };
  const stop = () => running.disposeAsync();
  return { sites: { group, peers, replication, attachments, failover, forward, serveForwarded, stop }, others };
}

const defaultLimits: ReplicationLimits = {
  maxLogChanges: 10_000_000,
  maxLogBytes: 8 * GiB,
  // Every busy link has a connection, and wire/listen.ts accepts 2,048 from one site.
  maxBuckets: 1_000,
  keepTombstonesMs: dayMs,
  undoWindowMs: dayMs,
  massDeletePercent: 20,
  maxBytesAfterCommit: 64 * KiB,
};
/** How often the change log is read while a replica waits for it. This pause adds to the lag of an idle link. */
const logPauseMs = 100;
const linksPauseMs = 1_000;
const trimPauseMs = 2_000;
const protectPauseMs = 2_000;
const keysPauseMs = 2_000;
const verifyPauseMs = { min: 1_000, max: 60_000 };
/** The job that drops tombstones reads all of them, so it pauses much longer than it works. */
const tombstonePauseMs = { min: 1_000, usual: 5 * 60_000, max: hourMs, perMsOfWork: 10 };

type ReplicationDependencies = ReplicationOptions & {
  readonly differences: DifferenceSender;
  readonly memoryBytes: number;
};
type Dependencies = GuardDependencies & {
  readonly links: Links;
  readonly sets: SetKeepers;
  readonly announcer: Announcer;
};

/** Implements the contract in replication.ts. */
export function startReplication(options: ReplicationDependencies): Replication {
  const { context, log, wallMs } = options;
  const { kv, random } = context;
  const stopping = new AbortController();
  const writer = new LogWriter({ kv, random, log, wallMs, signal: stopping.signal });
  const limits = { ...defaultLimits, ...options.limits };
  const onNewRoles = () => linking.wake();
  const site: SiteDependencies = {
    ...options,
    limits,
    writer,
    keys: new KeyComparison(context, options.peers, stopping.signal),
    stopping: stopping.signal,
    signals: new LinkSignals(),
    onNewRoles,
  };
  const deps = withComponents(site, options);
  const jobs = options.runner.group();
  const linking = startJobs(deps, jobs);
  const restorer = new Restorer(deps);
  const unseenWrites = new UnseenWrites(deps);
  return {
    methods: [...methodsOf(deps), ...restorer.methods],
    blockMethods: [serveBlocks(context.blocks, options.differences)],
    undo: { ...undoService({ ...deps, restorer }), ...unreplicatedService(deps.context) },
    kept: (call = {}) => readKept(deps, call),
    replicate: async (name, change, call = {}) =>
      setRoles(deps, { group: await requireGroup(deps, call), name, change }, call),
    stopReplicating: (name, call = {}) => stopReplicating(deps, name, call),
    survey: async (call = {}) => surveyGroup(deps, await requireGroup(deps, call), call),
    lossesWithout: async (name, call = {}) => lossesWithout(deps, await requireGroup(deps, call), name, call),
    followGroup: async (call = {}) => followGroup(deps, await context.buckets.where(isReplicated, call), call),
    previewTakeOver: (name, call = {}) => previewTakeOver(deps, name, call),
    takeOver: (name, call = {}) => takeOver(deps, name, call),
    rejoin: (name, call = {}) => rejoin(deps, name, call),
    verify: async function* (request, call = {}) {
      yield* (await loadVerification()).verifySites(deps, request, call);
    },
    awaitForwarded: (write, call = {}) => unseenWrites.awaitOrRecord(write, call),
    flush: (name, call = {}) => flush(deps, name, call),
    whyUnwritable: (name, call = {}) => deps.availability.whyUnwritable(name, call),
    whyNotActive: (call = {}) => deps.availability.whyNotActive(call),
    activeSite: (call = {}) => activeSite(deps, call),
    awaitPair: (call = {}) => awaitPair(deps, call),
    becomeActive: (move, call = {}) => becomeActive(deps, move, call),
    partnerState: async (call = {}) => {
      const pair = await readPair(deps, call);
      const isAlone = pair?.isActive === true && pair.sets.record.state === 'released';
      return pair && { isAlone, silentMs: deps.sets.silenceOf(pair.partner) };
    },
    confirmKeys: (call = {}) => deps.pairKeys.confirm(call),
    addBucket: async (bucket, { staysHere, ...call } = {}) => {
      await createBucket(deps, { bucket, staysHere }, call);
    },
    awaitWriters: (bucket, call) => awaitWriters(deps, bucket, call),
    replicateFork: (bucket, call) => replicateFork(deps, bucket, call),
    requireDeletable: (bucket, call) => requireDeletable(deps, bucket, call),
    whyUnprotected: (bucket, call = {}) => whyUnprotected(deps, bucket, call),
    compareKeys: (site, call = {}) =>
      deps.keys.compare(site, call).catch((error: unknown) => throwIfBug(error) ?? deps.keys.lastWith(site)),
    guard: (store) => guardStore(deps, sendDataFirst(deps, store)),
    guardCheckpoints: (checkpoints) => guardCheckpoints(deps, checkpoints),
    guardKeys: (keys) => guardKeys(deps, keys),
    status: async (call = {}) => {
      // The pending changes should include the latest writes. If the catalog refuses commits, the status has older
      // numbers.
      await writer.catchUp(call).catch(throwIfBug);
      return readStatus(deps, deps.sets, call);
    },
    receivedBytes: () => deps.intakes.receivedBytes,
    stop: async () => {
      stopping.abort(new CopysetError('closed', 'replication is stopping'));
      await jobs.stop();
      await Promise.all([deps.links.run(undefined, []), deps.exchange.run(undefined), writer.settled()]);
      await Promise.all([deps.sets.run(undefined, []), deps.announcer.settled(), deps.intakes.settled()]);
    },
  };
}

function withComponents(site: SiteDependencies, { memoryBytes, differences }: ReplicationDependencies): Dependencies {
  const deps = { ...site, intakes: new Intakes(site, { memoryBytes, differences: differences.mode }) };
  const senders = { sender: new DataSender(site), announcer: new Announcer(site) };
  const leases = new Leases(site);
  const sets = new SetKeepers(site, leases);
  return {
    ...deps,
    ...senders,
    leases,
    sets,
    pairKeys: new PairKeys({ ...site, leases }),
    availability: new Availability({ ...site, leases, sets }),
    catchUp: new CatchUp(site),
    exchange: new RoleExchange(site),
    links: new Links(deps, sets),
  };
}

function flush(deps: Dependencies, name: string, { site, ...call }: PartnerOptions): Promise<void> {
  const confirm = async (bucket: BucketRecord) => {
    if (!isReplicated(bucket) || !isWriter(bucket.sites)) return;
    const partner = sourceFor(bucket, site);
    if (partner !== undefined) await deps.catchUp.waitFor(bucket, partner, call);
  };
  return withCurrentRoles(deps, name, confirm, call);
}

function methodsOf(deps: Dependencies): PeerMethod[] {
  const accept = answering(offerBucket, async (offer, peer, call) => {
    await acceptOffer(deps, { ...offer, self: (await requireGroup(deps, call)).self, from: peer.name }, call);
    return {};
  });
  const roles = [
    serveCopies,
    serveConfirmations,
    serveEnlisting,
    serveMoves,
    servePreviews,
    serveCopyLookups,
    serveFailovers,
    servePresence,
    serveSets,
    serveActiveMoves,
  ];
  return [
    ...serveLinks(deps),
    serveLogWatch(deps),
    ...serveData(deps),
    accept,
    deps.keys.method,
    serveDeletions(deps),
    ...serveNameReads(deps),
    serveCreations(deps),
    serveAnnouncements(deps),
    serveNameExchange(deps),
    ...roles.map((serve) => serve(deps)),
    ...verificationMethods(deps),
  ];
}

async function requireGroup({ readGroup }: SiteDependencies, call: CallOptions): Promise<GroupView> {
  const group = await readGroup(call);
  if (group !== undefined) return group;
  throw new CopysetError(
    'precondition_failed',
    'This site is not connected to others. Begin with `copyset site invite`',
  );
}

/**
 * Returns the job that starts and stops the links. All jobs run with an old catalog, because the sites compare their
 * positions, and hold a bucket that was restored.
 */
function startJobs(deps: Dependencies, jobs: JobRunner): BackgroundJob {
  const { context, writer, limits, verifyPeriodMs = 0 } = deps;
  const urgent = { on: 'every-node', withOldCatalog: 'run', isUrgent: true } as const;
  const scanning = { on: 'coordinator', withOldCatalog: 'run', stalledAfterMs: dayMs } as const;
  // A site that is in no group stops reading its buckets once it has deleted the records that replication has left.
  const state = { mayHaveRecords: true, mayHaveKept: true };
  const trimmer = new BucketLogTrimmer(deps);
  const keptMonitor = new KeptVersionsMonitor(deps);

  const writing = { ...urgent, pauseMs: logPauseMs, stalledAfterMs: hourMs };
  const job = jobs.every('writer of the bucket logs', writing, async (call) => {
    if (writer.hasListeners) return void (await writer.catchUp(call));
    writer.onNextListener(() => job.wake());
    return new Rest();
  });
  const hasLeftovers = () => state.mayHaveRecords && deps.isCoordinator();
  const outsideGroup = new Rest(async (call) => !hasLeftovers() && (await deps.readGroup(call)) === undefined);
  const linking = jobs.every('links', { ...urgent, pauseMs: linksPauseMs, stalledAfterMs: hourMs }, async (call) => {
    const group = await deps.readGroup(call);
    await deps.exchange.run(group);
    if (group === undefined && !state.mayHaveRecords) return outsideGroup;
    const buckets = await context.buckets.where(isReplicated, call);
    const own = buckets.filter(({ sites }) => group?.self.name === sites.self);
    await deps.sets.run(group, own);
    await deps.links.run(group, own);
    if (!deps.isCoordinator()) return group === undefined ? outsideGroup : undefined;
    await followGroup(deps, buckets, call);
    if (group === undefined) await deleteLeftovers(context, call);
    state.mayHaveRecords = group !== undefined;
    return undefined;
  });
  jobs.every('protection of buckets', { ...scanning, pauseMs: protectPauseMs }, async (call) => {
    const group = deps.exchange.isAlone ? undefined : await deps.readGroup(call);
    // A site that has just started may have been replaced or restored, which only its partner can tell it.
    if (group === undefined || !deps.exchange.hasHeardFrom(group.partner ?? '')) return;
    await protectBuckets(deps, group, call);
    await gatherBuckets(deps, group, call);
  });
  jobs.every('keys of the standbys', { ...scanning, pauseMs: keysPauseMs }, async (call) => {
    if (!deps.exchange.isAlone) await demoteWithoutKeys(deps, call);
  });
  jobs.every('trimmer of the bucket logs', { ...scanning, pauseMs: trimPauseMs }, async (call) => {
    if (state.mayHaveRecords) await trimmer.round(call);
  });
  // Kept versions outlive the replication of their bucket, and the site's membership in a group.
  jobs.every('deleted versions', { ...scanning, pauseMs: trimPauseMs }, async (call) => {
    if (state.mayHaveRecords || state.mayHaveKept) state.mayHaveKept = await keptMonitor.round(call);
  });
  if (verifyPeriodMs > 0) {
    const pauseMs = Math.min(verifyPauseMs.max, Math.max(verifyPauseMs.min, verifyPeriodMs / 4));
    const stalledAfterMs = Math.max(dayMs, verifyPeriodMs);
    jobs.every('verification between sites', { ...scanning, pauseMs, stalledAfterMs }, async (call, control) => {
      if (state.mayHaveRecords) await verifyWhatIsDue(deps, { ...call, onProgress: control.noteProgress });
    });
  }
  let workedMs = 0;
  jobs.every('tombstones', { ...scanning, pauseMs: () => pauseOfTombstones(limits, workedMs) }, async (call) => {
    const beganMs = context.clock.monotonicMs();
    const wasNearLimit = state.mayHaveRecords && (await dropAllTombstones(deps, call));
    workedMs = wasNearLimit ? 0 : context.clock.monotonicMs() - beganMs;
  });
  return linking;
}

function pauseOfTombstones({ keepTombstonesMs }: ReplicationLimits, workedMs: number): number {
  const { min, usual, max, perMsOfWork } = tombstonePauseMs;
  return Math.max(min, Math.min(max, keepTombstonesMs / 4, usual + perMsOfWork * workedMs));
}
