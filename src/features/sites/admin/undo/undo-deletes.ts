/**
 * Undoes deletes from the site that keeps the deleted versions. docs/design/backups.md explains the design.
 *
 * 1. A deleted bucket is brought back, empty. The site catches up with the home, so that it knows all deletes, later
 *    writes and earlier undos.
 * 2. It counts what there is to restore. A dry run ends here.
 * 3. It sends the versions that become current to the home, in batches. Last files such as `_SUCCESS` follow the
 *    rest, unless a file of their folder has failed or was skipped.
 * 4. It catches up again, and sends the older versions. Each of them then has a newer version above it, and so never
 *    appears as current.
 */

import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { cmd } from '../../../../base/shell.ts';
import { MiB } from '../../../../base/units.ts';
import { orRun } from '../../../../contracts/admin/advice.ts';
import type {
  ForgetRequest,
  UndoneVersion,
  UndoProgress,
  UndoRequest,
  UndoService,
} from '../../../../contracts/admin/undo-service.ts';
import { heldBackReason, IncompleteFolders } from '../../../../contracts/checkpoints/last-files/incomplete-folders.ts';
import { isLastFile, rankOf } from '../../../../contracts/checkpoints/last-files/names.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import { type DeletedTally, findDeleted } from '../../../../store/catalog/kept.ts';
import { type BucketRecord, bucketKey } from '../../../../store/catalog/records/bucket.ts';
import { versionCodec } from '../../../../store/catalog/records/version.ts';
import { isReplica, isReplicated, isWriter, sitesOf, sourcesOf } from '../../../../store/catalog/replicated.ts';
import { withRetriedReads } from '../../../../store/kv/retried-reads.ts';
import { isSiteFailure } from '../../peers.ts';
import { type GuardDependencies, seeEarlierWrites } from '../../requests/guard.ts';
import { askAbout, withCurrentRoles } from '../../roles/agree.ts';
import { catchUpWith } from '../../roles/catch-up.ts';
import { bringBack, isReturnOf, nameInUse } from './bring-back.ts';
import { findTarget } from './find-target.ts';
import { acceptDeletion, giveUp, giveUpBucket } from './kept-monitor.ts';
import { type Decision, planUndo, type Scope } from './plan-undo.ts';
import { type Batch, type Restorer, type Result, restoreAtHome } from './restore-versions.ts';

export type UndoDependencies = GuardDependencies & { readonly restorer: Restorer };

const perBatch = { versions: 256, recordBytes: MiB, contentBytes: 256 * MiB };
/** This many last files are sorted at a time. */
const perSort = { versions: 20_000, recordBytes: 64 * MiB, contentBytes: Number.POSITIVE_INFINITY };
const versionsPerReport = 1_000;

type Counts = {
  -readonly [Name in Exclude<keyof UndoProgress, 'isDone' | 'versions' | 'notes' | 'broughtBack'>]: number;
};

export function undoService(deps: UndoDependencies): Omit<UndoService, 'handleUnreplicated'> {
  return {
    undoDeletes: (request, options = {}) => undoDeletes(deps, request, options),
    forgetDeleted: (request, options = {}) => forgetDeleted(deps, request, options),
    acceptDeletion: async ({ bucket }, options = {}) => ({ wasReported: await acceptDeletion(deps, bucket, options) }),
  };
}

