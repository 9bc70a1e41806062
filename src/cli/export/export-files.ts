/**
 * Writes the current version of each object to a file with the same name. A file that has the size and modification
 * time of its object is complete, so a repeated run resumes the export and copies only what has changed. A file is not
 * replaced if no export wrote it, or if it has been modified since.
 */
import type { CheckpointLayout } from '../../base/checkpoints/contract.ts';
import { type CopyResult, type CopyTurn, copyInOrder } from '../../base/checkpoints/copy-order.ts';
import { isCopysetError } from '../../base/errors.ts';
import {
  type ImportSource,
  isSourceChanged,
  type SourceObject,
  type SourceVersion,
} from '../../clients/transfer/source.ts';
import type { Findings } from '../import/findings.ts';
import { findChanges } from '../import/import-objects.ts';
import { expectReadable } from '../import/last-files.ts';
import type { ListingFile } from '../import/sorted-listing.ts';
import { toCommandError } from '../report-error.ts';
import { prefixBelow, type S3Location } from '../s3-location.ts';
import { endsAll } from '../transfer/run-transfers.ts';
import type { TransferProgress } from '../transfer/transfer-progress.ts';
import type { ExportedFiles, FileState } from './exported-files.ts';
import { type FileTarget, type Named, withFileNames } from './file-target.ts';

export type ExportJob = {
  readonly source: ImportSource;
  readonly from: S3Location;
  readonly target: FileTarget;
  /** The checkpoint rules of the source. */
  readonly layouts: readonly CheckpointLayout[];
  readonly exported: ExportedFiles;
  readonly progress: TransferProgress;
  readonly findings: Findings;
  readonly parallel: number;
  readonly dryRun: boolean;
  /** Whether to replace files that other programs have written. */
  readonly overwrite: boolean;
};

/** `skipped` has the objects that were no longer as the source had listed them. */
type RunningExport = ExportJob & { readonly skipped: Set<string> };

type CurrentObject = { readonly name: string; readonly version: SourceVersion; readonly isDirectory: boolean };

/** `found` is remembered, because the target may be asked only once for each file. */
type Entry = Named<CurrentObject> & { found?: Promise<FileState | undefined> };

/** Files have the dates of their objects, so an unchanged one is never written again. */
const unchanged = { keptAtMs: 0 };

export async function exportFiles(given: ExportJob, listing: ListingFile): Promise<void> {
  const job: RunningExport = { ...given, skipped: new Set() };
  const { source, target, progress, parallel } = job;
  const expect = (object: SourceObject) => {
    const version = currentOf(object);
    if (version !== undefined) progress.expect(version);
  };
  await listing.write(source.objects(), expect);
  for (const text of (await source.warnings?.()) ?? []) progress.note(text);
  await copyInOrder<Entry>(withFileNames(currentObjects(listing), target.forbidden), {
    layouts: job.layouts,
    atOnce: parallel,
    describe: ({ item }) => ({ key: prefixBelow(job.from.key) + item.name, keepsDate: true }),
    copy: (entry, turn) => exportObject(job, entry, turn),
    remove: (entry) => removeLastFile(job, entry),
  });
  if (job.dryRun) return;
  await findChanges(job, listing, (name, error) =>
    progress.fail({ from: source.urlOf(name), to: target.urlOf(''), bytes: 0 }, error),
  );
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

function find(target: FileTarget, entry: Entry): Promise<FileState | undefined> {
  entry.found ??= target.find(entry.file);
  return entry.found;
}

async function removeLastFile(
  { source, target, exported, findings, overwrite }: ExportJob,
  entry: Entry,
): Promise<void> {
  const found = await find(target, entry);
  if (found === undefined) return;
  const url = target.urlOf(entry.file);
  if (!exported.has(url, found)) {
    if (!overwrite) return;
    findings.add('overwritten', url);
  }
  await expectReadable(source, entry.item.name, entry.item.version);
  await target.remove(entry.file, found);
  entry.found = Promise.resolve(undefined);
}

async function exportObject(job: RunningExport, entry: Entry, turn: CopyTurn): Promise<CopyResult> {
  const { item, file, isRenamed } = entry;
  const { source, from, target, exported, progress, findings, dryRun, overwrite } = job;
  const { name, version, isDirectory } = item;
  const object = { from: source.urlOf(name), to: target.urlOf(file) };
  try {
    if (isRenamed) findings.add('renamed', object.from);
    if (isDirectory && !isRenamed) {
      if (!dryRun) await target.makeDirectory(file);
      progress.skip(0, true);
      return unchanged;
    }
    const found = await find(target, entry);
    if (found?.bytes === version.bytes && found.modifiedAtMs === version.modifiedAtMs) {
      if (!dryRun) exported.add(object.to, found);
      progress.skip(version.bytes, true);
      return unchanged;
    }
    if (found !== undefined && !exported.has(object.to, found)) {
      findings.add(overwrite ? 'overwritten' : 'conflict', object.to);
      if (!overwrite) {
        progress.skip(version.bytes, true);
        return 'failed';
      }
    }
    const path = { bucket: from.bucket, key: prefixBelow(from.key) + name };
    const outcome = { bytes: version.bytes, resumedBytes: 0, etag: version.etag };
    if (dryRun) {
      progress.advance(version.bytes);
      progress.finish(object, outcome, 'to copy');
      return 'written';
    }
    const replacesShard = turn.hasLastFile && !turn.isLastFile && found !== undefined;
    if (replacesShard) await expectReadable(source, name, version);
    if (replacesShard || turn.isLastFile) await turn.beforeWrite();
    const { state, resumedBytes } = await target.write(file, { source, path, name, version, replaces: found });
    exported.add(object.to, state);
    progress.finish(object, { ...outcome, resumedBytes });
    return 'written';
  } catch (thrown) {
    const error = toCommandError(thrown);
    if (endsAll(error)) throw error;
    // `findChanges` reports objects that changed at the source during the export.
    const hasChanged = isSourceChanged(error) || isCopysetError(error, 'precondition_failed');
    if (error.code === 'already_exists') findings.add('conflict', object.to);
    else if (hasChanged) job.skipped.add(name);
    else progress.fail({ ...object, bytes: version.bytes }, error);
    return 'failed';
  }
}
