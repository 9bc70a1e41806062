/**
 * The order in which a copy writes checkpoints. The store judges them by the order of their writes, and a
 * job that finds a last file assumes that the checkpoint is whole. So:
 *
 * 1. Other files are copied first, in parallel.
 * 2. With `remove`, the target loses its old last file before a shard is written, if the source has one to replace it.
 * 3. Last files follow when their run has been copied, one at a time and by ascending step. A checkpoint that is one
 *    object is its own last file. An unchanged one is written again if it is older than a file that it must follow.
 * 4. No last file is written after one of its shards has failed or was left out.
 *
 * Nothing is recorded, because the next attempt sees from the target's dates what an interrupted one has left to do.
 */
import { type CallOptions, throwIfAborted } from '../async/abort.ts';
import { eachBounded } from '../async/promises.ts';
import { CopysetError } from '../errors.ts';
import type { CheckpointLayout } from './contract.ts';
import { type FileRole, fileRoles } from './file-roles.ts';

export type CopiedFile = {
  /** The whole key in the target bucket, or the path of a target file. */
  readonly key: string;
  /** When the source was written. It orders equal steps, and reveals overwrites and rollbacks. */
  readonly modifiedAtMs?: number | undefined;
  /** Whether the copy gets the date of its source, so that the order of the steps does not depend on the writes. */
  readonly keepsDate?: boolean;
};

/** A file's place in the order of the copy. */
export type CopyPosition = {
  /** The path of the checkpoint to which the file belongs, if any. */
  readonly checkpoint: string | undefined;
  readonly isLastFile: boolean;
  /** Whether the source has a last file for that checkpoint. */
  readonly hasLastFile: boolean;
  /** An unchanged target must be written again if it is older than this. It is infinite after `remove`. */
  readonly notBeforeMs: number;
  /**
   * Compares the date of an unchanged target with `notBeforeMs`. But the answer is no if the source has saved a lower
   * step or a shard since that date. That is a rollback or an overwrite, which must stay visible.
   */
  readonly mustRewrite: (targetAtMs: number) => boolean;
  /** Must be awaited before a last file or a replacement. If it rejects, the file has failed with that error. */
  readonly beforeWrite: () => Promise<void>;
};

/** `failed` covers every file that the target lacks afterwards. `keptAtMs` is the date of an unchanged target, or 0. */
export type CopyResult = 'written' | 'failed' | { readonly keptAtMs: number };

export type OrderedCopy<T> = CallOptions & {
  /** The target's rules. Well-known names count where none matches. */
  readonly layouts: readonly CheckpointLayout[];
  readonly atOnce: number;
  readonly describe: (item: T) => CopiedFile;
  /** Called once for each item. It reports its own failure. A rejection ends the whole copy. */
  readonly copy: (item: T, position: CopyPosition) => Promise<CopyResult>;
  /** Removes this last file from the target, if it is there and `copy` would be allowed to replace it. */
  readonly remove?: ((lastFile: T) => Promise<void>) | undefined;
  /** Called, a few times at most, if the source's dates suggest an overwrite or a rollback which the copy hides. */
  readonly onDoubt?: ((text: string) => void) | undefined;
};

/** The store does not judge a larger run. It is probably a data set, and is copied in parallel. */
const maxCheckpoints = 20_000;
/** How far the listing is read ahead to find a last file. Beyond that, the old one stays while shards change. */
const maxReadAhead = 20_000;
const maxDoubts = 10;
/** Files that were written at almost the same time come from a copy rather than from training. */
const clearlyLaterMs = 2000;

/** Copies a listing of any length. The files below each folder must be adjacent, as they are in any sorted listing. */
export async function copyInOrder<T>(items: AsyncIterable<T> | Iterable<T>, how: OrderedCopy<T>): Promise<void> {
  const bounds = { atOnce: how.atOnce, maxBytes: how.atOnce, bytesOf: () => 1 };
  await eachBounded(new Schedule(how).jobsFor(items), bounds, (job) => job(), how);
}

/** A job waits only for jobs that began before it, so any number of them may run at once. */
type Job = () => Promise<void>;

type File<T> = CopiedFile & { readonly item: T; readonly role: FileRole; readonly folders: readonly Folder<T>[] };

type LastPosition<T> = Pick<CopyPosition, 'notBeforeMs' | 'mustRewrite'> & { readonly folder: Folder<T> };

