/** Copies files in parallel, except that a last file waits for the rest of its folder. */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import { isLastFile, rankOf } from './names.ts';

/** `failed` covers every file that the target lacks afterwards, or has with other content. */
export type CopyResult = 'done' | 'failed';

type OrderedCopy<T> = CallOptions & {
  readonly atOnce: number;
  /** How many of the `atOnce` places an item takes, from a small fraction to 1. The default is 1. */
  readonly shareOf?: ((item: T) => number) | undefined;
  readonly keyOf: (item: T) => string;
  /**
   * Called once for each item. It reports its own failure, and a rejection ends the whole copy. If `heldBack` is set,
   * it must not write the file, and fails with that error unless the target has the file already.
   */
  readonly copy: (item: T, heldBack: CopysetError | undefined) => Promise<CopyResult>;
};

/** `pending` and `failedKey` cover the subfolders, too. */
type Folder<T> = {
  readonly path: string;
  readonly lastFiles: T[];
  readonly pending: Set<Promise<void>>;
  failedKey?: string;
};

type Job = { readonly run: () => Promise<void>; readonly units: number };

/** So many small items can share one place, and so many can run in all. */
const [maxPerPlace, maxJobs] = [128, 1024];

/** Copies a listing of any length. The files below each folder must be adjacent, as they are in any sorted listing. */
export async function copyInOrder<T>(items: AsyncIterable<T> | Iterable<T>, how: OrderedCopy<T>): Promise<void> {
  const { atOnce, keyOf, shareOf = () => 1 } = how;
  const folderAt = (path: string): Folder<T> => ({ path, lastFiles: [], pending: new Set() });
  /** The folders that contain the current key, from the root inward. */
  const open = [folderAt('')];
  let hasEnded = false;

  /** A job waits only for jobs that began before it, so any number of them may run at once. */
  function jobFor(item: T, completed?: Folder<T>): Job {
    const [key, folders, earlier] = [keyOf(item), [...open], [...(completed?.pending ?? [])]];
    const { promise, resolve } = Promise.withResolvers<void>();
    for (const { pending } of folders) pending.add(promise);
    const run = async () => {
      try {
        if (earlier.length > 0) await Promise.all(earlier);
        throwIfAborted(how.signal);
        if (hasEnded) return;
        const result = await how.copy(
          item,
          completed?.failedKey === undefined ? undefined : heldBack(completed.failedKey),
        );
        // No program needs a folder marker.
        if (result === 'failed' && !key.endsWith('/')) for (const folder of folders) folder.failedKey ??= key;
      } catch (error) {
        hasEnded = true;
        throw error;
      } finally {
        for (const { pending } of folders) pending.delete(promise);
        resolve();
      }
    };
    return { run, units: Math.ceil(maxPerPlace * shareOf(item)) };
  }

  function* leaveFolders(next: string | undefined) {
    for (let folder = open.at(-1); folder && !next?.startsWith(folder.path); folder = open.at(-1)) {
      folder.lastFiles.sort((left, right) => rankOf(keyOf(left)) - rankOf(keyOf(right)));
      for (const item of folder.lastFiles) yield jobFor(item, folder);
      open.pop();
    }
  }

  async function* jobs() {
    for await (const item of items) {
      const key = keyOf(item);
      yield* leaveFolders(key);
      for (let at = key.indexOf('/', open.at(-1)?.path.length); at >= 0; at = key.indexOf('/', at + 1))
        open.push(folderAt(key.slice(0, at + 1)));
      if (isLastFile(key)) open.at(-1)?.lastFiles.push(item);
      else yield jobFor(item);
    }
    yield* leaveFolders(undefined);
  }

  const bounds = { atOnce: Math.min(maxJobs, atOnce * maxPerPlace), maxBytes: atOnce * maxPerPlace };
  await eachBounded(jobs(), { ...bounds, bytesOf: ({ units }) => units }, ({ run }) => run(), how);
}

function heldBack(failedKey: string): CopysetError {
  const problem = `not copied, because it marks its folder as complete, and ${failedKey} was not copied`;
  return new CopysetError('conflict', `${problem}; copy that file too, or exclude one of the two`);
}

/** The error for a file that must not be replaced, because the old last file of its folder may not be deleted. */
export function lastFileInTheWay(lastFile: string, cause: unknown): CopysetError {
  const problem = `not replaced, because ${lastFile} marks its folder as complete, and this key may not delete it`;
  return new CopysetError('conflict', `${problem}; allow that, or copy to a new prefix`, { cause });
}
