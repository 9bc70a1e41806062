/**
 * Copies the objects that the target does not have yet or that have changed since the last import. An interrupted
 * import is therefore resumed simply by running it again.
 */
import { eachBounded, mapBounded } from '../../base/async/promises.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { S3Condition, S3Path, S3Tags } from '../../clients/s3/client.ts';
import { copyVersion, type VersionCopy } from '../../clients/transfer/copy-version.ts';
import { unlessDenied } from '../../clients/transfer/denied.ts';
import {
  type ImportSource,
  isSourceChanged,
  originOf,
  readOrigin,
  type SourceObject,
  type SourceVersion,
  versionIdIn,
} from '../../clients/transfer/source.ts';
import type { TransferContext } from '../../clients/transfer/transfer.ts';
import { toCommandError } from '../report-error.ts';
import { prefixBelow, printS3Location, type S3Location } from '../s3-location.ts';
import { endsAll } from '../transfer/run-transfers.ts';
import type { TransferProgress } from '../transfer/transfer-progress.ts';
import type { Findings } from './findings.ts';
import { type ObjectPlan, planObject, type TargetVersion } from './plan-object.ts';
import { currentObjects, objectsWithVersions } from './s3-objects.ts';
import { joinByName, type ListingFile } from './sorted-listing.ts';

type ImportOptions = {
  /** Whether to delete imported objects that the source no longer has. */
  readonly delete: boolean;
  /** Whether to replace objects that other clients have written in the target. */
  readonly overwrite: boolean;
  readonly dryRun: boolean;
};

export type ImportJob = {
  readonly source: ImportSource;
  readonly target: S3Location;
  /** The state of the target bucket. It is `missing` only in a dry run before the first import. */
  readonly targetState: 'missing' | 'without versions' | 'with versions';
  readonly options: ImportOptions;
  readonly transfer: TransferContext;
  readonly progress: TransferProgress;
  readonly findings: Findings;
};

type Comparison = {
  readonly versions: readonly SourceVersion[];
  readonly held: readonly TargetVersion[];
  readonly plan: ObjectPlan;
};

const parallelVersions = 4;

export async function importObjects(job: ImportJob, listing: ListingFile): Promise<void> {
  const { source, target, transfer, progress } = job;
  await listing.write(source.objects(), ({ versions }) => progress.expect({ bytes: bytesOf(versions) }));
  const list = { missing: nothing, 'without versions': currentObjects, 'with versions': objectsWithVersions };
  const existing = list[job.targetState](transfer.client, target.bucket, prefixBelow(target.key));
  const atOnce = transfer.pieces.capacity;
  const bounds = { atOnce, maxBytes: atOnce, bytesOf: () => 1 };
  const deletions: Deletion[] = [];
  await eachBounded(joinByName(listing.read(), existing), bounds, async ({ name, left, right }) => {
    if (left?.problem !== undefined) {
      const directory = { from: source.urlOf(name), to: printS3Location(target), bytes: 0 };
      return progress.fail(directory, { code: 'access.denied', message: left.problem });
    }
    const deletion = await importObject(job, name, { versions: left?.versions ?? [], existing: right?.versions ?? [] });
    if (deletion !== undefined) deletions.push(deletion);
  });
  const hasFailed = progress.failed > 0;
  if (hasFailed && deletions.length > 0) progress.note('Nothing was deleted, because there were errors.');
  await eachBounded(deletions, bounds, async (deletion) =>
    hasFailed ? job.findings.add('gone', printS3Location(deletion.path)) : deleteGone(job, deletion),
  );
  if (!job.options.dryRun) await findChanges(job, listing);
}

async function* nothing(): AsyncGenerator<SourceObject> {}

/** Compares a new listing of the source with the one that was imported. */
export async function findChanges(
  { source, findings }: Pick<ImportJob, 'source' | 'findings'>,
  listing: ListingFile,
): Promise<void> {
  for await (const { name, left, right } of joinByName(listing.read(), source.objects())) {
    if (JSON.stringify(left?.versions) === JSON.stringify(right?.versions)) continue;
    const kind = left === undefined ? 'addedMeanwhile' : right === undefined ? 'deletedMeanwhile' : 'changedMeanwhile';
    findings.add(kind, source.urlOf(name));
  }
}