/** What is known about everything below a folder. A checkpoint that is one object counts as a folder, too. */
class Folder<T> {
  readonly path: string;
  step: number | undefined;
  readonly lastFiles: File<T>[] = [];
  /** The checkpoints directly below it. It is undefined if they are too many. */
  run: Folder<T>[] | undefined = [];
  readonly pending = new Set<Promise<void>>();
  removal: Promise<void> | undefined;
  /** The key of a file that was not copied. */
  missing: string | undefined;
  /** The newest date in the target. It is infinite once this copy has written a file. */
  targetMs = 0;
  sourceMs = 0;

  constructor(path: string) {
    this.path = path;
  }
}

class Schedule<T> {
  readonly #how: OrderedCopy<T>;
  /** The folders that contain the current key, from the outside in. */
  readonly #open = [new Folder<T>('')];
  readonly #jobs: Job[] = [];
  #hasEnded = false;
  #doubts = 0;

  constructor(how: OrderedCopy<T>) {
    this.#how = how;
  }

  async *jobsFor(items: AsyncIterable<T> | Iterable<T>): AsyncGenerator<Job> {
    const roleOf = fileRoles(this.#how.layouts);
    for await (const item of items) {
      const file = this.#how.describe(item);
      this.#closeAround(file.key);
      if (this.#jobs.length >= maxReadAhead || !this.#isInCheckpoint()) yield* this.#jobs.splice(0);
      this.#add(item, file, roleOf(file.key));
      if (!this.#isInCheckpoint()) yield* this.#jobs.splice(0);
    }
    this.#closeAround(undefined);
    yield* this.#jobs;
  }

  #isInCheckpoint(): boolean {
    return this.#open.some(({ step }) => step !== undefined);
  }

  #add(item: T, described: CopiedFile, role: FileRole): void {
    const { key, modifiedAtMs = 0 } = described;
    for (let at = key.indexOf('/', this.#open.at(-1)?.path.length); at >= 0; at = key.indexOf('/', at + 1))
      this.#open.push(new Folder(key.slice(0, at + 1)));
    if (role.last?.of === key) this.#open.push(new Folder(key));
    const folders = [...this.#open];
    const file = { ...described, item, role, folders };
    for (const folder of folders) {
      folder.step ??= role.checkpoints.find(({ path }) => path === folder.path)?.step;
      folder.sourceMs = Math.max(folder.sourceMs, key.endsWith('/') ? 0 : modifiedAtMs);
    }
    const owner = folders.find(({ path }) => path === role.last?.of);
    if (owner === undefined || owner.lastFiles.length >= maxReadAhead) this.#queue([], () => this.#copy(file));
    else owner.lastFiles.push(file);
    if (role.last?.of === key) this.#close();
  }

  #closeAround(key: string | undefined): void {
    while (this.#open.length > 0 && !key?.startsWith(this.#open.at(-1)?.path ?? '')) this.#close();
  }

  #close(): void {
    const folder = this.#open.at(-1) as Folder<T>;
    const { run = [] } = folder;
    folder.run = undefined;
    folder.lastFiles.sort(byRank);
    this.#queueRun(folder, run);
    this.#open.pop();
    const parent = this.#open.at(-1);
    let alone = [folder];
    if (folder.step !== undefined && parent?.run !== undefined) {
      if (parent.run.push(folder) <= maxCheckpoints) return;
      alone = parent.run;
      parent.run = undefined;
    }
    for (const each of alone) if (each.lastFiles.length > 0) this.#queue([...each.pending], () => this.#finish([each]));
  }

  #queueRun({ pending }: Folder<T>, run: Folder<T>[]): void {
    run.sort((left, right) => (left.step ?? 0) - (right.step ?? 0) || finishedMs(left) - finishedMs(right));
    const [highest, ...lower] = run.filter(({ lastFiles }) => lastFiles.length > 0).reverse();
    if (highest === undefined) return;
    const keepsDates = run.every(({ lastFiles }) => lastFiles.every(({ keepsDate }) => keepsDate));
    // Steps that keep their dates need no order. The highest comes first, for a job that starts during the copy.
    this.#queue([...pending], () => this.#finish(keepsDates ? [highest] : run));
    const afterHighest = [...pending].slice(-1);
    if (keepsDates) for (const each of lower) this.#queue(afterHighest, () => this.#finish([each]));
  }

  #queue(after: readonly Promise<void>[], work: Job): void {
    const folders = [...this.#open];
    const { promise, resolve } = Promise.withResolvers<void>();
    for (const { pending } of folders) pending.add(promise);
    this.#jobs.push(async () => {
      try {
        await Promise.all(after);
        await work();
      } catch (error) {
        this.#hasEnded = true;
        throw error;
      } finally {
        for (const { pending } of folders) pending.delete(promise);
        resolve();
      }
    });
  }

