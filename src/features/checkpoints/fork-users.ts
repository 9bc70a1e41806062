/** Finds the checkpoints that name a fork as their data, so that it is not removed by mistake. */
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { commitsFolder, parseCommitKey } from '../../contracts/checkpoints/commit-keys.ts';
import { scanBucketPage } from '../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { listedVersionDecoder, versionsIn } from '../../store/catalog/records/version.ts';
import { scanPages } from '../../store/catalog/stored.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { RunReader } from './run-reader.ts';

const commitsFolderBytes = Buffer.from(commitsFolder);

/**
 * Returns the URLs of the first `limit` checkpoints in this site that name the fork and still have a file. They may be
 * in any bucket, so show a sender only those that it may list. Rejects with `block.unavailable` or `key.unavailable`
 * if a commit cannot be read at the moment.
 *
 * Copies, restores and other sites write commits as ordinary objects, so no index knows them all. The search therefore
 * passes over the keys of all other buckets, but decodes only the records of commits.
 */
export async function findCheckpointsUsing(
  context: ObjectContext,
  forkId: string,
  { limit = 100, signal }: CallOptions & { readonly limit?: number } = {},
): Promise<string[]> {
  const urls: string[] = [];
  for await (const bucket of scanBucketPage(context.kv, undefined, { signal })) {
    // A fork is older than every commit that names it.
    if (bucket.fork?.id === forkId && bucket.fork.isReadOnly === true) continue;
    for await (const folder of foldersWithCommits(context, bucket, { signal }))
      for await (const url of usersIn(new RunReader(context, bucket, folder, { signal }), forkId))
        if (urls.push(url) >= limit) return urls;
  }
  return urls;
}

async function* foldersWithCommits(
  { kv, clock }: ObjectContext,
  { id }: BucketRecord,
  call: CallOptions,
): AsyncGenerator<string> {
  const steps = new Steps(clock);
  const seen = new Set<string>();
  for await (const entries of scanPages(kv, versionsIn(id), call)) {
    for (const { key, value } of entries) {
      if (!Buffer.from(key.buffer, key.byteOffset, key.byteLength).includes(commitsFolderBytes)) continue;
      const run = parseCommitKey(listedVersionDecoder.decode(value).key)?.run;
      if (run === undefined || seen.has(run)) continue;
      seen.add(run);
      yield run;
    }
    if (steps.isPauseDue()) await steps.pause(call);
  }
}

async function* usersIn(run: RunReader, forkId: string): AsyncGenerator<string> {
  for await (const commit of run.commits()) {
    if (commit.isReplaced || commit.header?.data?.some((each) => each.forkId === forkId) !== true) continue;
    const found = await run.inspect(commit);
    if (typeof found === 'object' && found.missingFiles < found.fileCount) yield run.urlOf(found.path);
  }
  if (run.outage !== undefined) throw run.outage;
}