function bytesOf(versions: readonly SourceVersion[]): number {
  return versions.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Imports one object. Returns what --delete has to delete, because deletions wait until all objects are copied. */
async function importObject(
  job: ImportJob,
  name: string,
  { versions, existing }: { readonly versions: readonly SourceVersion[]; readonly existing: readonly SourceVersion[] },
): Promise<Deletion | undefined> {
  const { source, target, progress, findings, options } = job;
  const path = { bucket: target.bucket, key: prefixBelow(target.key) + name };
  const object = { from: source.urlOf(name), to: printS3Location(path) };
  try {
    const held = await mapBounded(existing, parallelVersions, (version) =>
      withOriginOf(job, { name, path, versions }, version),
    );
    const plan = planObject(versions, held, (version) => originOf(version, path));
    const replaces = plan.conflict !== undefined;
    if (replaces) findings.add(options.overwrite ? 'overwritten' : 'conflict', object.to);
    const missing = replaces && !options.overwrite ? [] : plan.missing;
    if (versions.length > 0) progress.skip(bytesOf(versions) - bytesOf(missing), missing.length === 0);
    if (missing.length > 0) {
      const outcome = await copyMissing(job, { name, path, missing, newest: held.at(-1) });
      progress.finish(object, outcome, options.dryRun ? 'to copy' : 'copied');
    }
    await updateTags(job, { name, path }, plan);
    await restoreHidden(job, path, plan);
    return await findGone(job, { name, path }, { versions, held, plan });
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (endsAll(error)) throw error;
    if (error.code === 'precondition_failed') findings.add('conflict', object.to);
    // An object that changed at the source is not a failure here, because `findChanges` reports it.
    else if (!isSourceChanged(error)) progress.fail({ ...object, bytes: bytesOf(versions) }, error);
    return undefined;
  }
}

/** Returns the version id as a request option, but only for a target with versioning. Other servers may not know it. */
function versionOption({ targetState }: ImportJob, { versionId }: SourceVersion) {
  return targetState === 'with versions' ? { versionId } : {};
}

async function withOriginOf(
  job: ImportJob,
  { name, path, versions }: Pick<MissingVersions, 'name' | 'path'> & Pick<Comparison, 'versions'>,
  version: SourceVersion,
): Promise<TargetVersion> {
  if (version.isDeleteMarker) return { ...version, origin: '' };
  const object = await job.transfer.client.head(path, versionOption(job, version)).catch(unlessDenied);
  // An unreadable object is treated as if another client had written it, so that it is never replaced by mistake.
  return { ...version, origin: object ? readOrigin(object, { source: job.source, name, target: path }, versions) : '' };
}

/** Updates the tags of the versions that were already imported, because tags can change without a new version. */
async function updateTags(
  job: ImportJob,
  { name, path }: { readonly name: string; readonly path: S3Path },
  { same }: ObjectPlan,
): Promise<void> {
  const { source, transfer, options, findings } = job;
  for (const pair of same) {
    if (pair.source.isDeleteMarker) continue;
    const version = versionOption(job, pair.target);
    const [wanted, present] = await Promise.all([
      source.tagsOf(name, pair.source),
      transfer.client.getTags(path, version).catch(unlessDenied),
    ]);
    if (wanted === undefined || present === undefined || textOf(wanted) === textOf(present)) continue;
    if (!options.dryRun) await transfer.client.putTags(path, wanted, version);
    findings.add('retagged', printS3Location(path));
  }
}

function textOf(tags: S3Tags): string {
  return JSON.stringify(Object.entries(tags).map(String).toSorted());
}

async function restoreHidden(
  { transfer, options, findings }: ImportJob,
  path: S3Path,
  { hiding }: ObjectPlan,
): Promise<void> {
  if (hiding.length === 0) return;
  findings.add(options.overwrite ? 'overwritten' : 'hidden', printS3Location(path));
  if (!options.overwrite || options.dryRun) return;
  for (const { versionId } of hiding) await transfer.client.delete(path, { versionId });
}

/**
 * The requests that delete an object: one for each version, or one for the current object if the source is unversioned.
 */
type Deletion = {
  readonly path: S3Path;
  readonly requests: readonly ({ readonly versionId: string } | { readonly ifMatch: string })[];
};

/** Handles objects and old versions that an import stored and the source no longer has. */
async function findGone(
  { source, options, findings }: ImportJob,
  { name, path }: Pick<MissingVersions, 'name' | 'path'>,
  { versions, held, plan }: Comparison,
): Promise<Deletion | undefined> {
  const isGone = versions.length === 0;
  const newest = held.at(-1);
  const isOurs = newest !== undefined && newest.origin !== '';
  if (source.hasVersions ? plan.gone.length === 0 : !(isGone && isOurs)) return undefined;
  // MinIO leaves `run/1` out of its listings while there is an object `run`.
  for (const { origin } of isGone ? plan.gone : []) {
    if (!(await source.has(name, versionIdIn(origin)))) continue;
    findings.add('unlisted', source.urlOf(name));
    return undefined;
  }
  if (!options.delete) {
    findings.add('gone', printS3Location(path));
    return undefined;
  }
  if (!source.hasVersions) return { path, requests: [{ ifMatch: newest?.etag ?? '' }] };
  const isAllImported = held.every(({ origin, isDeleteMarker }) => isDeleteMarker || origin !== '');
  return { path, requests: (isGone && isAllImported ? held : plan.gone).map(({ versionId }) => ({ versionId })) };
}

async function deleteGone({ transfer, options, findings, progress }: ImportJob, { path, requests }: Deletion) {
  const url = printS3Location(path);
  try {
    for (const request of options.dryRun ? [] : requests) await transfer.client.delete(path, request);
    findings.add('deleted', url);
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (endsAll(error)) throw error;
    if (error.code === 'precondition_failed') findings.add('conflict', url);
    else progress.fail({ from: url, to: url, bytes: 0 }, error);
  }
}

type MissingVersions = {
  readonly name: string;
  readonly path: S3Path;
  readonly missing: readonly SourceVersion[];
  readonly newest: TargetVersion | undefined;
};

/**
 * Copies the missing versions in order. Each write is conditional on the target still having the expected current
 * version.
 */
async function copyMissing(
  { source, transfer, options }: ImportJob,
  { name, path, missing, newest }: MissingVersions,
): Promise<{ readonly bytes: number; readonly resumedBytes: number; readonly etag: string }> {
  if (options.dryRun) transfer.onBytes(bytesOf(missing));
  let current = newest?.isDeleteMarker ? undefined : newest?.etag;
  let resumedBytes = 0;
  for (const version of options.dryRun ? [] : missing) {
    const condition: S3Condition = current === undefined ? { ifNoneMatch: '*' } : { ifMatch: current };
    if (version.isDeleteMarker) {
      await transfer.client.delete(path, current === undefined ? {} : { ifMatch: current });
      current = undefined;
      continue;
    }
    const origin = originOf(version, path);
    const copy = { source, name, version, target: path, origin, condition };
    const copied = await copyVersion(copy, transfer).catch((error: unknown) => storedBefore(error, copy, transfer));
    current = copied.etag;
    resumedBytes += copied.resumedBytes;
  }
  return { bytes: bytesOf(missing), resumedBytes, etag: current ?? '' };
}

/**
 * Recovers from a lost response. The retry of a conditional write then fails, because the first attempt has already
 * stored the object. Any other error is rethrown.
 */
async function storedBefore(error: unknown, copy: VersionCopy, { client }: TransferContext) {
  if (!isCopysetError(error, 'precondition_failed')) throw error;
  const object = await client.head(copy.target).catch(() => {
    throw error;
  });
  if (readOrigin(object, copy, [copy.version]) !== copy.origin) throw error;
  return { etag: object.etag, resumedBytes: 0 };
}
