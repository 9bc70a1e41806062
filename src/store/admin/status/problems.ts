/** Describes everything that is wrong with the store, one issue per problem. */

import type { CopysetError } from '../../../base/errors.ts';
import type { JobProgress } from '../../../base/jobs/job-progress.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { nameForRestore } from '../../../contracts/admin/backup-service.ts';
import type { ClassStatus } from '../../../contracts/admin/class-status.ts';
import type { CatalogStatus, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { type Issue, issue } from '../../../contracts/admin/issues.ts';
import type { LostData } from '../../../contracts/admin/object-data.ts';
import { bucketsOf } from '../../../contracts/admin/replication-status.ts';
import type { NodeStatus } from '../../../contracts/admin/site-status.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { type BucketRecord, classOf } from '../../catalog/records/bucket.ts';
import { isReplicated } from '../../catalog/replicated.ts';
import { byOwnClass } from '../../catalog/used-classes.ts';
import { printRule } from '../../layout/layout.ts';
import { unmetTerm } from '../../maintenance/move-gate.ts';
import { spaceProblem } from '../../startup/catalog/shared-catalog.ts';
import type { Storage } from '../../startup/storage.ts';
import { codeProblems } from './code-problems.ts';
import { adviseAdding, nodeProblems, offlineWithNode } from './site-status.ts';

export type ProblemSources = {
  /** Why the last search for lost data has failed, if it has. */
  readonly searchFailure?: CopysetError | undefined;
  readonly storage: Storage;
  /** The lost data, or undefined while the search for it is running. */
  readonly lost: LostData | undefined;
  readonly volumes: readonly VolumeStatus[];
  readonly buckets: readonly BucketRecord[];
  readonly classes?: readonly ClassStatus[];
  /** Volumes that were restored from an old copy and whose missing blocks are not known yet. */
  readonly restored: readonly string[];
  readonly catalog: CatalogStatus;
  readonly readOnly: Issue | undefined;
  readonly garbageObstacle: string | undefined;
  /** Undefined for a store on one machine. */
  readonly nodes?: readonly NodeStatus[] | undefined;
  /** The jobs that are running on any node. */
  readonly jobs?: readonly JobProgress[];
  /** Why the configured zones or racks are not in force. */
  readonly topology?: string | undefined;
  /** Where the store's backups are. */
  readonly backupUrl?: string | undefined;
};

export function storeProblems({
  storage,
  lost,
  volumes,
  buckets,
  classes = [],
  restored,
  catalog,
  readOnly,
  garbageObstacle,
  nodes = [],
  jobs = [],
  topology,
  backupUrl,
  searchFailure,
}: ProblemSources): Issue[] {
  const explained = offlineWithNode(volumes, nodes);
  const ofSpace = spaceProblem(catalog.space);
  // A volume that an operator has retired while it was offline is lost in the catalog. Only those can be added again.
  const addable = volumes
    .filter(({ id, isLost }) => !isLost && storage.registry.get(id as VolumeId)?.entry.state === 'lost')
    .filter((volume) => !hasSuccessor(volume, volumes));
  const lostNodes = nodes.flatMap(({ name, state, disks }) => (disks === 'lost' && state === 'down' ? name : []));
  return [
    ...(readOnly === undefined ? [] : [readOnly]),
    ...(lost === undefined ? [searching(searchFailure)] : lostData(lost, buckets, addable, backupUrl)),
    ...nodeProblems(nodes, volumes, addable),
    ...(topology === undefined ? [] : [issue('node.labels', {}, topology)]),
    ...shortClasses(storage, buckets),
    ...codeProblems(storage, classes, catalog),
    ...[...byOwnClass(buckets)].flatMap(([classId, ofClass]) =>
      ofClass.slice(0, maxIssuesPerRule).flatMap((bucket) => unmetRule(storage, bucket, classId)),
    ),
    ...volumes
      .filter((volume) => !explained.includes(volume))
      .filter(({ state }) => state !== 'active' && state !== 'draining' && state !== 'drained' && state !== 'retired')
      .map((volume) => unusableVolume(volume, storage.registry.isReadOnly(volume.id as VolumeId))),
    ...volumes
      .filter(({ isLost, node = '' }) => isLost && !lostNodes.includes(node))
      .map((volume) => (hasSuccessor(volume, volumes) ? replacedVolume(volume, jobs) : lostVolume(volume))),
    ...(garbageObstacle === undefined
      ? []
      : [issue('data.not_collected', {}, `Deleted data still occupies space. ${garbageObstacle}`)]),
    ...restored.map((id) =>
      issue(
        'data.searching',
        { volume: id },
        `Volume ${id} may have lost files, or was restored from an old copy. Searching for its missing blocks.`,
      ),
    ),
    ...(ofSpace === undefined || ofSpace.code === readOnly?.code ? [] : [ofSpace]),
    ...singleJournal(volumes, catalog),
    ...failedJournals(catalog),
  ];
}

/** Returns a sentence without a final period, such as `1 block has no intact copy, which affects 2 objects`. */
export function describeLoss({ objects, blocks }: LostData): string {
  return `${counted(blocks, 'block has', 'blocks have')} no intact copy, which affects ${counted(objects, 'object')}`;
}

/** The message of the error is left out, because it can quote anything in the store. */
function searching(failure: CopysetError | undefined): Issue {
  const state = failure === undefined ? 'is running' : `has failed (${failure.code}), and is repeated: ${failure.hint}`;
  return issue(
    'data.searching',
    {},
    `Some data may have no copy on the available volumes. The search for it ${state}.`,
  );
}

function lostData(
  lost: LostData,
  all: ProblemSources['buckets'],
  addable: readonly VolumeStatus[],
  backupUrl = 'URL',
): Issue[] {
  if (lost.objects === 0) return [];
  const buckets = bucketsOf(lost.examples);
  const [bucket = 'BUCKET'] = buckets;
  const into = nameForRestore(
    bucket,
    all.map(({ name }) => name),
  );
  const restore = sh`copyset backup restore ${backupUrl} s3://${bucket} --into ${into}`;
  const isElsewhere = all.some((each) => buckets.includes(each.name) && isReplicated(each));
  return [
    issue(
      'data.lost',
      { buckets },
      (offer, show) =>
        `${describeLoss(lost)}. ${show('copyset object lost')} lists them. ` +
        (isElsewhere
          ? `First try ${show('copyset site verify --repair')}, which fetches them from other sites. `
          : '') +
        adviseAdding(addable, offer) +
        'Bring back a volume or node that has a ' +
        `copy, or run ${offer(restore)}, or upload these ` +
        `objects again with ${offer(sh`copyset sync --force DIRECTORY s3://${bucket}/PREFIX`)}, or delete them. ` +
        'The restore heals the original, because both buckets share their data. ' +
        'Delete the new bucket afterwards; with object lock, that is possible only when its locks end. ' +
        `A cache may still have some: ${show(sh`copyset sync s3://${bucket} NEW_DIRECTORY`)} saves what can be read. ` +
        `For a key that cannot be a file name, redirect ${show(sh`copyset cat s3://${bucket}/KEY`)} to a file.`,
    ),
  ];
}

function unusableVolume({ id, node, path, state, reason = '', isAwaited }: VolumeStatus, isReadOnly: boolean): Issue {
  const code = state === 'full' ? 'volume.full' : 'volume.offline';
  const mayBeNew = state === 'gone' && node !== undefined && !isUrl(path);
  return issue(code, { volume: id, node }, (offer) => {
    const problem = `Volume ${id} at ${path} is ${state}: ${reason}`;
    if (isReadOnly)
      return `${problem} It can still be read. To move its data, run ${offer(sh`copyset volume drain ${id}`)}.`;
    const ifNew = mayBeNew ? ` If node ${node} has new disks, run ${offer(sh`copyset node replace ${node}`)}.` : '';
    const giveUp = isAwaited ? ` To give the volume up, run ${offer(sh`copyset volume retire ${id}`)}.` : '';
    return problem + ifNew + giveUp;
  });
}

function lostVolume({ id, node, path, reason }: VolumeStatus): Issue {
  return issue('volume.lost', { volume: id, node }, (offer) => {
    const there = node === undefined ? '' : ` on ${node}`;
    const remedy = isUrl(path)
      ? 'It is used again when its storage engine works.'
      : `Put in a new disk and run ${offer(sh`copyset volume replace ${id}`, { node })}${there}.`;
    const otherwise = `To do without it, run ${offer(sh`copyset volume forget ${id}`)}.`;
    return `Volume ${id} at ${path} is lost: ${reason}. ${remedy} ${otherwise}`;
  });
}

function hasSuccessor({ node, path }: VolumeStatus, volumes: readonly VolumeStatus[]): boolean {
  return volumes.some((other) => other.state !== 'retired' && other.node === node && other.path === path);
}

/** A running replacement needs no advice. Another command would only slow it down with its own scan of all objects. */
function replacedVolume({ id, node, path }: VolumeStatus, jobs: readonly JobProgress[]): Issue {
  const isRunning = jobs.some(
    ({ kind, volume, ofNode }) => volume === id || (kind === 'replace' && node !== undefined && ofNode === node),
  );
  return issue('volume.lost', { volume: id, node }, (offer) => {
    const problem = `Volume ${id} at ${path} is lost, and a new disk has taken its place.`;
    if (isRunning) return `${problem} The replacement is still running.`;
    const there = node === undefined ? '' : ` on ${node}`;
    return `${problem} To finish the replacement, run ${offer(sh`copyset volume replace ${id}`, { node })}${there}.`;
  });
}

function failedJournals({ journals }: CatalogStatus): Issue[] {
  const failed = (volume: string, text: string) =>
    issue('catalog.journal_failed', { volume }, `The journal on volume ${volume} is ${text}`);
  return [
    ...journals
      .filter(({ state }) => state !== 'ok')
      .map(({ volume, state, reason }) => failed(volume, `${state}${reason ? `: ${reason}` : '.'}`)),
    ...journals.flatMap(({ volume, damage }) => (damage === undefined ? [] : failed(volume, `damaged: ${damage}`))),
  ];
}

/**
 * Warns if the catalog has only one journal while data is in storage engines. The copies in those engines make the
 * store look safer than it is.
 */
function singleJournal(volumes: readonly VolumeStatus[], { journals }: CatalogStatus): Issue[] {
  if (journals.length !== 1 || !volumes.some(({ path }) => isUrl(path))) return [];
  return [
    issue(
      'catalog.one_journal',
      {},
      (offer) =>
        'The catalog has only one journal, because storage engines cannot hold one. Without the catalog, the data in ' +
        `them cannot be read. Add two disks with ${offer('copyset volume add PATH')}, ` +
        `or run \`copyset catalog migrate\`.`,
    ),
  ];
}

/**
 * Warns if there are fewer failure domains than copies, for the store's default and for buckets with other settings.
 * Then some copies are either missing or in the same domain.
 */
function shortClasses(storage: Storage, buckets: readonly BucketRecord[]): Issue[] {
  const { copies: usual } = storage.context.bucketDefaults;
  const byClass = byOwnClass(buckets);
  return [...new Set([usual, ...byClass.keys()])].flatMap((classId) => {
    const layout = storage.layouts.known(classId);
    if (layout === undefined || layout.coded !== undefined) return [];
    const { copies } = layout;
    const domains = new Set(layout.copysets[0]?.map((id) => storage.registry.domainOf(id))).size;
    if (domains >= copies) return [];
    const [first, ...others] = classId === usual ? [] : (byClass.get(classId) ?? []);
    const more = others.length === 0 ? '' : ` and ${counted(others.length, 'other')}`;
    const about = { buckets: (byClass.get(classId) ?? []).map(({ name }) => name) };
    return issue(
      'volume.too_few',
      about,
      (offer) =>
        `${first === undefined ? '' : `Bucket ${first.name}${more}: `}${copies} copies need ${copies} failure ` +
        `domains, ` +
        `but there are ${domains}. Add ${copies - domains} more with ${offer('copyset volume add PATH')}.`,
    );
  });
}

/** All buckets with the same rule have the same remedy, so a few of them suffice. */
const maxIssuesPerRule = 10;

/**
 * Warns if there are too few volumes for a bucket's placement rule. Other volumes store those copies in the meantime.
 */
function unmetRule({ layouts, registry }: Storage, bucket: BucketRecord, classId: number): Issue[] {
  const unmet = unmetTerm(registry, layouts.known(classId) ?? {});
  if (unmet === undefined) return [];
  return [
    issue(
      'volume.kind_missing',
      { buckets: [bucket.name] },
      (offer) =>
        `Bucket ${bucket.name} wants ${printRule([unmet])}, but there are too few such volumes. Other volumes store ` +
        `these copies until you add one with ${offer(sh`copyset volume add PATH --kind ${unmet.kind}`)}, or change ` +
        (classId === classOf(bucket) ? '`copyset bucket placement`.' : '`copyset bucket placement --cold`.'),
    ),
  ];
}

/**
 * The number of copies that a block gets in each class of copies, or in a new bucket if there are no buckets. It is
 * below the setting while there are too few volumes.
 */
export function possibleCopies({ layouts, context }: Storage, classes: readonly ClassStatus[]): number[] {
  const { copies: usual } = context.bucketDefaults;
  return (classes.length > 0 ? classes : [{ classId: usual, copies: usual }]).flatMap(({ classId, copies }) =>
    copies === undefined ? [] : (layouts.known(classId)?.copysets[0]?.length ?? copies),
  );
}
