/**
 * Implements the store's own operations of the admin API (src/contracts/admin/contract.ts). Features add the others.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JobControl, JobRequest } from '../../base/jobs/jobs.ts';
import { databaseIssues } from '../../contracts/admin/catalog-database.ts';
import { withIssues } from '../../contracts/admin/causes.ts';
import type { AdminService, OpenUploads, StoreStatus, VolumeStatus } from '../../contracts/admin/contract.ts';
import { jobIssues } from '../../contracts/admin/failing-jobs.ts';
import type { Issue } from '../../contracts/admin/issues.ts';
import type { SiteStatus } from '../../contracts/admin/site-status.ts';
import { withSystemDisks } from '../../contracts/admin/system-disk.ts';
import { busiestTeams } from '../../contracts/admin/teams.ts';
import { countLocks } from '../catalog/app-locks.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { allParts, partCodec } from '../catalog/uploads.ts';
import type { NodeReport } from '../cluster/node-calls.ts';
import { currentRelabeling } from '../cluster/topology.ts';
import type { DatabaseMembers } from '../kv/members.ts';
import { countLost, findLostObjects } from '../maintenance/loss-search.ts';
import { countUnderReplicated, isShort, repairAll } from '../maintenance/repair.ts';
import { scrub } from '../maintenance/scrubber.ts';
import type { Holdings } from '../replica/core/may-fail.ts';
import { summarizeHoldings } from '../replica/holdings.ts';
import type { SurvivalQuestion } from '../replica/survival.ts';
import { nameOfVolume } from '../replica/volume-names.ts';
import { fullPostgres } from '../startup/catalog/shared-catalog.ts';
import { requireIntact } from '../startup/catalog/verify-catalog.ts';
import type { Storage } from '../startup/storage.ts';
import { bucketService } from './buckets/bucket-service.ts';
import { cachedObject } from './buckets/cached-object.ts';
import { prepareCodedClass } from './buckets/coded-classes.ts';
import { objectCopies } from './buckets/copies.ts';
import { lifecycleHealth, lifecycleService, type PassSummary, summaryOfPasses } from './buckets/lifecycle-service.ts';
import { localityService } from './buckets/locality-service.ts';
import { sharingService } from './buckets/sharing-service.ts';
import { joinReports } from './feature.ts';
import { accessKeyService } from './keys/access-key-service.ts';
import { encryptionProblems, encryptionService, encryptionStatus, keyReport } from './keys/encryption.ts';
import { rootKeyProblems } from './keys/replace-root-key.ts';
import { roleService } from './keys/role-service.ts';
import { nodeService } from './nodes/node-service.ts';
import type { ServiceDependencies } from './service-dependencies.ts';
import { checkTier, tierWarnings } from './status/cache-warnings.ts';
import { withCatalogDamage } from './status/catalog-damage.ts';
import { locateMembers } from './status/catalog-machines.ts';
import { withCatalog } from './status/catalog-survival.ts';
import { StoredSpace } from './status/class-space.ts';
import { classStatuses, withJournalSurvival } from './status/class-status.ts';
import { dateService, withClocks } from './status/clocks.ts';
import { dependsOnOneNode } from './status/code-problems.ts';
import { settingsIssues } from './status/differing-settings.ts';
import { earlyWarnings } from './status/early-warnings.ts';
import { withJoinedNodes } from './status/joined-nodes.ts';
import { memoryIssues, memoryOfServers } from './status/memory.ts';
import {
  allAuditIssues,
  allSystemDiskIssues,
  gatherReports,
  issuesOfOthers,
  ownReport,
  siteJobs,
  withOwnReport,
} from './status/node-reports.ts';
import { oldCatalogService, withOldCatalog } from './status/old-catalog.ts';
import { plainTrafficIssues } from './status/plain-traffic.ts';
import { describeLoss, possibleCopies, storeProblems } from './status/problems.ts';
import { RangeSummary } from './status/range-summary.ts';
import { judgeSafety } from './status/safety.ts';
import { shortageIssues } from './status/shortages.ts';
import { clonedNodes, nodeStatuses } from './status/site-status.ts';
import { currentQuestion, siteSurvival } from './status/survival.ts';
import { explainUnopened, findUnopened } from './volumes/unopened-volumes.ts';
import { findRegistered, volumeService } from './volumes/volume-service.ts';
import { blocksHeld, estimateOfflineBlocks, volumeStatuses } from './volumes/volume-status.ts';
import { unbalancedVolumes } from './volumes/volume-weights.ts';
import { followRepair } from './volumes/wait-for-repair.ts';

/** A scrub that an operator requests runs without pauses, because the operator is waiting for the result. */
const fullSpeed = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };

