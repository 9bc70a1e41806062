/**
 * Copies the objects of a source that the target does not have yet, and what changed since the last import. A repeated
 * run is therefore also how an interrupted import continues.
 */
import { eachBounded, mapBounded } from '../../base/async/promises.ts';
import { isCopysetError, toCopysetError } from '../../base/errors.ts';
import type { S3Condition, S3Path, S3Tags } from '../../s3-client/client.ts';
import { prefixBelow, printRemote, type RemoteLocation } from '../s3-location.ts';
import { endsAll } from '../transfer/run-transfers.ts';
import type { TransferContext } from '../transfer/transfer.ts';
import type { TransferProgress } from '../transfer/transfer-progress.ts';
import { copyVersion, type ObjectPlan, planObject, type TargetVersion, type VersionCopy } from './copy-version.ts';
import type { Findings } from './findings.ts';
import { objectsWithVersions } from './s3-objects.ts';
import { joinByName, type ListingFile } from './sorted-listing.ts';
import {
  type ImportSource,
  isSourceChanged,
  originOf,
  readOrigin,
  type SourceObject,
  type SourceVersion,
} from './source.ts';

type ImportOptions = {
  /** Deletes imported objects that the source no longer has. */
  readonly delete: boolean;
  /** Replaces objects that clients wrote in the target. */
  readonly overwrite: boolean;
  readonly dryRun: boolean;
};

export type ImportJob = {
  readonly source: ImportSource;
  readonly target: RemoteLocation;
  /** `missing`: in a dry run before the first import. */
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
  const existing =
    job.targetState !== 'missing'
      ? objectsWithVersions(transfer.client, target.bucket, prefixBelow(target.key))
      : nothing();
  const atOnce = transfer.pieces.capacity;
  const bounds = { atOnce, maxBytes: atOnce, bytesOf: () => 1 };
  await eachBounded(joinByName(listing.read(), existing), bounds, ({ name, left, right }) =>
    importObject(job, name, { versions: left?.versions ?? [], existing: right?.versions ?? [] }),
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

async function importObject(
  job: ImportJob,
  name: string,
  { versions, existing }: { readonly versions: readonly SourceVersion[]; readonly existing: readonly SourceVersion[] },
): Promise<void> {
  const { source, target, progress, findings, options } = job;
  const path = { bucket: target.bucket, key: prefixBelow(target.key) + name };
  const object = { from: source.urlOf(name), to: printRemote(path) };
  try {
    const held = await mapBounded(existing, parallelVersions, (version) => withOriginOf(job, { name, path }, version));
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
    await deleteGone(job, path, { versions, held, plan });
  } catch (thrown) {
    const error = toCopysetError(thrown);
    if (endsAll(error)) throw error;
    if (isCopysetError(error, 'precondition_failed')) return findings.add('conflict', object.to);
    if (isSourceChanged(error)) return; // `findChanges` reports it
    progress.fail({ ...object, bytes: bytesOf(versions) }, error);
  }
}

/** Servers without versioning do not know the parameter. */
function versionOption({ targetState }: ImportJob, { versionId }: SourceVersion) {
  return targetState === 'with versions' ? { versionId } : {};
}

async function withOriginOf(
  job: ImportJob,
  { name, path }: Pick<Missing, 'name' | 'path'>,
  version: SourceVersion,
): Promise<TargetVersion> {
  if (version.isDeleteMarker) return { ...version, origin: '' };
  const object = await job.transfer.client.head(path, versionOption(job, version));
  return { ...version, origin: readOrigin(object, { source: job.source, name, target: path }) };
}

/** Tags can change without a new version. */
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
      transfer.client.getTags(path, version),
    ]);
    if (wanted === undefined || textOf(wanted) === textOf(present)) continue;
    if (!options.dryRun) await transfer.client.putTags(path, wanted, version);
    findings.add('retagged', printRemote(path));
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
  findings.add(options.overwrite ? 'overwritten' : 'hidden', printRemote(path));
  if (!options.overwrite || options.dryRun) return;
  for (const { versionId } of hiding) await transfer.client.delete(path, { versionId });
}

/** Handles objects and old versions that an import stored and the source no longer has. */
async function deleteGone(
  { source, transfer, options, findings }: ImportJob,
  path: S3Path,
  { versions, held, plan }: Comparison,
): Promise<void> {
  const isGone = versions.length === 0;
  const newest = held.at(-1);
  const isOurs = newest !== undefined && newest.origin !== '';
  if (source.hasVersions ? plan.gone.length === 0 : !(isGone && isOurs)) return;
  findings.add(options.delete ? 'deleted' : 'gone', printRemote(path));
  if (!options.delete || options.dryRun) return;
  if (!source.hasVersions) return transfer.client.delete(path, { ifMatch: newest?.etag ?? '' });
  const isAllImported = held.every(({ origin, isDeleteMarker }) => isDeleteMarker || origin !== '');
  for (const { versionId } of isGone && isAllImported ? held : plan.gone)
    await transfer.client.delete(path, { versionId });
}

type Missing = {
  readonly name: string;
  readonly path: S3Path;
  readonly missing: readonly SourceVersion[];
  readonly newest: TargetVersion | undefined;
};

/** Each write has the condition that the current version is still the expected one. */
async function copyMissing(
  { source, transfer, options }: ImportJob,
  { name, path, missing, newest }: Missing,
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

/** After a lost response, the repeated request finds the object that the first one stored. */
async function storedBefore(error: unknown, copy: VersionCopy, { client }: TransferContext) {
  if (!isCopysetError(error, 'precondition_failed')) throw error;
  const object = await client.head(copy.target).catch(() => {
    throw error;
  });
  if (readOrigin(object, copy) !== copy.origin) throw error;
  return { etag: object.etag, resumedBytes: 0 };
}