  async #finish(run: Folder<T>[]): Promise<void> {
    let belowMs = 0;
    let newest: Folder<T> | undefined;
    for (const folder of run) {
      for (const file of folder.lastFiles) {
        const notBeforeMs = folder.step === undefined ? 0 : Math.max(belowMs, folder.targetMs);
        const sourceMs = Math.max(folder.sourceMs, newest === undefined ? 0 : finishedMs(newest));
        const mustRewrite = (atMs: number) =>
          atMs < notBeforeMs && (atMs < folder.targetMs || sourceMs <= Math.max(atMs, finishedMs(folder)));
        await this.#copy(file, { folder, notBeforeMs, mustRewrite });
      }
      belowMs = Math.max(belowMs, folder.targetMs);
      this.#reportDoubt(folder, newest);
      if (newest === undefined || finishedMs(folder) > finishedMs(newest)) newest = folder;
    }
  }

  async #copy(file: File<T>, last?: LastPosition<T>): Promise<void> {
    if (this.#hasEnded) return;
    throwIfAborted(this.#how.signal);
    // A folder marker is not part of a checkpoint.
    const folders = file.key.endsWith('/') ? [] : file.folders;
    const beforeWrite = async () => {
      if (last?.folder.missing !== undefined) throw heldBack(last.folder.missing);
      for (const folder of folders) {
        if (folder.step === undefined || folder.lastFiles.at(-1) === file) continue;
        folder.removal ??= this.#removeAfter(file, folder);
        await folder.removal;
      }
    };
    const numbered = folders.filter(({ step }) => step !== undefined);
    const finished = numbered.findLast(({ lastFiles }) => lastFiles.length > 0);
    const result = await this.#how.copy(file.item, {
      checkpoint: (finished ?? numbered.at(-1))?.path,
      isLastFile: last !== undefined,
      hasLastFile: finished !== undefined,
      notBeforeMs: last?.notBeforeMs ?? 0,
      mustRewrite: last?.mustRewrite ?? (() => false),
      beforeWrite,
    });
    for (const folder of folders) {
      if (result === 'failed') folder.missing ??= file.key;
      else folder.targetMs = Math.max(folder.targetMs, result === 'written' ? Infinity : result.keptAtMs);
    }
  }

  /** Removes the last files that follow this file, which are all of them if it is a shard. */
  async #removeAfter(file: File<T>, folder: Folder<T>): Promise<void> {
    const { lastFiles } = folder;
    for (const { item } of lastFiles.slice(lastFiles.indexOf(file) + 1).reverse()) {
      folder.targetMs = Infinity;
      await this.#how.remove?.(item);
    }
  }

  #reportDoubt(folder: Folder<T>, lower: Folder<T> | undefined): void {
    const { path, step, missing, targetMs, sourceMs } = folder;
    if (step === undefined || missing !== undefined || targetMs !== Infinity || finishedMs(folder) === 0) return;
    const report = (finding: string, advice: string) => {
      if (this.#doubts++ < maxDoubts) this.#how.onDoubt?.(`The source of ${path} ${finding}. ${advice}.`);
    };
    const laterMs = finishedMs(folder) + clearlyLaterMs;
    if (sourceMs > laterMs)
      report(
        'has a file that is newer than its last file',
        'The copy counts as complete, so delete it if a job has overwritten a part of the source',
      );
    if (lower !== undefined && finishedMs(lower) > laterMs)
      report(
        `is older than that of ${lower.path}`,
        'The copy counts as the later checkpoint, so delete it if the run was rolled back',
      );
  }
}

function byRank<T>(left: File<T>, right: File<T>): number {
  const rankOf = ({ role }: File<T>) => role.last?.rank ?? 0;
  return rankOf(left) - rankOf(right) || (left.modifiedAtMs ?? 0) - (right.modifiedAtMs ?? 0);
}

function finishedMs<T>({ lastFiles }: Folder<T>): number {
  return lastFiles.at(-1)?.modifiedAtMs ?? 0;
}

function heldBack(missing: string): CopysetError {
  const problem = `not copied, because it marks its folder as complete, and ${missing} has failed or was left out`;
  return new CopysetError('conflict', `${problem}; copy that file too, or exclude this one`);
}
