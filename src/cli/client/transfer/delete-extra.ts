/**
 * Implements `sync --delete`, which deletes files or objects that exist only in the target. It runs only if every copy
 * has succeeded.
 */

import { existsSync } from 'node:fs';
import { access, lstat, opendir, unlink } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import type { CommandContext } from '../../../clients/terminal/command.ts';
import { isMark } from '../../../contracts/checkpoints/commit-keys.ts';
import { DeleteOrder, lastFileStays } from '../../../contracts/checkpoints/last-files/delete-order.ts';
import { foldersAround } from '../../../contracts/checkpoints/last-files/names.ts';
import { toCommandError } from '../../common/report-error.ts';
import { prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import type { TransferProgress } from '../../common/transfer-progress.ts';
import { isInCommitFolder, keptCheck } from './commits.ts';
import { localFiles } from './local-files.ts';
import { removeEmptyTree } from './path-conflicts.ts';
import type { TransferPlan } from './plan-transfers.ts';

/** The names that exist in the source of a sync, relative to the source's directory or prefix. */
export class SourceNames {
  readonly #files = new Set<string>();
  /** The directory names. They end with a slash, like the empty objects that some clients create for directories. */
  readonly #directories = new Set(['']);
  readonly #skipped = new Set<string>();

  #hasContent = false;

  /** Whether the source has anything to copy, apart from the markers of directories. */
  get hasContent(): boolean {
    return this.#hasContent;
  }

  add(name: string): void {
    this.#hasContent ||= name !== '' && !name.endsWith('/');
    this.#note(name);
  }

  /** Records a name that exists in the source but was not copied, such as a link to a directory. */
  addSkipped(name: string): void {
    this.#note(name);
    this.#skipped.add(name);
  }

  mayHave(name: string): boolean {
    if (this.#files.has(name) || this.#directories.has(name)) return true;
    return parentsOf(name).some((parent) => this.#skipped.has(parent));
  }

  /** Whether a parent of the name is a file or object in the source, as with the name `run/1` and the object `run`. */
  isBelowFile(name: string): boolean {
    return parentsOf(name).some((parent) => this.#files.has(parent));
  }

  #note(name: string): void {
    this.#files.add(name);
    for (const parent of parentsOf(name)) this.#directories.add(`${parent}/`);
  }
}

function parentsOf(name: string): string[] {
  return [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index));
}

export const nothingDeleted = 'Nothing was deleted, because there were errors. Fix them, or use --exclude.';

/** A download to `path` that waits until the files in `conflicts` are deleted. `run` reports its own failure. */
export type PostponedDownload = {
  readonly path: string;
  readonly conflicts: readonly string[];
  readonly run: () => Promise<unknown>;
};

/** The time of the last status change is left out, because deleting another hard link changes it. */
export async function fileAtStake(path: string): Promise<unknown> {
  const found = await lstat(path).catch(() => undefined);
  return [path, found?.size, found?.mtimeMs];
}

export function objectAtStake(name: string, object: { readonly etag?: unknown; readonly modifiedAtMs: unknown }) {
  return [name, object.etag, object.modifiedAtMs];
}

function notConfirmed(): CopysetError {
  return new CopysetError(
    'conflict',
    'kept, because it or the source changed after your answer; sync again to delete it',
  );
}

type Deletion = Pick<CommandContext, 'isConfirmed'> & {
  readonly postponed: readonly PostponedDownload[];
  readonly client: S3Client;
  readonly names: SourceNames;
  readonly dryRun: boolean;
  readonly progress: TransferProgress;
};

export async function deleteExtra(plan: TransferPlan, deletion: Deletion): Promise<void> {
  const { to } = plan;
  await (to.kind === 'local' ? deleteFiles(to.path, plan, deletion) : deleteObjects(to, plan, deletion));
}

/** A disk that is not mounted looks like a source from which everything was deleted. */
function refuseEmptySource({ from, mustWrite }: TransferPlan, { names }: Deletion): void {
  if (names.hasContent || mustWrite) return;
  const [source, advice] =
    from.kind === 'local' ? [from.path, 'Check that its disk is mounted'] : [printS3Location(from), 'Check its name'];
  const problem = `${source} has no files to copy, so --delete would delete all of the target's; nothing was deleted`;
  throw new CopysetError('request.invalid', `${problem}. ${advice}, or add --force if you mean that`);
}

const maxRememberedDirectories = 1000;

/**
 * Finds the folders that may be mount points without their disks, and reports each once. Deleting the files of a
 * directory changes its time, so one that has been empty since before an object was written did not lose them that way.
 */
function mountPointCheck({ from, mustWrite }: TransferPlan, { progress }: Deletion) {
  const known = new BoundedMap<string, Promise<number>>(maxRememberedDirectories);
  const spared = new Set<string>();
  const spares = (name: string): boolean => foldersAround(name).some((folder) => spared.has(folder));
  async function examine(name: string, writtenAtMs: number): Promise<void> {
    if (from.kind !== 'local' || mustWrite || spares(name)) return;
    for (const folder of foldersAround(name)) {
      const path = join(from.path, folder);
      if ((await known.getOrInsertComputed(path, () => emptySinceMs(path).catch(() => Infinity))) >= writtenAtMs)
        continue;
      spared.add(folder);
      const problem = 'it is empty, and older than its objects, so --delete spares them';
      const advice = 'Check that its disk is mounted. If it needs none, exclude or remove the directory';
      progress.fail({ from: path, to: path, bytes: 0 }, new CopysetError('conflict', `${problem}. ${advice}`));
    }
  }
  return { examine, spares };
}

async function emptySinceMs(path: string): Promise<number> {
  await using directory = await opendir(path);
  return (await directory.read()) === null ? (await lstat(path)).mtimeMs : Infinity;
}

/**
 * Deletes the extra files. The whole directory is read first, so that nothing is deleted if part of it is unreadable or
 * belongs to a store.
 */
async function deleteFiles(root: string, plan: TransferPlan, deletion: Deletion): Promise<void> {
  const { dryRun, progress, postponed } = deletion;
  // The target directory does not exist if nothing was downloaded.
  if (await access(root).catch(() => true)) return;
  const fail = (path: string, error: unknown) =>
    progress.fail({ from: path, to: path, bytes: 0 }, toCommandError(error));
  const extra = new Set<string>();
  const isKept = keptCheck((mark) => existsSync(join(root, mark)), deletion.progress);
  for await (const entry of localFiles(root, { filter: plan.filter, deletes: true })) {
    const { path, name } = entry;
    if (entry.kind === 'skipped' || isInCommitFolder(name)) continue;
    if (entry.kind === 'unreadable' && !entry.isLink) fail(path, entry.error);
    else if (!(await plan.directory.isAllocated(name)) && !(await isInSource(name, plan, deletion)) && !isKept(name))
      extra.add(path);
  }
  for (const { path, conflicts } of postponed) {
    const staying = conflicts.find((file) => !extra.has(file));
    if (staying !== undefined)
      fail(
        path,
        new CopysetError('request.invalid', `${staying} is in the way, and is not an extra file; move it away`),
      );
  }
  if (progress.failed > 0) return progress.note(nothingDeleted);
  if (extra.size > 0) refuseEmptySource(plan, deletion);
  const order = new DeleteOrder();
  const files = [...extra].map((path) => ({ path, key: relative(root, path) }));
  for (const { path, key } of (await Array.fromAsync(order.batches([files]))).flat()) {
    try {
      if (order.isNeeded(key)) throw new CopysetError('conflict', lastFileStays);
      if (deletion.isConfirmed?.(await fileAtStake(path)) === false) throw notConfirmed();
      if (!dryRun) await unlink(path);
      progress.deleted(path, dryRun);
    } catch (error) {
      order.stays(key);
      fail(path, error);
    }
  }
  for (const { path, run } of postponed) {
    // If the directory cannot be removed, the download reports that it is in the way.
    if (!dryRun) await removeEmptyTree(path).catch(() => undefined);
    await run();
  }
}

async function deleteObjects({ bucket, key }: S3Location, plan: TransferPlan, deletion: Deletion): Promise<void> {
  const { client, dryRun, progress } = deletion;
  const prefix = prefixBelow(key);
  const order = new DeleteOrder();
  const fail = (object: { readonly key: string }, error: CopysetError) => {
    const url = printS3Location({ bucket, key: object.key });
    order.stays(object.key);
    progress.fail({ from: url, to: url, bytes: 0 }, error);
  };
  // The listing meets the marks of a run before its steps, because their folder begins with a dot.
  const marks = new Set<string>();
  const isKept = keptCheck((mark) => marks.has(prefix + mark), deletion.progress);
  const mountPoints = mountPointCheck(plan, deletion);
  async function* extraPages() {
    for await (const { objects } of client.list(bucket, { prefix })) {
      for (const object of objects) if (isMark(object.key)) marks.add(object.key);
      const extra: { readonly key: string }[] = [];
      for (const object of objects) {
        const name = object.key.slice(prefix.length);
        if (isInCommitFolder(object.key) || !plan.filter.includes(name) || (await isInSource(name, plan, deletion)))
          continue;
        if (isKept(name)) continue;
        refuseEmptySource(plan, deletion);
        await mountPoints.examine(name, object.modifiedAtMs);
        if (deletion.isConfirmed?.(objectAtStake(name, object)) ?? true) extra.push(object);
        else fail(object, notConfirmed());
      }
      yield extra;
    }
  }
  for await (const batch of order.batches(extraPages())) {
    // A newer object also protects the older ones that were listed before it.
    const unspared = batch.filter((each) => !mountPoints.spares(each.key.slice(prefix.length)));
    const { needed = [], extra = [] } = Object.groupBy(unspared, (each) =>
      order.isNeeded(each.key) ? 'needed' : 'extra',
    );
    for (const object of needed) fail(object, new CopysetError('conflict', lastFileStays));
    const failures = dryRun ? [] : await client.deleteObjects(bucket, extra);
    for (const object of extra) {
      const failure = failures.find((each) => each.key === object.key);
      if (failure === undefined) progress.deleted(printS3Location({ bucket, key: object.key }), dryRun);
      else fail(object, failure.error);
    }
  }
}

/**
 * Whether the source has this name. MinIO omits `run/1` from its listings while an object `run` exists, so such names
 * are checked with a HEAD request.
 */
async function isInSource(name: string, { from }: TransferPlan, { client, names }: Deletion): Promise<boolean> {
  if (names.mayHave(name)) return true;
  if (from.kind === 'local' || !names.isBelowFile(name)) return false;
  try {
    await client.head({ bucket: from.bucket, key: prefixBelow(from.key) + name });
    return true;
  } catch (error) {
    if (isCopysetError(error, 'not_found')) return false;
    throw error;
  }
}
