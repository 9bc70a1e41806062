import { systemClock } from '../../../base/clock.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Command, exitCodes } from '../../../clients/terminal/command.ts';
import { describeCheckpointRules } from '../../../clients/terminal/describe-checkpoint-rules.ts';
import { describeFleets } from '../../../clients/terminal/describe-fleet.ts';
import { describeFront } from '../../../clients/terminal/describe-front.ts';
import { describeProgress } from '../../../clients/terminal/describe-job.ts';
import {
  type Column,
  printBytes,
  printCount,
  printDuration,
  printLine,
  printTable,
} from '../../../clients/terminal/print.ts';
import { describeTierTrouble } from '../../../contracts/admin/cache-tiers.ts';
import type { ClassStatus } from '../../../contracts/admin/class-status.ts';
import type {
  CacheTierStatus,
  JournalStatus,
  OpenUploads,
  StoreStatus,
  VolumeStatus,
} from '../../../contracts/admin/contract.ts';
import type { MirrorStatus } from '../../../contracts/admin/mirror-status.ts';
import { isTrial } from '../../../contracts/admin/shared-disks.ts';
import { withVolumeNames } from '../../../contracts/admin/volume-names.ts';
import type { WebhookStatus } from '../../../contracts/admin/webhook-status.ts';
import { neededBytes, type ServerMemory } from '../../../contracts/storage/memory-needs.ts';
import { isAtEdge } from '../../common/at-edge.ts';
import { printBackups } from '../../common/backup-status.ts';
import { storeFlags } from '../../common/connect-admin.ts';
import { followProgress } from '../../common/progress.ts';
import { adviceOf } from '../../common/store-advice.ts';
import { describePins } from '../edge-pins.ts';
import { defineCommand } from '../options/table.ts';
import { describeCatalogCopies } from './catalog-copies.ts';
import { printEarlyWarnings } from './early-warnings.ts';
import { describeEdges, showEdge } from './edges.ts';
import { describeLifecycle } from './lifecycle.ts';
import { describeBuckets, describeLinks, describePair, describeSites } from './links.ts';
import { printNodes } from './nodes.ts';
import { describeLostObject } from './object.ts';
import { describeEncryption } from './rewrap.ts';
import { describeTargets } from './targets.ts';
import { describeTeams } from './teams.ts';
import { describeDeleted, describeKept } from './undo.ts';
import { describeVerifications } from './verify-sites.ts';

const status = defineCommand({
  name: 'status',
  text: 'say whether the data is safe, and what to do about each problem; --details shows volumes, journals and links',
  arguments: [],
  options: ['details', 'dir', 'json'],
  run: async ({ options, origins }, context) => {
    const { connect, output } = context;
    const printing = { flags: storeFlags({ options, origins }), showsCodes: options.details };
    if (isAtEdge(options.dir, context)) return showEdge(options.dir, context, printing);
    const found = await connect(options.dir).status({});
    output.value(found, () => printStatus({ ...found, ...adviceOf(found, printing) }, options.details));
    return found.problems.length === 0 ? exitCodes.ok : exitCodes.notMet;
  },
});

export const volumeColumns: readonly Column<VolumeStatus>[] = [
  { head: 'VOLUME', cell: ({ name }) => name },
  { head: 'STATE', cell: ({ state, isLost }) => (isLost ? 'lost' : state) },
  { head: 'KIND', cell: ({ kind }) => kind },
  {
    head: 'BLOCKS',
    cell: ({ blocks, isUsageUnknown }) => (isUsageUnknown && blocks === 0 ? 'unknown' : printCount(blocks)),
    right: true,
  },
  { head: 'LIVE', cell: ({ liveBytes }) => printBytes(liveBytes), right: true },
  { head: 'USED', cell: ({ usedBytes }) => printBytes(usedBytes), right: true },
  { head: 'FREE', cell: ({ freeBytes }) => printBytes(freeBytes), right: true },
  { head: 'WEIGHT', cell: ({ weight, isWeightChosen }) => `${weight}${isWeightChosen ? ' (set)' : ''}`, right: true },
  { head: 'DOMAIN', cell: ({ domain }) => domain },
  { head: 'ID', cell: ({ id }) => id },
  { head: 'PATH', cell: ({ path, reason }) => (reason === undefined ? path : `${path} (${reason})`) },
];

