/**
 * A large commit names a few lists, of which each overrides the earlier ones. A new commit keeps the large lists of its
 * parent, and merges the small ones with its own changes. So it reads a logarithmic number of lists, and a change is
 * written a logarithmic number of times.
 */
import { type Computation, filtering } from '../../base/async/computation.ts';
import { CopysetError } from '../../base/errors.ts';
import { type CommitDocument, type HubFile, type ListEntry, maxDocumentBytes } from './documents.ts';
import { listKey, type RepositoryPlace } from './layout.ts';

export function isFile(entry: ListEntry): entry is HubFile {
  return 'oid' in entry;
}

/** Merges two lists that are sorted by path. If both have a path, the entry of `newer` applies. */
export function* overlaying<Entry extends { readonly path: string }>(
  older: readonly Entry[],
  newer: readonly Entry[],
): Computation<Entry[]> {
  const merged: Entry[] = [];
  for (let [inOlder, inNewer] = [0, 0]; inOlder < older.length || inNewer < newer.length;) {
    const one = older[inOlder];
    const other = newer[inNewer];
    const isOlderNext = other === undefined || (one !== undefined && one.path < other.path);
    if (isOlderNext || one?.path === other.path) inOlder += 1;
    if (!isOlderNext) inNewer += 1;
    if (merged.push((isOlderNext ? one : other) as Entry) % 256 === 0) yield;
  }
  return merged;
}

/** Merges lists, of which the oldest comes first. The result still has their deletions. */
export function* merging(lists: readonly (readonly ListEntry[])[]): Computation<ListEntry[]> {
  let merged: ListEntry[] = [];
  // The small lists are merged first, so that the entries of the largest are visited only once.
  for (const list of lists.toReversed()) merged = yield* overlaying(list, merged);
  return merged;
}

/** Returns the files that remain after all these lists. */
export function* filesOfLists(lists: readonly (readonly ListEntry[])[]): Computation<HubFile[]> {
  return (yield* filtering(yield* merging(lists), isFile)) as HubFile[];
}

/** Returns how many of the parent's lists a commit keeps, if its own changes take `changeBytes` in a document. */
export function countKeptLists(lists: readonly { readonly bytes: number }[], changeBytes: number): number {
  if (lists.reduce((sum, { bytes }) => sum + bytes, changeBytes) > maxDocumentBytes) return 0;
  let [kept, mergedBytes] = [lists.length, changeBytes];
  for (const { bytes } of lists.toReversed()) {
    if (bytes > 2 * mergedBytes) break;
    kept -= 1;
    mergedBytes += bytes;
  }
  return kept;
}

type ListReader = {
  /** Resolves with undefined if the list is missing or may not be read. */
  readList(key: string, maxBytes: number): Promise<ListEntry[] | undefined>;
  readCommitAgain(): Promise<CommitDocument | undefined>;
};

/**
 * Reads lists that a commit names. Resolves with undefined if the commit has been pruned, and otherwise rejects with
 * `format.damaged` if a list is missing.
 */
export async function readLists(
  place: RepositoryPlace,
  named: CommitDocument['lists'],
  reader: ListReader,
): Promise<ListEntry[][] | undefined> {
  const lists: ListEntry[][] = [];
  for (const { folder, bytes } of named ?? []) {
    const key = listKey(place, folder);
    const list = await reader.readList(key, bytes);
    if (list !== undefined) lists.push(list);
    // A prune deletes a commit before its lists.
    else if ((await reader.readCommitAgain()) === undefined) return undefined;
    else throw missingList(key);
  }
  return lists;
}

function missingList(key: string): CopysetError {
  const problem = `${key} lists files of this commit, but it was deleted over S3 or may not be read`;
  return new CopysetError('format.damaged', `${problem}; restore it, or use a key that may read it`);
}
