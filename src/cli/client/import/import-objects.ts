/**
 * Copies the objects that the target does not have yet or that have changed since the last import. An interrupted
 * import is therefore resumed simply by running it again.
 */

import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { S3Condition, S3Tags } from '../../../clients/s3/client.ts';
import { type Copied, copyVersion, type VersionCopy } from '../../../clients/transfer/copy-version.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { isSourceChanged, originOf, type SourceVersion } from '../../../clients/transfer/source.ts';
import { shareOf } from '../../../clients/transfer/transfer.ts';
import { isMark } from '../../../contracts/checkpoints/commit-keys.ts';
import { type CopyResult, copyInOrder } from '../../../contracts/checkpoints/last-files/copy-order.ts';
import { isLastFile } from '../../../contracts/checkpoints/last-files/names.ts';
import { withHint } from '../../common/report-error.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { keptCheck } from '../transfer/commits.ts';
import { lockToCopy, noteNewLock, updateLocks } from './copy-locks.ts';
import { type Deletion, deleteGone, findGone } from './delete-gone.ts';
import { freeQuota, quotaHint } from './free-quota.ts';
import {
  bytesOf,
  type Comparison,
  compare,
  type ImportJob,
  type Listed,
  listAgain,
  listBoth,
  mayOverwrite,
  readStored,
  reportFailure,
  versionOption,
} from './import-job.ts';
import { versionEntry } from './import-record.ts';
import { LastFiles } from './last-files.ts';
import { withoutDeleted } from './plan-object.ts';
import { unlessUnsupported } from './s3-objects.ts';
import { joinByName, type ListingFile } from './sorted-listing.ts';

type RunningImport = ImportJob & {
  readonly lastFiles: LastFiles;
  /** What --delete has to delete when all objects are copied. */
  readonly deletions: Deletion[];
  /** The objects that were no longer as the source had listed them. */
  readonly skipped: Set<string>;
  /** Whether a file belongs to a checkpoint that is marked to be kept in the target. */
  readonly isKept: (name: string) => boolean;
};

const unknownTags = 'unknown';

export async function importObjects(given: ImportJob, listing: ListingFile): Promise<void> {
  const { source, transfer, progress, cache } = given;
  const lastFiles = new LastFiles(given);
  const marks = new Set<string>();
  const isKept = keptCheck((mark) => marks.has(mark), progress);
  const job: RunningImport = { ...given, lastFiles, deletions: [], skipped: new Set(), isKept };
  let hasFiles = false;
  let hadCopies = false;
  await listing.write(source.objects(), (object) => {
    hasFiles ||= isFile(object.name);
    progress.expect({ bytes: bytesOf(object.versions) });
    lastFiles.noteListed(object);
  });
  if (cache) await freeQuota({ ...job, cache }, listing, lastFiles);
  for await (const object of job.options.delete ? listBoth(job, listing) : []) {
    if (object.versions.length === 0) lastFiles.noteListed(object);
    if (isMark(object.name) && currentOf(object.existing) !== undefined) marks.add(object.name);
  }
  await copyInOrder(listBoth(job, listing), {
    atOnce: transfer.pieces.capacity,
    // A cache has reserved the quota for only a few copies at once.
    shareOf: cache ? undefined : ({ versions }) => shareOf(bytesOf(versions), transfer.pieces.capacity),
    // A directory that cannot be listed stands for its files.
    keyOf: ({ name, problem }) => name + (problem === undefined ? '' : '*'),
    copy: (object, heldBack) => {
      hadCopies ||= isFile(object.name) && object.versions.length > 0 && currentOf(object.existing) !== undefined;
      return importObject(job, object, heldBack);
    },
  });
  // Whoever has emptied the target may want to start again, and would take a success for a whole copy.
  if (!hadCopies && job.findings.count('hidden') > 0) {
    const message = 'all earlier copies were deleted in the target, and stay deleted; --overwrite copies them again';
    progress.fail({ from: source.urlOf(''), to: printS3Location(job.target), bytes: 0 }, { code: 'conflict', message });
  }
  if (!hasFiles && job.deletions.length > 0 && !job.options.isForced) {
    const problem = `${source.urlOf('')} has no files, so --delete would delete all copies; nothing was deleted`;
    throw withHint(new CopysetError('conflict', problem), 'check the source, or repeat this for it alone with --force');
  }
  await deleteGone(job, job.deletions, lastFiles);
  if (job.options.dryRun) return;
  await findChanges(job, listing);
}