const journalColumns: readonly Column<JournalStatus>[] = [
  { head: 'JOURNAL ON', cell: ({ volume }) => volume },
  { head: 'STATE', cell: ({ state }) => state },
  { head: 'REVISION', cell: ({ revision }) => printCount(revision), right: true },
  { head: 'BYTES', cell: ({ bytes }) => printBytes(bytes), right: true },
  { head: 'PATH', cell: ({ path }) => path },
];

const tierColumns: readonly Column<CacheTierStatus>[] = [
  { head: 'CACHE TIER', cell: ({ tier }) => tier },
  { head: 'HITS', cell: ({ hits }) => printCount(hits), right: true },
  { head: 'MISSES', cell: ({ misses }) => printCount(misses), right: true },
  { head: 'STATE', cell: (tier) => describeTierTrouble(tier) ?? 'ok' },
];

function printStatus(store: StoreStatus, showsDetails: boolean): string {
  const { summary, state, endpoint, version, volumes, problems, lost, jobs } = store;
  const examples = (lost?.examples ?? []).map(describeLostObject);
  const more = (lost?.objects ?? 0) - examples.length;
  return [
    `${summary}\n`,
    `Copyset ${version} is ${state} at ${endpoint}\n`,
    store.admin?.startsWith('https:') ? `The admin API is at ${store.admin}\n` : '',
    store.signOnIssuer === undefined ? '' : `The console has single sign-on through ${store.signOnIssuer}\n`,
    `${describeVolumes(volumes)}\n`,
    printEarlyWarnings(store),
    printBackups(store.backups),
    printWebhooks(store.webhooks),
    printHubBuckets(store.hubBuckets),
    printMirror(store.mirror, systemClock.wallMs()),
    describeUploads(store.openUploads),
    store.heldLocks ? `Applications hold ${counted(store.heldLocks, 'lock')}; see \`copyset lock ls\`\n` : '',
    describeCatalogCopies(store),
    describeEncryption(store),
    describeObjectLock(store),
    store.group === undefined ? '' : `${describeSites(store.group)}\n`,
    describeEdges(store.edges),
    describePins(store.edges),
    store.nodes === undefined ? '' : `\n${printNodes(store)}`,
    describeFleets(store.edges ?? [], { showsDetails }),
    ...section('Redundancy', describeClasses(store)),
    ...section('Replication', [
      ...describePair(store),
      ...describeReplication(store, showsDetails),
      ...describeKept(store.kept),
      ...describeDeleted(store.deletedBuckets, showsDetails),
    ]),
    ...section('Targets', describeTargets(store.targets)),
    ...section('Checkpoint rules', (store.checkpoints ?? []).flatMap(describeCheckpointRules)),
    ...section('Lifecycle rules', describeLifecycle(store.lifecycle ?? [], showsDetails, systemClock.wallMs())),
    ...section('Busiest teams in the last minute', describeTeams(store.teams, showsDetails)),
    ...section('Memory', showsDetails ? (store.memory ?? []).map(describeMemory) : []),
    ...section('Problems', problems.map(wrapProblem)),
    ...section('Warnings', store.warnings.map(wrapProblem)),
    ...section('Lost objects', [...examples, ...(more > 0 ? [`and ${printCount(more)} more`] : [])]),
    ...section(
      'Jobs',
      jobs.map((job) =>
        withVolumeNames(`${describeProgress(job)} (${job.id}${job.node ? ` on ${job.node}` : ''})`, volumes),
      ),
    ),
    showsDetails ? `\n${printDetails(store)}` : '',
  ].join('');
}

