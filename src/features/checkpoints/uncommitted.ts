/** Finds the files of a run that lie outside all its committed checkpoints. */
import { successor } from '../../base/bytes.ts';
import { entryOf, ownFolder, parseCommitKey } from '../../contracts/checkpoints/commit-keys.ts';
import type { Uncommitted } from '../../contracts/checkpoints/contract.ts';
import { isLatestFile } from '../../contracts/checkpoints/deepspeed.ts';
import { isFolderMarker } from '../../contracts/checkpoints/folder-marker.ts';
import { type ListedVersion, listedVersionDecoder, versionsIn } from '../../store/catalog/records/version.ts';
import { type Checkpoint, type Commit, maxCommits, type RunReader } from './run-reader.ts';

/** `newBytes` is the size of those that are newer than the run's newest commit. */
export type Outside = Uncommitted & { readonly newBytes: number; readonly oldestMs: number };

type Entry = Uncommitted['entries'][number] & Pick<Outside, 'newBytes' | 'oldestMs'> & { readonly isRun: boolean };

/** Logs and data sets must not make a question about a run slow, so the search ends after this many records. */
const maxRecords = 100_000;
/** The page after a seek is small, because it probably lies in the next checkpoint. */
const recordsPerPage = { afterSeek: 4, max: 256 };
const maxEntries = 100;

/**
 * `commits` are all those of the run. A subfolder that contains another run is left out, and so is DeepSpeed's file
 * `latest`, without which its job would start from scratch.
 */
export async function findOutside(run: RunReader, commits: readonly Commit[]): Promise<Outside> {
  const entries: Uncommitted['entries'][number][] = [];
  const sum = { files: 0, bytes: 0, newBytes: 0, oldestMs: Number.POSITIVE_INFINITY, entries };
  // A commit that was not read could name any of the files.
  if (commits.length >= maxCommits || commits.some(({ header }) => !header)) return { ...sum, isPartial: true };
  const skipped = new Set(
    [ownFolder, ...commits.map(({ header }) => header?.checkpoint)].map((name) => run.folder + name),
  );
  const sinceMs = commits[0]?.modifiedAtMs ?? 0;
  const add = ({ isRun, newBytes, oldestMs, ...entry }: Entry, { isWhole }: { isWhole: boolean }) => {
    if (isRun) return;
    sum.files += entry.files;
    sum.bytes += entry.bytes;
    sum.newBytes += newBytes;
    sum.oldestMs = Math.min(sum.oldestMs, oldestMs);
    if (isWhole && entries.length < maxEntries) entries.push(entry);
  };
  let open: Entry | undefined;
  let isPartial = false;
  for await (const file of filesOutside(run, skipped)) {
    if (file === 'more') {
      isPartial = true;
      break;
    }
    const url = run.urlOf(entryOf(run.folder, file.key));
    if (open !== undefined && open.url !== url) add(open, { isWhole: true });
    open = withFile(open?.url === url ? open : undefined, { url, file, sinceMs });
  }
  if (open !== undefined) add(open, { isWhole: !isPartial });
  return { ...sum, isPartial };
}

/** Adds the other files in the folders of committed checkpoints, such as the results of an evaluation. */
export function allUncommitted(run: RunReader, outside: Outside, checkpoints: readonly Checkpoint[]): Uncommitted {
  let { files, bytes } = outside;
  const entries = [...outside.entries];
  for (const { others } of checkpoints.filter(({ hasRun }) => !hasRun)) {
    files += others.files;
    bytes += others.bytes;
    for (const { key, ...file } of others.first)
      if (entries.length < maxEntries) entries.push({ url: run.urlOf(key), files: 1, ...file });
  }
  return { files, bytes, entries, isPartial: outside.isPartial };
}

type Addition = { readonly url: string; readonly file: ListedVersion; readonly sinceMs: number };

function withFile(entry: Entry | undefined, { url, file: { key, bytes, modifiedAtMs }, sinceMs }: Addition): Entry {
  return {
    url,
    files: (entry?.files ?? 0) + 1,
    bytes: (entry?.bytes ?? 0) + bytes,
    newBytes: (entry?.newBytes ?? 0) + (modifiedAtMs > sinceMs ? bytes : 0),
    modifiedAtMs: Math.max(entry?.modifiedAtMs ?? 0, modifiedAtMs),
    oldestMs: Math.min(entry?.oldestMs ?? modifiedAtMs, modifiedAtMs),
    isRun: entry?.isRun === true || parseCommitKey(key) !== undefined,
  };
}

/** Seeks past the skipped folders. Yields `more` if it has reached its limit. */
async function* filesOutside(run: RunReader, skipped: ReadonlySet<string>): AsyncGenerator<ListedVersion | 'more'> {
  const { context, bucket, folder, call } = run;
  let { from, to } = versionsIn(bucket.id, folder);
  let previousKey = '';
  let limit = recordsPerPage.afterSeek;
  for (let records = 0; records < maxRecords;) {
    const { entries, more } = await context.kv.range({ from, to, limit }, call);
    for (const { key, value } of entries) {
      await run.step();
      const version = listedVersionDecoder.decode(value);
      const isCurrent = version.key !== previousKey && !version.isDeleteMarker;
      from = successor(key);
      previousKey = version.key;
      if (skipped.has(entryOf(folder, version.key))) continue;
      records++;
      if (isCurrent && !isFolderMarker(version) && !isLatestFile(folder, version)) yield version;
    }
    if (!more) return;
    const entry = entryOf(folder, previousKey);
    const seeks = entry.endsWith('/') && skipped.has(entry);
    if (seeks) from = versionsIn(bucket.id, entry).to;
    limit = seeks ? recordsPerPage.afterSeek : Math.min(recordsPerPage.max, 4 * limit);
  }
  yield 'more';
}