async function forgetDeleted(deps: UndoDependencies, request: ForgetRequest, options: CallOptions) {
  const { kv } = deps.context;
  const { bucket: name, prefix, dryRun, onlyExisting } = request;
  const all = await findDeleted(kv, name, options);
  const isGone = all.length > 0 && onlyExisting !== true && (await kv.get(bucketKey(name), options)) === undefined;
  // A delete that is still on its way would be kept afterwards.
  const warning = isGone ? undefined : await catchUpWithAll(deps, name, options);
  const bucket = isGone ? undefined : (await findBucket(kv, name, options)).record;
  const isMeant = ({ deleted }: DeletedTally) => onlyExisting !== true || (bucket && isReturnOf(bucket, deleted));
  const deletedIds = all.filter(isMeant).map(({ bucketId }) => bucketId);
  const sums = { versions: 0, bytes: 0 };
  for (const bucketId of new Set(bucket === undefined ? deletedIds : [bucket.id, ...deletedIds])) {
    const selection = { bucketId, prefix, dryRun, upToMs: Number.POSITIVE_INFINITY };
    const { versions, bytes } = await giveUp(deps, selection, options);
    sums.versions += versions;
    sums.bytes += bytes;
  }
  if (prefix === '' && dryRun !== true) {
    for (const id of deletedIds) await giveUpBucket(deps, id, options);
    if (bucket !== undefined) await acceptDeletion(deps, name, options);
  }
  return { ...sums, ...(warning !== undefined && { warning }) };
}

/** Runs step 1, and returns what to plan. In a dry run, the record of a deleted bucket stands in for the new one. */
async function prepare(deps: UndoDependencies, request: UndoRequest, options: CallOptions) {
  const { prefix, sinceMs, dryRun = false } = request;
  const kv = withRetriedReads(deps.context.kv, deps.context.clock);
  const { name, deleted, earlier, other } = await findTarget(kv, request, options);
  const scopeOf = (bucket: BucketRecord): Scope => {
    const keptIds = [...new Set([bucket.id, ...earlier.map(({ bucketId }) => bucketId)])];
    return { kv, bucket, keptIds, prefix, sinceMs, signal: options.signal };
  };
  const notes: string[] = [];
  if (earlier.some(({ givenUpAtMs = -1 }) => givenUpAtMs >= sinceMs))
    notes.push('Some objects of the deleted bucket cannot return, because this site lacked the space to keep them.');
  const noteFailure = (error: unknown) => {
    if (!dryRun || !isSiteFailure(error)) throw error;
    notes.push(`${error.message}.`);
  };
  if (deleted !== undefined) {
    // The home would bring the bucket back without the objects that were deleted in it.
    const elsewhere = whereElse(deleted);
    if (elsewhere !== undefined && (await planUndo(scopeOf(deleted)).next()).done === true)
      throw nothingHere(elsewhere);
    const more = await bringBack(deps, { deleted, name, onlyChecks: dryRun }, options).catch(noteFailure);
    notes.push(...(more ?? []));
    if (name !== deleted.name)
      notes.push('Under another name, the bucket has only the denials of its policy, and sends no events.');
  }
  const about = { notes, other, broughtBack: deleted && name };
  if (deleted !== undefined && dryRun) return { ...about, scope: scopeOf(deleted) };
  await catchUpWithHome(deps, name, options).catch(noteFailure);
  const { record: bucket } = await findBucket(kv, name, options);
  // The name may have passed to another bucket meanwhile, which must not get these objects.
  if (!earlier.every((tally) => isReturnOf(bucket, tally.deleted))) throw nameInUse(name);
  return { ...about, scope: scopeOf(bucket) };
}

function nothingHere(advice: string): CopysetError {
  return new CopysetError('precondition_failed', `This site has nothing to restore. ${advice}`);
}