function describeMemory(memory: ServerMemory): string {
  const { node = 'The server', availableBytes, indexBytes, etcdBytes } = memory;
  const parts = `indexes ${printBytes(indexBytes)}${etcdBytes > 0 ? `, etcd ${printBytes(etcdBytes)}` : ''}`;
  return `${node} needs up to ${printBytes(neededBytes(memory))} of ${printBytes(availableBytes)} (${parts})`;
}

function describeReplication({ replication = [], group, arbiter }: StoreStatus, showsDetails: boolean): string[] {
  return [
    ...describeBuckets(replication, showsDetails),
    ...describeLinks(replication, { showsDetails, nowMs: systemClock.wallMs(), self: group?.self }),
    ...describeVerifications(replication, systemClock.wallMs()),
    ...(arbiter === undefined
      ? []
      : [`Arbiter ${arbiter.url}: ${arbiter.failure === undefined ? 'ok' : 'unreachable'}`]),
  ];
}

/**
 * Summarizes the volumes in one line. Their free space is not added up, because several volumes can be on one disk, and
 * because the fullest volume sets the limit.
 */
function describeVolumes(volumes: readonly VolumeStatus[]): string {
  const inUse = volumes.filter(({ state }) => state === 'active' || state === 'full');
  const [fullest] = inUse.toSorted((left, right) => left.freeBytes - right.freeBytes);
  if (fullest === undefined) return 'No volume is in use';
  const used = inUse.reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const names = inUse
    .map(({ name }) => name)
    .toSorted()
    .join(', ');
  const count = counted(inUse.length, 'volume');
  const which = names.length <= 40 ? `${count} (${names})` : count;
  return `${which}: ${printBytes(used)} used, at least ${printBytes(fullest.freeBytes)} free on each`;
}

function printDetails(store: StoreStatus): string {
  const { storeId, accountId, front, copies, writeQuorum, underReplicatedBlocks, volumes, cacheTiers } = store;
  const journals = store.catalog.journals.map((each) => ({ ...each, volume: withVolumeNames(each.volume, volumes) }));
  return [
    `Store ${storeId}, account ${accountId}\n`,
    describeFront(front),
    `New buckets: ${counted(copies, 'copy', 'copies')}, write quorum ${writeQuorum}. `,
    `Under-replicated blocks: ${printCount(underReplicatedBlocks)}\n`,
    `${describeStored(volumes)}\n\n`,
    printTable(volumeColumns, volumes),
    ...(journals.length === 0 ? [] : ['\n', printTable(journalColumns, journals)]),
    ...(cacheTiers.length === 0 ? [] : ['\n', printTable(tierColumns, cacheTiers)]),
  ].join('');
}

const maxColumns = 96;