/** Compares a new listing of the source with the one that was imported. A skipped object fails if it is the same. */
async function findChanges(job: RunningImport, listing: ListingFile): Promise<void> {
  const { source, findings, skipped } = job;
  for await (const { name, left, right } of joinByName(listing.read(), source.objects())) {
    if (JSON.stringify(left?.versions) === JSON.stringify(right?.versions)) continue;
    skipped.delete(name);
    const kind = left === undefined ? 'addedMeanwhile' : right === undefined ? 'deletedMeanwhile' : 'changedMeanwhile';
    findings.add(kind, source.urlOf(name));
  }
  const message = 'the source still lists it, but did not send it or a file of its folder as listed; check the source';
  for (const name of skipped) await reportFailure(job, { name, versions: [] }, new CopysetError('conflict', message));
}

function isFile(name: string): boolean {
  return !`/${name}`.endsWith('/');
}

function currentOf<Version extends SourceVersion>(versions: readonly Version[]): Version | undefined {
  return versions.at(-1)?.isDeleteMarker ? undefined : versions.at(-1);
}

async function importObject(job: RunningImport, listed: Listed, heldBack?: CopysetError): Promise<CopyResult> {
  const { source, target, progress, lastFiles } = job;
  const { name, versions, problem } = listed;
  if (problem !== undefined) {
    const directory = { from: source.urlOf(name), to: printS3Location(target), bytes: 0 };
    progress.fail(directory, { code: 'access.denied', message: problem });
    return 'failed';
  }
  try {
    if (versions.length === 0 && (job.cache || (await lastFiles.wasRemoved(name)))) return 'done';
    const object = await compare(job, (await lastFiles.wasRemoved(name)) ? await listAgain(job, listed) : listed, {
      isLastFile: isLastFile(name),
    });
    for (const { source: version, target: copy } of object.plan.same) {
      if (version.isDeleteMarker || job.record?.has(entryOf(object, version))) continue;
      job.record?.set(entryOf(object, version), unknownTags);
      if (copy.origin !== '') lastFiles.noteUnrecorded(name);
    }
    // The failure of a tag or a lock must not keep newer versions from being copied.
    for (const update of job.cache ? [] : [updateTags, updateLocks])
      await update(job, object).catch(async (error: unknown) => {
        if (!isSourceChanged(error)) await reportFailure(job, listed, error);
      });
    const result = versions.length === 0 ? 'done' : await updateContent(job, object, heldBack);
    const deletion = await findGone(job, object);
    if (deletion === undefined) return result;
    if (job.isKept(name)) job.findings.add('gone', printS3Location(object.path));
    else job.deletions.push(deletion);
    return result;
  } catch (error) {
    // An object that changed at the source is not a failure here, because `findChanges` reports it.
    if (isSourceChanged(error)) job.skipped.add(name);
    else await reportFailure(job, listed, error);
    return 'failed';
  }
}