export function createAdminService(deps: ServiceDependencies) {
  const { storage, jobs } = deps;
  const follow = (request: JobRequest, work: (job: JobControl) => Promise<void>, options: CallOptions = {}) =>
    jobs.follow(jobs.start(request, work), options);
  const space = new StoredSpace(storage.repair);
  const summaries = { passes: summaryOfPasses(storage.context), uploads: summaryOfParts(storage.context) };
  deps.cluster?.answerReports(async () => ({
    ...ownReport(deps),
    keys: await keyReport(deps),
    issues: (await Promise.all(deps.features.map(async (feature) => (await feature.sharedIssues?.()) ?? []))).flat(),
    systemDisk: await deps.systemDisk?.(),
  }));
  return {
    status: async (_, options = {}) => {
      const reading = withOldCatalog(
        deps,
        async () => withJoinedNodes(await storeStatus(deps, { space, ...summaries }, options), deps, options),
        options,
      );
      return withClocks(await withCatalogDamage(deps, reading, options), deps);
    },
    ...volumeService(deps),
    ...nodeService(deps),
    ...oldCatalogService(deps),
    ...dateService(deps),
    ...encryptionService(deps),
    healVolume: ({ volume }, options) =>
      follow(
        {
          kind: 'scrub',
          unit: 'bytes',
          ...(volume === undefined ? {} : { volume, volumeName: nameOfVolume(storage.registry, volume) }),
        },
        (job) => scrubAndRepair(deps, { volume }, job),
        options,
      ),
    scrub: ({ deep }, options) =>
      follow(
        { kind: 'scrub', unit: 'bytes', ...(deep && { isDeep: true }) },
        (job) => scrubAndRepair(deps, { deep }, job),
        options,
      ),
    followJob: ({ job }, options) => (job === 'repair' ? followRepair(deps, options) : jobs.follow(job, options)),
    cachedObject: (input, options) => cachedObject(deps, input, options),
    lostObjects: async function* (_, options) {
      await gatherReports(deps, options);
      for await (const { object } of findLostObjects(storage, options)) yield object;
    },
    objectLocations: (path, options) => objectCopies(storage, path, { ...options, read: false }),
    verifyObject: (path, options) => objectCopies(storage, path, { ...options, read: true }),
    ...bucketService({ ...deps, prepareCode: (wanted, options) => prepareCodedClass(deps, wanted, options) }),
    ...lifecycleService(storage.context, deps.parseLifecycleRules),
    ...localityService(deps),
    ...sharingService(deps.storage),
    ...accessKeyService(deps),
    ...roleService(deps),
    ...deps.console,
    verifyCatalog: (input, options) =>
      deps.catalog.verifyCatalog?.(input, options) ??
      follow(
        { kind: 'catalog-verify', unit: 'records' },
        async (job) => requireIntact(await deps.catalogScrubber.scrub(job), deps.directory.catalog),
        options,
      ),
    rebuildCatalog: (input, options) => deps.catalog.rebuildCatalog(input, options),
  } satisfies Partial<AdminService>;
}

/** These measurements are expensive, so they keep their results from one status to the next. */
type Surveys = {
  readonly space: StoredSpace;
  readonly passes: PassSummary;
  readonly uploads: PartSummary;
};