async function* undoDeletes(
  deps: UndoDependencies,
  request: UndoRequest,
  options: CallOptions,
): AsyncGenerator<UndoProgress> {
  const { dryRun = false } = request;
  const counts: Counts = { total: 0, restored: 0, restoredBytes: 0, restoredEarlier: 0, skipped: 0, failed: 0 };
  const finished: UndoneVersion[] = [];
  const report = () => ({ isDone: false, ...counts, versions: finished.splice(0) });
  const finish = ({ version: { key, bytes } }: Decision, isCurrent: boolean, result: Outcome) => {
    finished.push({ key, bytes, isCurrent, ...result });
    counts[result.outcome] += 1;
    if (result.outcome === 'restored') counts.restoredBytes += bytes;
    else if (isCurrent) incomplete.noteMissing(key);
  };
  const { scope, notes, other, broughtBack } = await prepare(deps, request, options);
  const { bucket } = scope;

  const incomplete = new IncompleteFolders();
  const passes = new Set<Pass>();
  let seen = 0;
  for await (const decision of planUndo(scope)) {
    if (decision.kind === 'restore') {
      counts.total += 1;
      passes.add(passOf(decision));
      if (dryRun) finish(decision, decision.becomesCurrent, { outcome: 'restored' });
    } else if (decision.kind === 'restored-earlier') counts.restoredEarlier += 1;
    else finish(decision, true, { outcome: 'skipped', reason: 'it was written again after the delete' });
    if (++seen % versionsPerReport === 0) yield report();
  }
  const elsewhere = whereElse(bucket);
  const advice = [other, elsewhere].filter((text) => text !== undefined);
  if (seen === 0 && broughtBack === undefined && advice.length > 0) throw nothingHere(advice.join('. '));
  if (other !== undefined) notes.push(`${other}.`);
  if (elsewhere !== undefined && isReplicated(bucket)) notes.push(`${elsewhere}.`);

  for (const pass of passOrder.filter((each) => !dryRun && passes.has(each))) {
    yield report();
    const isWanted = (decision: Planned) => passOf(decision) === pass;
    const send = pass === 'last-files' ? sendLastFiles : sendAtOnce;
    for await (const outcomes of send(planUndo(scope), { ...options, deps, bucket, isWanted, incomplete })) {
      for (const [decision, outcome] of outcomes) finish(decision, decision.becomesCurrent, outcome);
      yield report();
    }
    await catchUpWithHome(deps, bucket.name, options);
  }
  yield { ...report(), isDone: true, notes, ...(broughtBack !== undefined && { broughtBack }) };
}

const passOrder = ['current', 'last-files', 'older'] as const;
type Pass = (typeof passOrder)[number];

function passOf({ becomesCurrent, version }: Planned): Pass {
  if (!becomesCurrent) return 'older';
  return !version.isDeleteMarker && isLastFile(version.key) ? 'last-files' : 'current';
}

type Sending = CallOptions & {
  readonly deps: UndoDependencies;
  readonly bucket: BucketRecord;
  readonly isWanted: (decision: Planned) => boolean;
  readonly incomplete: IncompleteFolders;
};
type Outcomes = AsyncGenerator<[Planned, Outcome][]>;

async function* sendAtOnce(plan: AsyncIterable<Decision> | Iterable<Decision>, sending: Sending): Outcomes {
  const { deps, bucket, isWanted, signal } = sending;
  for await (const restorations of inBatches(plan, isWanted, perBatch)) {
    const results = await sendToHome(deps, bucket, restorations, { signal });
    yield restorations.map((decision, at) => [decision, outcomeOf(results[at])]);
  }
}

/** Sends the last files of inner folders before those of the folders around them. */
async function* sendLastFiles(plan: AsyncIterable<Decision>, sending: Sending): Outcomes {
  for await (const files of inBatches(plan, sending.isWanted, perSort)) {
    const byRank = Map.groupBy(files, ({ version }) => rankOf(version.key));
    for (const [, group] of [...byRank].sort(([left], [right]) => left - right)) {
      const { held = [], free = [] } = Object.groupBy(group, ({ version }) =>
        sending.incomplete.holdsBack(version.key) ? 'held' : 'free',
      );
      yield held.map((decision) => [decision, { outcome: 'skipped', reason: heldBackReason }]);
      yield* sendAtOnce(free, sending);
    }
  }
}

type Outcome = Pick<UndoneVersion, 'outcome' | 'reason'>;

function outcomeOf(result: Result | undefined): Outcome {
  if (result?.outcome === 'restored') return { outcome: 'restored' };
  return { outcome: 'failed', reason: result?.reason ?? 'it changed during the undo; another run judges it again' };
}

/**
 * Catches up with the home, and with the other writers that answer. The rest need not be waited for, because a restored
 * version cannot hide their writes.
 */
