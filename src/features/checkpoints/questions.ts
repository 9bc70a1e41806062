/** Implements the contract `Checkpoints`. latest.ts, judge.ts and commit.ts make the decisions. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { TeamSemaphore } from '../../base/teams/team-semaphore.ts';
import type {
  CheckpointPage,
  CheckpointProgress,
  CheckpointQuery,
  LatestCheckpoint,
  ListedCheckpoint,
  RunInfo,
} from '../../contracts/checkpoints/contract.ts';
import { parentFolder } from '../../contracts/checkpoints/last-files/names.ts';
import { matchesRun } from '../../contracts/checkpoints/pattern.ts';
import { changedRules, patternOf } from '../../contracts/checkpoints/rules.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { refusePartialFork } from '../../store/catalog/forks.ts';
import { requireColdPlacement } from '../../store/catalog/lifecycle/transition.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isReplica, mayLackVersions } from '../../store/catalog/replicated.ts';
import type { Checkpoints } from '../../store/object/checkpoint-contract.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import type { Charged } from '../../store/object/store.ts';
import { commit } from './commit.ts';
import { readDurability } from './describe.ts';
import { findData } from './find-data.ts';
import { findRuns } from './find-runs.ts';
import { minBytesAfter, retentionOf } from './judge.ts';
import { findLatest } from './latest.ts';
import { problemOfKeeping } from './marks.ts';
import { readRun } from './read-run.ts';
import { RunReader } from './run-reader.ts';

/**
 * A page ends when it reaches one of these numbers. `rows` counts checkpoints and uncommitted entries, and `effort` the
 * records that were read.
 */
const perPage = { folders: 100, rows: 1000, effort: 100_000 } as const;

/** A call keeps a summary of a whole run in memory. All ranks of a large job may ask at once. */
const capacity = { capacity: 16, capacityOfTeam: 2, maxWaitersOfTeam: 4096 };

type Options = CallOptions & Charged;

export function checkpointCalls(context: ObjectContext): Checkpoints {
  // Listings and commits can take long, so they have their own permits and cannot hold up a job that starts.
  const listings = new TeamSemaphore('listings of checkpoints', capacity);
  const commits = new TeamSemaphore('commits of checkpoints', capacity);
  const others = new TeamSemaphore('requests about checkpoints', capacity);
  const withPermit = <T>(permits: TeamSemaphore, { requester, signal }: Options, answer: () => Promise<T>) =>
    permits.use(1, answer, { team: requester?.team, signal });
  const open = async (name: string, folder: string, options: Options) =>
    new RunReader(context, await findWholeBucket(context, name, options), folder, options);
  /** Waiting requests for one run share an answer. A request that arrives after the search has begun gets a new one. */
  const waiting = new Map<string, { answer?: LatestCheckpoint }>();
  return {
    listCheckpointRules: async (name, options = {}) =>
      (await findBucket(context.kv, name, options)).record.checkpointRules ?? [],
    listCheckpoints: (name, query, options = {}) =>
      withPermit(listings, options, async () =>
        list(context, await findWholeBucket(context, name, options), query, options),
      ),
    latestCheckpoint: async (name, folder, options = {}) => {
      requireFolder(folder);
      const key = `${name}/${folder}`;
      const group = waiting.getOrInsertComputed(key, (): { answer?: LatestCheckpoint } => ({}));
      const close = () => waiting.get(key) === group && waiting.delete(key);
      return withPermit(others, options, async () => {
        close();
        const run = await open(name, folder, options);
        group.answer ??= await findLatest(run, (await readDurability(context.kv, run.bucket, options)).describe);
        return group.answer;
      }).finally(close);
    },
    checkpointProgress: (name, path, options = {}) =>
      withPermit(others, options, async () => progress(await open(name, parentFolder(path), options), path)),
    findData: (query, options = {}) => withPermit(others, options, () => findData(context, query, options)),
    commitCheckpoint: (name, request, options = {}) =>
      withPermit(commits, options, async () => {
        const run = await open(name, parentFolder(request.path), options);
        const { checkpoint, ...result } = await commit(run, request, options);
        const { describe } = await readDurability(context.kv, run.bucket, options);
        return { ...result, key: checkpoint.commit.key, checkpoint: describe(checkpoint) };
      }),
  };
}