async function updateContent(job: RunningImport, object: Comparison, heldBack?: CopysetError): Promise<CopyResult> {
  const { progress, findings, options, lastFiles, record } = job;
  const { name, path, versions, held } = object;
  const marker = await lastFiles.ownMarker(object);
  const usesRecord = marker === undefined && !lastFiles.mayBeRemoved(name);
  const wasCopied = (version: SourceVersion) => usesRecord && record?.has(entryOf(object, version)) === true;
  const { plan: left, isDeleted } = withoutDeleted(object.plan, held, wasCopied);
  const plan = mayOverwrite(job, object) ? object.plan : left;
  const isHidden = isDeleted || plan.hiding.length > 0;
  const finding = plan.conflict !== undefined ? 'conflict' : isHidden ? 'hidden' : undefined;
  if (finding !== undefined && marker === undefined) {
    if (!mayOverwrite(job, object)) {
      findings.add(options.overwrite ? 'newer' : finding, printS3Location(path));
      return keep(job, object);
    }
    findings.add('overwritten', printS3Location(path));
  }
  const copy = currentCopyOf(object);
  const isRewritten = plan.missing.length === 0 && copy !== undefined && marker !== undefined;
  if (plan.missing.length === 0 && plan.hiding.length === 0 && !isRewritten) return keep(job, object);

  if (heldBack !== undefined && currentOf(versions) !== undefined) throw heldBack;
  if (job.cache || currentOf(held) !== undefined) await lastFiles.removeAround(name, versions);
  const missing = isRewritten ? versions.slice(-1) : plan.missing;
  progress.skip(bytesOf(versions) - bytesOf(missing), missing.length === 0);
  if (missing.length === 0) await deleteVersions(job, object, plan.hiding);
  else {
    const outcome = await copyMissing(job, object, missing);
    const ends = { from: job.source.urlOf(name), to: printS3Location(path) };
    progress.finish(ends, outcome, options.dryRun ? 'to copy' : 'copied');
    // The history should be that of the source. If a lock or a policy keeps these versions, they do no harm.
    const spare = isRewritten ? [...(copy.origin === '' ? [] : [copy]), ...plan.hiding] : marker ? [marker] : [];
    await deleteVersions(
      job,
      object,
      spare.filter(({ versionId }) => versionId !== 'null'),
    ).catch(throwIfBug);
  }
  lastFiles.noteImported(name, Number.POSITIVE_INFINITY);
  return 'done';
}

function entryOf({ path }: Comparison, version: SourceVersion): string {
  return versionEntry(path, originOf(version, path));
}

/** The copy of the source's current version, unless a client has written another version over it. */
function currentCopyOf({ versions, held, plan }: Comparison) {
  const pair = plan.same.at(-1);
  if (pair === undefined || pair.source !== currentOf(versions)) return undefined;
  return held.findLast(({ isDeleteMarker }) => !isDeleteMarker)?.versionId === pair.target.versionId
    ? pair.target
    : undefined;
}

/** Leaves an object as it is. A folder must not get its last file if a client has changed one of its files. */
function keep({ progress, lastFiles }: RunningImport, object: Comparison): CopyResult {
  const { name, versions, held, plan } = object;
  progress.skip(bytesOf(versions), true);
  const copy = currentOf(held) && currentCopyOf(object);
  const last = plan.same.at(-1)?.target;
  const imported = last?.isDeleteMarker ? last : copy?.origin ? copy : undefined;
  lastFiles.noteImported(name, imported?.modifiedAtMs ?? 0);
  return copy === undefined && currentOf(versions) !== undefined ? 'failed' : 'done';
}

async function deleteVersions(
  { transfer, options }: ImportJob,
  { path }: Comparison,
  versions: readonly SourceVersion[],
) {
  for (const { versionId } of options.dryRun ? [] : versions) await transfer.client.delete(path, { versionId });
}