/** A status needs dozens of reads, and matters most when the catalog is slow. So independent parts run concurrently. */
async function storeStatus(deps: ServiceDependencies, surveys: Surveys, options: CallOptions): Promise<StoreStatus> {
  const { storage, volumeMonitor, catalog } = deps;
  await deps.cluster?.refresh(options);
  const [byNode, members, volumes] = await Promise.all([
    gatherReports(deps, options),
    deps.voters?.describe(options) ?? deps.cluster?.surveyDatabase(),
    volumeStatuses(storage, volumeMonitor, storage.registry.all()),
  ]);
  const reports = [ownReport(deps), ...byNode.values()];
  const [data, features, { issues: earlyIssues, ...early }, services, unfinished, rootKeyIssues] = await Promise.all([
    dataHealth(deps, surveys, { volumes, members, byNode, reports }, options),
    storage.context.buckets.all(options).then((buckets) => joinReports(deps.features, buckets, options)),
    earlyWarnings(storage, { volumes, own: deps, reports: byNode }, options),
    serviceHealth(deps, { passes: surveys.passes, reports: byNode }, options),
    uploadsAndLocks(storage, surveys.uploads, options),
    rootKeyProblems(deps, options),
  ]);
  const { measured, buckets, classes, underReplicatedBlocks, repairSummary, isOneDisk, unbalanced } = data;
  const readOnly = catalog.readOnlyIssue() ?? (reports.some((each) => each.isPostgresFull) ? fullPostgres : undefined);
  const storeIssues = storeProblems({
    storage,
    ...measured,
    searchFailure: data.searchFailure,
    buckets,
    classes,
    restored: reports.flatMap((report) => report.restored),
    jobs: reports.flatMap((report) => report.jobs),
    readOnly,
    garbageObstacle: reports.find(({ garbageObstacle }) => garbageObstacle !== undefined)?.garbageObstacle,
    backupUrl: features.fields.backups?.url,
    topology: deps.cluster && currentRelabeling(storage, deps.cluster.nodes).problem,
  });
  const state = readOnly === undefined ? deps.serving() : 'read-only';
  const facts = { ...measured, underReplicatedBlocks, repairSummary, state, classes };
  const copies = possibleCopies(storage, classes);
  const status = {
    hasSingleCopy: copies.includes(1) || measured.catalog.journals.length === 1 || members?.managed?.voters === 1,
    ...judgeSafety({
      ...features.fields,
      ...facts,
      bucketCount: buckets.length,
      featureDegradation: features.degradation,
      featureExposure: features.exposure,
      copies,
      sharesOneDisk: isOneDisk,
      dependsOnOneNode: dependsOnOneNode(storage, classes),
    }),
    ...deps.identity,
    copies: storage.context.bucketDefaults.copies,
    writeQuorum: storage.context.bucketDefaults.writeQuorum,
    accountId: deps.account().accountId,
    ...features.fields,
    ...facts,
    ...early,
    ...services.fields,
    endpoint: deps.endpoint(),
    front: deps.front(),
    ...unfinished,
    jobs: siteJobs(deps, reports),
    memory: memoryOfServers(reports, measured),
    teams: busiestTeams(reports.flatMap(({ teams = [] }) => teams)),
  };
  const ofServices = [...shortageIssues(reports), ...services.issues, ...rootKeyIssues];
  const ofSite = [
    ...siteIssues(deps, status, byNode),
    ...memoryIssues(status.memory),
    ...allAuditIssues(deps, byNode),
    ...issuesOfOthers(features.issues, byNode),
    ...settingsIssues([[deps.cluster?.name ?? '', deps], ...byNode]),
  ];
  const issues = [...storeIssues, ...unbalanced, ...ofSite, ...earlyIssues, ...features.issues, ...ofServices];
  const explained = withSystemDisks(issues, await allSystemDiskIssues(deps, byNode, options));
  return explainUnopened(withIssues(status, explained), await findUnopened(deps, reports, options));
}

type DataSources = Pick<SiteFacts, 'volumes' | 'members'> & {
  /** The reports of the other nodes, by name. */
  readonly byNode: Map<string, NodeReport>;
  /** The reports of all nodes, including this one. */
  readonly reports: readonly NodeReport[];
};