/** A partial fork, or a replica that is being scanned, may lack the newest commit. */
async function findWholeBucket({ kv }: ObjectContext, name: string, options: CallOptions): Promise<BucketRecord> {
  const { record } = await findBucket(kv, name, options);
  refusePartialFork(record);
  if (!mayLackVersions(record)) return record;
  throw new CopysetError('site.not_home', `This site's copy of bucket ${name} is not complete; try again`);
}

function requireFolder(prefix: string): void {
  if (prefix !== '' && !prefix.endsWith('/'))
    throw new CopysetError('request.invalid', 'The prefix must be a folder, so it must end with a slash');
}

/** A page that ends within a run continues at `FOLDER/NUMBER`, with the commit of that number. */
function parsePosition(position: string | undefined) {
  const [, folder, number] = /^(.*\/|)(\d+)$/s.exec(position ?? '') ?? [];
  return { after: folder ?? position, isUnfinished: folder !== undefined, number: Number(number) };
}

async function list(
  context: ObjectContext,
  stored: BucketRecord,
  { prefix, after, rule }: CheckpointQuery,
  { signal }: CallOptions,
): Promise<CheckpointPage> {
  requireFolder(prefix);
  if (rule?.cold === true && !isReplica(stored)) requireColdPlacement(stored);
  const bucket = rule === undefined ? stored : { ...stored, checkpointRules: changedRules(stored, { put: rule }) };
  const folders = prefix.split('/').slice(0, -1);
  const patterns =
    rule === undefined
      ? [{ folders }, { folders: [...folders, '*'] }, ...(bucket.checkpointRules ?? []).map(patternOf)]
      : [patternOf(rule)];
  const durability = await readDurability(context.kv, bucket, { signal });
  const start = parsePosition(after);
  const page = { runs: [] as RunInfo[], checkpoints: [] as ListedCheckpoint[] };
  let [count, effort, entries] = [0, 0, 0];
  for await (const folder of findRuns(context.kv, bucket, {
    ...start,
    patterns,
    prefix,
    clock: context.clock,
    signal,
  })) {
    // The client may be allowed to list only this prefix.
    if (!folder.startsWith(prefix)) continue;
    const reader = new RunReader(context, bucket, folder, { signal });
    const run = patterns.some((each) => matchesRun(each, folder)) ? await readRun(reader, durability) : undefined;
    const isContinued = start.isUnfinished && folder === start.after;
    if (run !== undefined && !isContinued) page.runs.push(run.info);
    for (const { checkpoint, keptBecause } of run?.verdicts ?? []) {
      const { number } = checkpoint.commit;
      if (isContinued && number > start.number) continue;
      if (checkpoint.missingFiles === checkpoint.fileCount && checkpoint !== run?.checkpoints[0]) continue;
      if (page.checkpoints.length === perPage.rows) return { ...page, next: `${folder}${number}` };
      const verdict = {
        isDue: keptBecause === undefined,
        keptBecause,
        ...(run?.cold.has(checkpoint) && { isCold: true }),
      };
      page.checkpoints.push({ ...durability.describe(checkpoint), ...verdict });
    }
    effort += reader.effort;
    entries += run?.info.uncommitted.entries.length ?? 0;
    if (++count >= perPage.folders || effort >= perPage.effort || entries + page.checkpoints.length >= perPage.rows)
      return { ...page, next: folder };
  }
  return page;
}

async function progress(run: RunReader, path: string): Promise<CheckpointProgress> {
  const { context, bucket, folder } = run;
  const found = await run.findCommit(path);
  const inspected = found && (await run.inspect(found));
  const checkpoint = typeof inspected === 'object' ? inspected : undefined;
  const { describe, absentSite } = await readDurability(context.kv, bucket, run.call);
  const retention = retentionOf(bucket, folder);
  return {
    checkpoint: checkpoint && describe(checkpoint),
    firstKey: checkpoint?.firstKey,
    problemOfKeeping: checkpoint && (await problemOfKeeping(run, checkpoint)),
    commitKey: checkpoint?.commit.key,
    minNextBytes: checkpoint && minBytesAfter(checkpoint, retention),
    requiredSites: retention.sites,
    siteCount: 1 + (bucket.sites?.replicas.length ?? 0),
    absentSite,
  };
}