/** Breaks a problem into indented lines. A command in backticks stays on one line, so that it can be copied. */
function wrapProblem(text: string): string {
  const lines: string[] = [];
  for (const [word] of printLine(text).matchAll(/(?:`[^`]*`|\S)+/g)) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && longer.length <= maxColumns) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines.join('\n    ');
}

/**
 * The lines of `status` about erasure codes and copies. A store that has only copies gets no lines, because the first
 * sentence of `status` says it all.
 */
function describeClasses({ classes, catalog, volumes }: StoreStatus): string[] {
  if (classes.every(({ erasure }) => erasure === undefined)) return [];
  const lines = classes.flatMap(describeClass);
  const { journals, survivesVolumes } = catalog;
  if (survivesVolumes === undefined) return lines;
  const unit = isTrial(volumes) ? 'volume' : 'disk';
  const spare = survivesVolumes > 0 ? `Any ${counted(survivesVolumes, unit)}` : `No further ${unit}`;
  return [...lines, `Catalog: ${counted(journals.length, 'journal')}. ${spare} may fail.`];
}

function describeClass({ name, buckets, spaceFactor, storedBytes, usableBytes, summary }: ClassStatus): string[] {
  const users = buckets.length === 1 ? `bucket ${buckets[0]}` : counted(buckets.length, 'bucket');
  const stored = storedBytes === undefined ? '' : `${printBytes(storedBytes)} on disk. `;
  const factor = Number(spaceFactor.toFixed(2));
  return [
    `${name} (${users}): ${summary}`,
    `  ${stored}Large objects take ${factor} times their size, and ${printBytes(usableBytes)} more fit.`,
  ];
}

/**
 * Describes how much data is stored. The internal copies of a storage engine such as HDFS or Ceph take up space too,
 * but do not count as replicas.
 */
function describeStored(volumes: StoreStatus['volumes']): string {
  const stored = volumes.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
  const raw = volumes.reduce((sum, { liveBytes, engineCopies }) => sum + liveBytes * engineCopies, 0);
  const onDisks = raw === stored ? '' : `, which take ${printBytes(raw)} with the copies of the storage engines below`;
  return `Stored: ${printBytes(stored)} in all replicas${onDisks}`;
}

function describeObjectLock({ objectLockBuckets: names }: StoreStatus): string {
  if (names.length === 0) return '';
  const which = names.length === 1 ? `bucket ${names[0]}` : counted(names.length, 'bucket');
  return `Object lock is on in ${which}; see \`copyset bucket ls\`\n`;
}

/** Describes the unfinished uploads. Returns an empty string if there are none. */
function describeUploads({ parts, bytes, isAll, ageMs }: OpenUploads): string {
  if (parts === 0) return '';
  const age = ageMs === undefined ? '' : ` (counted ${printDuration(ageMs)} ago)`;
  return `Unfinished uploads: ${isAll ? '' : 'more than '}${printBytes(bytes)} in ${counted(parts, 'part')}${age}\n`;
}

function printHubBuckets(buckets: readonly string[] | undefined): string {
  if (buckets === undefined) return '';
  return buckets.length === 0 ? 'The Hub API is off\n' : `The Hub API is on only for ${buckets.join(', ')}\n`;
}

function printMirror(mirror: MirrorStatus | undefined, nowMs: number): string {
  if (mirror === undefined) return '';
  const { upstream, bucket, lastRequest: last, fetches } = mirror;
  const ago = `${printDuration(Math.max(0, nowMs - (last?.atMs ?? 0)))} ago`;
  const health = last?.error === undefined ? `answered ${ago}` : `failed ${ago}`;
  const work = fetches === 0 ? '' : `; fetching ${counted(fetches, 'file')}`;
  const state = last === undefined ? 'has not been asked yet' : health;
  return `Bucket ${bucket} mirrors ${upstream}, which ${state}${work}\n`;
}

function printWebhooks(webhooks: readonly WebhookStatus[] = []): string {
  return webhooks.map((webhook) => `Webhook ${webhook.name}: ${describeWebhook(webhook)}\n`).join('');
}

function describeWebhook({ waiting, delayMs, error, dropped }: WebhookStatus): string {
  const queue = `${counted(waiting, 'event waits', 'events wait')}, the oldest for ${printDuration(delayMs)}`;
  const loss = dropped === 0 ? '' : `; it has missed ${counted(dropped, 'event')}`;
  return `${waiting === 0 ? 'no events wait' : queue}${error === undefined ? '' : ` (${error})`}${loss}`;
}

function section(name: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : [`\n${name}:\n`, ...lines.map((line) => `  ${line}\n`)];
}

const follow = defineCommand({
  name: 'follow',
  text: 'follow a running job until it ends',
  arguments: [{ name: 'job', text: 'id of the job, such as repair-1, from `copyset status`' }],
  options: ['dir', 'json'],
  run: async ({ args: [job = ''], options }, context) => {
    const service = context.connect(options.dir);
    return followProgress(service.followJob({ job }), context, (await service.status({})).volumes);
  },
});

const scrub = defineCommand({
  name: 'scrub',
  text: 'read and verify all copies and journals, and repair what is damaged',
  arguments: [],
  options: ['deep', 'dir', 'json'],
  run: async ({ options }, context) => {
    const service = context.connect(options.dir);
    return followProgress(
      service.scrub(options.deep ? { deep: true } : {}),
      context,
      (await service.status({})).volumes,
    );
  },
});

export const statusCommands: readonly Command[] = [status, scrub, follow];
