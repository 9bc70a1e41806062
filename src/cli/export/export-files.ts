/**
 * Writes the current version of each object to a file with the same name. A file that has the size and modification
 * time of its object is complete, so a repeated run resumes the export and copies only what has changed. A file is not
 * replaced if no export wrote it, or if it has been modified since.
 */
import { eachBounded } from '../../base/async/promises.ts';
import { isCopysetError } from '../../base/errors.ts';
import {
  type ImportSource,
  isSourceChanged,
  type SourceObject,
  type SourceVersion,
} from '../../clients/transfer/source.ts';
import type { Findings } from '../import/findings.ts';
import { findChanges } from '../import/import-objects.ts';
import type { ListingFile } from '../import/sorted-listing.ts';
import { toCommandError } from '../report-error.ts';
import { prefixBelow, type S3Location } from '../s3-location.ts';
import { endsAll } from '../transfer/run-transfers.ts';
import type { TransferProgress } from '../transfer/transfer-progress.ts';
import type { ExportedFiles } from './exported-files.ts';
import { type FileTarget, type Named, withFileNames } from './file-target.ts';

export type ExportJob = {
  readonly source: ImportSource;
  readonly from: S3Location;
  readonly target: FileTarget;
  readonly exported: ExportedFiles;
  readonly progress: TransferProgress;
  readonly findings: Findings;
  readonly parallel: number;
  readonly dryRun: boolean;
  /** Whether to replace files that other programs have written. */
  readonly overwrite: boolean;
};

type CurrentObject = { readonly name: string; readonly version: SourceVersion; readonly isDirectory: boolean };

export async function exportFiles(job: ExportJob, listing: ListingFile): Promise<void> {
  const { source, target, progress, parallel } = job;
  const expect = (object: SourceObject) => {
    const version = currentOf(object);
    if (version !== undefined) progress.expect(version);
  };
  await listing.write(source.objects(), expect);
  const bounds = { atOnce: parallel, maxBytes: parallel, bytesOf: () => 1 };
  const files = withFileNames(currentObjects(listing), target.forbidden);
  await eachBounded(files, bounds, (named) => exportObject(job, named));
  if (!job.dryRun) await findChanges(job, listing);
}

/** Returns the current version of an object, or undefined for the directory marker of the exported prefix itself. */
function currentOf({ name, versions: [version] }: SourceObject): SourceVersion | undefined {
  return name === '' && version?.bytes === 0 ? undefined : version;
}

async function* currentObjects(listing: ListingFile): AsyncGenerator<CurrentObject> {
  for await (const object of listing.read()) {
    const version = currentOf(object);
    if (version === undefined) continue;
    yield { name: object.name, version, isDirectory: object.name.endsWith('/') && version.bytes === 0 };
  }
}

async function exportObject(job: ExportJob, { item, file, isRenamed }: Named<CurrentObject>): Promise<void> {
  const { source, from, target, exported, progress, findings, dryRun, overwrite } = job;
  const { name, version, isDirectory } = item;
  const object = { from: source.urlOf(name), to: target.urlOf(file) };
  try {
    if (isRenamed) findings.add('renamed', object.from);
    if (isDirectory && !isRenamed) {
      if (!dryRun) await target.makeDirectory(file);
      return progress.skip(0, true);
    }
    const found = await target.find(file);
    if (found?.bytes === version.bytes && found.modifiedAtMs === version.modifiedAtMs) {
      if (!dryRun) exported.add(object.to, found);
      return progress.skip(version.bytes, true);
    }
    if (found !== undefined && !exported.has(object.to, found)) {
      findings.add(overwrite ? 'overwritten' : 'conflict', object.to);
      if (!overwrite) return progress.skip(version.bytes, true);
    }
    const path = { bucket: from.bucket, key: prefixBelow(from.key) + name };
    const outcome = { bytes: version.bytes, resumedBytes: 0, etag: version.etag };
    if (dryRun) {
      progress.advance(version.bytes);
      return progress.finish(object, outcome, 'to copy');
    }
    const { state, resumedBytes } = await target.write(file, { source, path, name, version, replaces: found });
    exported.add(object.to, state);
    progress.finish(object, { ...outcome, resumedBytes });
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (endsAll(error)) throw error;
    if (isCopysetError(error, 'already_exists')) return findings.add('conflict', object.to);
    // `findChanges` reports objects that changed at the source during the export.
    if (isSourceChanged(error) || isCopysetError(error, 'precondition_failed')) return;
    progress.fail({ ...object, bytes: version.bytes }, error);
  }
}