/** Reads the part of `status` about the stored blocks, and the failures that they survive. */
async function dataHealth(deps: ServiceDependencies, { space }: Surveys, sources: DataSources, options: CallOptions) {
  const { losses } = deps;
  const { storage } = deps;
  const { volumes, members, byNode } = sources;
  const question = currentQuestion(deps, byNode, await summarizeHoldings(storage, options));
  const { holdings } = question;
  const [underReplicatedBlocks, catalog, buckets, lost, site] = await Promise.all([
    countShortBlocks(storage, holdings, sources, options),
    deps.catalog.status(),
    storage.context.buckets.all(options),
    losses.current({ ...options, holdings }),
    siteStatus(deps, { volumes, members, question, reports: byNode }, options),
  ]);
  const measured = { lost, volumes, catalog: withJournalSurvival(catalog, volumes), ...site };
  const isOneDisk = sharesOneDisk(volumes, site);
  const [classes, unbalanced] = await Promise.all([
    classStatuses(storage, { ...measured, buckets, question, space }, options),
    isOneDisk ? [] : unbalancedVolumes(storage, volumes, options),
  ]);
  const progress = { repairSummary: holdings.backlog, searchFailure: losses.failure };
  return { measured, buckets, classes, underReplicatedBlocks, ...progress, isOneDisk, unbalanced };
}

type HealthSources = {
  readonly passes: PassSummary;
  /** The reports of the other nodes, by name. */
  readonly reports: ReadonlyMap<string, NodeReport>;
};

/** The part of `status` about lifecycle rules, encryption and cache tiers. */
async function serviceHealth(deps: ServiceDependencies, { passes, reports }: HealthSources, options: CallOptions) {
  const lifecycle = await lifecycleHealth({ ...deps.storage.context, clock: deps.date.steady }, passes, options);
  const encryption = await encryptionStatus(deps, options);
  const cacheTiers = await Promise.all(deps.tiers.map(checkTier));
  return {
    fields: { encryption, lifecycle: lifecycle.statuses, cacheTiers },
    issues: [
      ...encryptionProblems(encryption, deps.cluster?.name, reports),
      ...lifecycle.issues,
      ...deps.tiers.flatMap(tierWarnings),
    ],
  };
}

const hasObjectLock = ({ objectLock }: BucketRecord) => objectLock !== undefined;

async function uploadsAndLocks(storage: Storage, uploads: PartSummary, options: CallOptions) {
  const { sum, ...extent } = await uploads.read(options);
  return {
    openUploads: { ...sum, ...extent },
    heldLocks: await countLocks(storage.context.kv, options),
    objectLockBuckets: (await storage.context.buckets.where(hasObjectLock, options)).map(({ name }) => name),
  };
}

async function countShortBlocks(
  storage: Storage,
  holdings: Holdings,
  { volumes, reports }: { readonly volumes: readonly VolumeStatus[]; readonly reports: readonly NodeReport[] },
  options: CallOptions,
): Promise<number> {
  const signal = options.signal ?? new AbortController().signal;
  const known =
    (await countUnderReplicated(storage, holdings, signal)) + (await missedBlocks(storage, volumes, options));
  return reports.reduce((sum, { missing }) => sum + missing, known);
}

function sharesOneDisk(volumes: readonly VolumeStatus[], site: SiteStatus | undefined): boolean {
  const inUse = volumes.filter((volume) => volume.state === 'active');
  const hosts = new Set(site?.nodes.map(({ address }) => address.replace(/:\d+$/, '')));
  const isCommon = (disk: string) => inUse.every(({ disks }) => disks?.includes(disk));
  return hosts.size <= 1 && inUse[0]?.disks?.some(isCommon) === true;
}

type SiteFacts = {
  readonly question: SurvivalQuestion;
  readonly volumes: readonly VolumeStatus[];
  readonly members: DatabaseMembers | undefined;
  readonly reports: Map<string, NodeReport>;
};