function catchUpWithHome(deps: UndoDependencies, name: string, options: CallOptions): Promise<void> {
  const attempt = async (bucket: BucketRecord) => {
    if (!isReplicated(bucket)) return;
    if (isWriter(bucket.sites)) await seeEarlierWrites(deps, bucket, options);
    if (!isReplica(bucket)) return;
    const { home } = bucket.sites;
    await catchUpWith({ deps, bucket, site: home }, options).catch((cause: unknown) => {
      if (!isSiteFailure(cause)) throw cause;
      const advice = `If that site is lost, force a failover here ${orRun(cmd`copyset failover ${name} --force`)}`;
      const message = `The undo needs site ${home}, the home of bucket ${name}. ${cause.message}. ${advice}`;
      throw new CopysetError(cause.code, message, { cause });
    });
  };
  return withCurrentRoles(deps, name, attempt, options);
}

/** Resolves with a warning if a site from which this site receives deletes does not answer. */
async function catchUpWithAll(deps: UndoDependencies, name: string, options: CallOptions): Promise<string | undefined> {
  const attempt = async (bucket: BucketRecord) => {
    if (!isReplicated(bucket)) return;
    for (const site of sourcesOf(bucket.sites)) await catchUpWith({ deps, bucket, site }, options);
  };
  try {
    await withCurrentRoles(deps, name, attempt, options);
    return undefined;
  } catch (error) {
    if (!isSiteFailure(error)) throw error;
    const advice = 'Run the command again when the link works';
    return `${error.message}. Deletes may still be on their way, and this site will keep their versions. ${advice}.`;
  }
}

/** If the deletes may have been made in this site, says where they can be undone. */
function whereElse(bucket: BucketRecord): string | undefined {
  const { name } = bucket;
  if (!isReplicated(bucket))
    return `Only a replica keeps deleted versions, and bucket ${name} is not replicated. A backup may have them`;
  if (isReplica(bucket) && !isWriter(bucket.sites)) return undefined;
  const others = sitesOf(bucket.sites).filter((site) => site !== bucket.sites.self);
  const where = `Undo the deletes in site ${others.join(' or ')}`;
  return `The versions that were deleted in site ${bucket.sites.self} are kept by the other sites. ${where}`;
}

type Planned = Extract<Decision, { kind: 'restore' }>;

async function* inBatches(
  decisions: AsyncIterable<Decision> | Iterable<Decision>,
  isWanted: (decision: Planned) => boolean,
  max: typeof perBatch,
): AsyncGenerator<Planned[]> {
  let batch: Planned[] = [];
  let recordBytes = 0;
  let contentBytes = 0;
  for await (const decision of decisions) {
    if (decision.kind !== 'restore' || !isWanted(decision)) continue;
    batch.push(decision);
    recordBytes += versionCodec.encode(decision.version).byteLength;
    contentBytes += decision.version.bytes;
    if (batch.length < max.versions && recordBytes < max.recordBytes && contentBytes < max.contentBytes) continue;
    yield batch;
    batch = [];
    recordBytes = 0;
    contentBytes = 0;
  }
  if (batch.length > 0) yield batch;
}

/**
 * Has the home commit the restorations. The home may have moved since the plan was made, which does no harm, because
 * every restoration has its own condition.
 */
function sendToHome(
  deps: UndoDependencies,
  planned: BucketRecord,
  restorations: Batch['restorations'],
  options: CallOptions,
) {
  const request = { restorations, keepsHistory: planned.versioning === 'enabled' };
  const attempt = async (bucket: BucketRecord): Promise<readonly Result[]> => {
    if (bucket.id !== planned.id) throw new CopysetError('not_found', `bucket ${bucket.name} was deleted`);
    if (!isReplica(bucket)) return await deps.restorer.restore({ ...request, bucket }, options);
    return (await askAbout({ deps, bucket, site: bucket.sites.home }, restoreAtHome, request, options)).results;
  };
  return withCurrentRoles(deps, planned.name, attempt, options);
}