/** Copies the tags that have changed at the source since the last import, because that makes no new version. */
async function updateTags(job: ImportJob, object: Comparison): Promise<void> {
  const { source, transfer, options, findings, record } = job;
  const { name, path, plan } = object;
  for (const pair of plan.same) {
    if (pair.source.isDeleteMarker) continue;
    const version = versionOption(job, pair.target);
    const [wanted, present] = await Promise.all([
      source.tagsOf(name, pair.source),
      transfer.client.getTags(path, version).catch(unlessUnsupported).catch(unlessDenied),
    ]);
    if (wanted === undefined || present === undefined) continue;
    const entry = entryOf(object, pair.source);
    if (textOf(wanted) === textOf(present)) record?.set(entry, textOf(wanted));
    if (textOf(wanted) === textOf(present) || (!options.overwrite && record?.is(entry, textOf(wanted)))) continue;
    // Tags have no dates, so nothing says which half has changed them.
    if (!options.dryRun && !options.isOtherHalf) await transfer.client.putTags(path, wanted, version);
    if (!options.isOtherHalf) record?.set(entry, textOf(wanted));
    findings.add(options.isOtherHalf ? 'otherTags' : 'retagged', printS3Location(path));
  }
}

function textOf(tags: S3Tags): string {
  return JSON.stringify(Object.entries(tags).map(String).toSorted());
}

/**
 * Copies the missing versions in order. Each write is conditional on the target still having the expected current
 * version.
 */
async function copyMissing(
  job: ImportJob,
  object: Comparison,
  missing: readonly SourceVersion[],
): Promise<{ readonly bytes: number; readonly resumedBytes: number; readonly etag: string }> {
  const { source, transfer, options, findings, cache, encrypted } = job;
  const { name, path, held } = object;
  if (options.dryRun) {
    transfer.onBytes(bytesOf(missing));
    for (const version of missing) noteNewLock(job, object, version, await lockToCopy(job, name, version));
  }
  let current = currentOf(held)?.etag;
  let resumedBytes = 0;
  for (const version of options.dryRun ? [] : missing) {
    const condition: S3Condition = current === undefined ? { ifNoneMatch: '*' } : { ifMatch: current };
    if (version.isDeleteMarker) {
      await transfer.client.delete(path, current === undefined ? {} : { ifMatch: current });
      current = undefined;
      continue;
    }
    const origin = originOf(version, path);
    const onSecondRead = (bytes: number) => findings.addSecondRead(bytes);
    const [lock, isCache] = [await lockToCopy(job, name, version), cache !== undefined];
    const copy = { source, name, version, target: path, origin, condition, lock, encrypted, isCache, onSecondRead };
    const copied = await store(job, copy).catch(async (error: unknown) => {
      if (!cache || !isCopysetError(error) || error.details.s3 !== 'QuotaExceeded') throw error;
      // `freeQuota` could not see the quota. The old copy goes only if that leaves enough room for the new one.
      const [old] = held;
      if (!old?.origin || old.bytes < version.bytes) throw withHint(error, quotaHint);
      await transfer.client.delete(path, { ifMatch: old.etag });
      return await store(job, { ...copy, condition: { ifNoneMatch: '*' } });
    });
    noteNewLock(job, object, version, lock);
    // A file in HDFS can return by a rename, and must then replace its successor.
    for (const old of source.hasVersions ? [] : held) job.record?.forget(versionEntry(path, old.origin));
    job.record?.set(entryOf(object, version), copied.tags === undefined ? unknownTags : textOf(copied.tags));
    current = copied.etag;
    resumedBytes += copied.resumedBytes;
  }
  return { bytes: bytesOf(missing), resumedBytes, etag: current ?? '' };
}

/**
 * Copies a version, and recovers from a lost response. The retry of a conditional write then fails, because the first
 * attempt has already stored the object.
 */
async function store(job: ImportJob, copy: VersionCopy): Promise<Copied> {
  try {
    return await copyVersion(copy, job.transfer);
  } catch (error) {
    if (!isCopysetError(error, 'precondition_failed')) throw error;
    const stored = await readStored(job, { name: copy.name, versions: [copy.version] }).catch(throwIfBug);
    if (!stored || stored.origin !== copy.origin) throw error;
    return { etag: stored.etag, resumedBytes: 0 };
  }
}