async function siteStatus(
  deps: ServiceDependencies,
  { volumes, members, question, reports }: SiteFacts,
  options: CallOptions,
): Promise<SiteStatus | undefined> {
  const { cluster, storage } = deps;
  if (cluster === undefined) return undefined;
  const nodes = nodeStatuses(cluster, reports, volumes, deps.admittedNodes?.());
  const isRebalancing = question.holdings.layouts.some(({ moving }) => moving.size > 0);
  const database =
    members &&
    (await locateMembers(members, {
      name: cluster.name,
      nodes: cluster.nodes,
      reports: withOwnReport(deps, reports),
    }));
  const survives = withCatalog(await siteSurvival(storage, question, options), { database, nodes });
  return { node: cluster.name, nodes, database, survives, isRebalancing };
}

function siteIssues(
  deps: ServiceDependencies,
  { database, volumes, endpoint, nodes = [] }: Pick<StoreStatus, 'database' | 'volumes' | 'endpoint' | 'nodes'>,
  reports: ReadonlyMap<string, NodeReport>,
): Issue[] {
  if (deps.cluster === undefined) return jobIssues(deps.failingJobs());
  const all = withOwnReport(deps, reports);
  const failing = [...all].flatMap(([node, { failingJobs = [] }]) => failingJobs.map((job) => ({ ...job, node })));
  const addresses = nodes.map(({ address }) => address);
  return [
    ...(database === undefined ? [] : databaseIssues(database)),
    ...plainTrafficIssues({ ...deps, hasOwnEtcd: database?.managed !== undefined }, endpoint, addresses),
    ...clonedNodes(all, volumes),
    ...jobIssues(failing),
  ];
}

/**
 * Estimates the blocks that lack a copy because a volume is offline. Such a volume is not replaced until it is marked
 * lost, so its blocks are not in the repair queue.
 */
async function missedBlocks(storage: Storage, volumes: readonly VolumeStatus[], options: CallOptions): Promise<number> {
  const away = volumes
    .filter(({ state }) => state === 'gone' || state === 'suspect')
    .map(({ id }) => findRegistered(storage, id));
  if (away.length === 0) return 0;
  const layout = await storage.layouts.current(storage.context.bucketDefaults.copies, options);
  return isShort(layout) ? 0 : estimateOfflineBlocks(layout, blocksHeld(away, storage.registry.all()));
}

type ScrubRequest = { readonly volume?: string | undefined; readonly deep?: boolean | undefined };

async function scrubAndRepair(
  deps: ServiceDependencies,
  { volume, deep }: ScrubRequest,
  job: JobControl,
): Promise<void> {
  const only = volume === undefined ? undefined : findRegistered(deps.storage, volume).entry.id;
  const uncounted = { ...job, expect: () => undefined, advance: () => undefined };
  const verification = only === undefined ? await deps.catalogScrubber.scrub(uncounted) : undefined;
  const journals = only === undefined ? deps.scrubJournals(uncounted) : undefined;
  await Promise.all([journals, scrub(deps.storage, fullSpeed, { ...job, only, deep })]);
  await repairAll(deps.storage, uncounted);
  // A member that a majority has outvoted is only a finding, like a copy that can be repaired.
  if (verification?.problems[0] !== undefined) requireIntact(verification, deps.directory.catalog);
  if (only === undefined) for (const feature of deps.features) await feature.scrub?.(uncounted);
  await gatherReports(deps, job);
  const lost = await countLost(deps.storage, uncounted);
  if (lost.objects === 0) return;
  const advice =
    '`copyset object lost` lists them. Reconnect missing volumes, ' +
    'or upload the objects again with `copyset sync --force`.';
  throw new CopysetError('block.unavailable', `${describeLoss(lost)}. ${advice}`);
}

type PartSummary = RangeSummary<Pick<OpenUploads, 'parts' | 'bytes'>>;

/** Counts the parts and bytes of unfinished uploads, which do not appear in object listings. */
function summaryOfParts(context: Storage['context']): PartSummary {
  const decoder = partCodec.only('bytes');
  return new RangeSummary(context, {
    range: allParts,
    empty: () => ({ parts: 0, bytes: 0 }),
    add: ({ parts, bytes }, value) => ({ parts: parts + 1, bytes: bytes + decoder.decode(value).bytes }),
  });
}
