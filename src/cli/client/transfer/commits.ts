/** What a copy must know about the commits of training runs, which docs/checkpoints.md explains. */

import { deadline, systemClock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { markKey } from '../../../contracts/checkpoints/commit-keys.ts';
import type { CheckpointPage } from '../../../contracts/checkpoints/contract.ts';
import { foldersAround, isLastFile, parentFolder } from '../../../contracts/checkpoints/last-files/names.ts';
import { prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';

/** The target has commits that the source never had, such as a trainer's own directory. So `--delete` spares them. */
export function isInCommitFolder(key: string): boolean {
  return runOfCommit(key) !== undefined;
}

/** Returns the folder of the run, if the key is among its commits. */
export function runOfCommit(key: string): string | undefined {
  const at = `/${key}`.indexOf('/.copyset/');
  return at < 0 ? undefined : key.slice(0, at);
}

/** Returns the checkpoint that has this file, if it is marked to be kept. All names are relative to one folder. */
export function keptCheckpointOf(name: string, hasMark: (mark: string) => boolean): string | undefined {
  return [...foldersAround(name), name].find((path) => path !== '' && hasMark(markKey(path)));
}

/**
 * Returns a test for the files of checkpoints that are marked to be kept. It notes each such checkpoint once. All names
 * are relative to one folder.
 */
export function keptCheck(
  hasMark: (mark: string) => boolean,
  progress: { note(text: string): void },
): (name: string) => boolean {
  const noted = new Set<string | undefined>([undefined]);
  return (name) => {
    const kept = keptCheckpointOf(name, hasMark);
    if (!noted.has(kept)) progress.note(`${kept} is marked to be kept in the target, so --delete spares it.`);
    noted.add(kept);
    return kept !== undefined;
  };
}

const maxFolders = 1000;
const maxPages = 5;
const timeoutMs = 5000;

/** The oldest file of each folder that an upload has added to a bucket. */
export class AddedFiles {
  readonly #oldest = new BoundedMap<string, { readonly key: string; readonly modifiedAtMs: number }>(maxFolders);

  add(key: string, modifiedAtMs: number): void {
    const folder = parentFolder(key);
    if (
      !isInCommitFolder(key) &&
      !isLastFile(key) &&
      modifiedAtMs < (this.#oldest.get(folder)?.modifiedAtMs ?? Infinity)
    )
      this.#oldest.set(folder, { key, modifiedAtMs });
  }

  /** Returns a warning if the upload seems to have brought back a step that a rule had deleted. */
  async warning(client: S3Client, to: S3Location): Promise<string | undefined> {
    if (this.#oldest.size === 0) return undefined;
    const pages = await readRuns(client, to);
    const checkpointsOf = Map.groupBy(
      pages.flatMap((page) => page.checkpoints),
      ({ run }) => run,
    );
    for (const run of pages.flatMap((page) => page.runs)) {
      const checkpoints = checkpointsOf.get(run.url) ?? [];
      if (run.keep === undefined) continue;
      for (const { key, modifiedAtMs } of this.#oldest.values()) {
        const url = printS3Location({ ...to, key });
        if (!url.startsWith(run.url) || modifiedAtMs >= (checkpoints[0]?.committedAtMs ?? 0)) continue;
        if (checkpoints.some((each) => (each.url.endsWith('/') ? url.startsWith(each.url) : url === each.url)))
          continue;
        return (
          `warning: the run lacked ${url}, which is older than its newest commit. Steps that a rule has deleted come ` +
          'back uncommitted, so no rule deletes them again. Upload one step at a time, and not the whole run.'
        );
      }
    }
    return undefined;
  }
}

/** Other S3 services do not know the question, and some keys may not ask it. The upload has succeeded anyway. */
async function readRuns(client: S3Client, { bucket, key }: S3Location): Promise<CheckpointPage[]> {
  using limit = deadline(systemClock, timeoutMs, 'the request for checkpoints');
  const pages: CheckpointPage[] = [];
  try {
    do {
      const query = { prefix: prefixBelow(key), after: pages.at(-1)?.next };
      pages.push(await client.listCheckpoints(bucket, query, { signal: limit.signal }));
    } while (pages.at(-1)?.next !== undefined && pages.length < maxPages);
  } catch (error) {
    throwIfBug(error);
  }
  return pages;
}
