/** Answers questions about checkpoints. judge.ts and resume/decide.ts make the decisions. */
import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { TeamSemaphore } from '../../base/async/team-semaphore.ts';
import type {
  CheckpointCalls,
  CheckpointInfo,
  CheckpointPage,
  CheckpointProgress,
  CheckpointQuery,
  CheckpointRule,
  LatestCheckpoint,
  ListedCheckpoint,
} from '../../base/checkpoints/contract.ts';
import { parentFolder } from '../../base/checkpoints/file-roles.ts';
import type { PatternMatch } from '../../base/checkpoints/pattern.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { getOrCreate, memoize } from '../../base/memoize.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { changedRules, matchRules } from '../../store/catalog/checkpoints.ts';
import { listKeys } from '../../store/catalog/listing.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { isHome, isReplica, isReplicated, mayLackVersions, readLinkReports } from '../../store/catalog/replicated.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { sitesWith } from '../../store/object/replication-info.ts';
import type { Charged } from '../../store/object/store.ts';
import { findRuns } from './find-runs.ts';
import { type Checkpoint, judgeRun, requiredSites } from './judge.ts';
import { readRun } from './read-run.ts';
import { acceptCommand, decide, showsProgress } from './resume/decide.ts';
import { type SurveyedRun, surveyRun } from './resume/survey.ts';
import { areAlike, maxStubBytes } from './sizes.ts';

/** A page ends when it reaches one of these numbers. */
const perPage = { runs: 100, checkpoints: 1000 } as const;

/** A question keeps a summary of a whole run in memory. All ranks of a large job may ask at once. */
const questions = { capacity: 16, capacityOfTeam: 2, maxWaitersOfTeam: 4096 };

export function checkpointCalls(context: ObjectContext): CheckpointCalls<CallOptions & Charged> {
  const permits = new TeamSemaphore('questions about checkpoints', questions);
  const withPermit = <T>({ requester, signal }: CallOptions & Charged, answer: () => Promise<T>) =>
    permits.use(1, answer, { team: requester?.team, signal });
  const find = async (name: string, options: CallOptions) => (await findBucket(context.kv, name, options)).record;
  /** Waiting requests for one run share an answer. A request that arrives after the search has begun gets a new one. */
  const waiting = new Map<string, { answer?: LatestCheckpoint }>();
  return {
    listCheckpointRules: async (name, options = {}) => (await find(name, options)).checkpointRules ?? [],
    listCheckpoints: async (name, { rule, ...query }, options = {}) => {
      const bucket = await find(name, options);
      const checkpointRules = rule === undefined ? bucket.checkpointRules : changedRules(bucket, { put: rule });
      return withPermit(options, async () =>
        list(await openView(context, { ...bucket, checkpointRules }, options), query),
      );
    },
    latestCheckpoint: async (name, run, options = {}) => {
      const key = `${name}/${run}`;
      const group = getOrCreate(waiting, key, (): { answer?: LatestCheckpoint } => ({}));
      const close = () => waiting.get(key) === group && waiting.delete(key);
      return withPermit(options, async () => {
        close();
        const bucket = withoutKeep(await find(name, options));
        group.answer ??= await latest(await openView(context, bucket, options), run);
        return group.answer;
      }).finally(close);
    },
    checkpointProgress: async (name, path, options = {}) =>
      withPermit(options, async () =>
        progress(await openView(context, withoutKeep(await find(name, options)), options), path),
      ),
  };
}

/** Spares the search for successors, so that a job can resume even if that search would take too long. */
const withoutKeep = memoize((bucket: BucketRecord): BucketRecord => {
  return { ...bucket, checkpointRules: bucket.checkpointRules?.map((rule) => ({ ...rule, keep: undefined })) };
});

type View = Awaited<ReturnType<typeof openView>>;

/** Returns what one request needs to judge and describe the runs of a bucket. */
async function openView(context: ObjectContext, bucket: BucketRecord, { signal }: CallOptions) {
  const { kv, stamps, clock } = context;
  // A scan copies objects in the order of their keys, so a last file may arrive before its shards.
  if (mayLackVersions(bucket))
    throw new CopysetError('site.not_home', `This site's copy of bucket ${bucket.name} is not complete; try again`);
  const reports = isReplicated(bucket) ? await readLinkReports(kv, bucket, { signal }) : new Map<string, never>();
  const durableIn = ({ newest }: Checkpoint) =>
    isReplicated(bucket) ? sitesWith(bucket, newest.revision, reports) : [];
  const isSafe = (checkpoint: Checkpoint, rule: CheckpointRule) =>
    checkpoint.state === 'complete' && Math.max(1, durableIn(checkpoint).length) >= requiredSites(rule, bucket);
  const urlOf = (path: string) => `s3://${bucket.name}/${path}`;
  return {
    bucket,
    absentSite: absentSiteOf(bucket, reports),
    isSafe,
    urlOf,
    runs: (query: CheckpointQuery & { isUnfinished: boolean }) => findRuns(kv, bucket, { ...query, clock, signal }),
    judge: async (folder: string, only?: string) => {
      const run = await readRun(kv, bucket, folder, { nowMs: stamps.passedMs(), only, clock, signal });
      return { rules: run.map(({ rule }) => rule), verdicts: await judgeRun(run, isSafe, { clock, signal }) };
    },
    /** Returns the checkpoints of a run that are folders, or none if there are too many. */
    folders: async (prefix: string) => {
      const page = await listKeys(kv, bucket, { prefix, delimiter: '/', after: '', limit: 5000 }, { signal });
      const steps = new Steps(clock);
      const folders: PatternMatch[] = [];
      for (const folder of page.next === undefined ? page.commonPrefixes : []) {
        if (steps.isPauseDue()) await steps.pause({ signal });
        const found = matchRules(bucket, folder).find(({ match }) => match.path === folder);
        if (found !== undefined) folders.push(found.match);
      }
      return folders;
    },
    survey: (run: SurveyedRun) => surveyRun(kv, bucket, run, { clock, signal }),
    describe: (checkpoint: Checkpoint): CheckpointInfo => ({
      url: urlOf(checkpoint.path),
      run: urlOf(parentFolder(checkpoint.path)),
      step: checkpoint.step,
      state: checkpoint.state,
      bytes: checkpoint.bytes,
      modifiedAtMs: checkpoint.newest.atMs,
      lastFile: checkpoint.lastFile && {
        key: checkpoint.lastFile.record.key,
        modifiedAtMs: checkpoint.lastFile.record.modifiedAtMs,
      },
      newestOtherFile: checkpoint.newestOtherFile,
      durableIn: durableIn(checkpoint),
    }),
  };
}

/** A site that forces a failover begins an epoch, and has no report of the old home until that one reads its log. */
function absentSiteOf(bucket: BucketRecord, reports: ReadonlyMap<string, unknown>): string | undefined {
  if (!isHome(bucket) || bucket.sites.epochSite !== bucket.sites.selfNumber) return undefined;
  return bucket.sites.replicas.find((site) => !reports.has(site));
}

/**
 * A page that ends within a run continues at `FOLDER/STEP+COUNT`, where COUNT checkpoints of that step have been
 * listed. An index would skip checkpoints when lower steps are deleted.
 */
function parsePosition(position: string | undefined) {
  const [, folder, step, count] = /^(.*\/|)(\d+)\+(\d+)$/s.exec(position ?? '') ?? [];
  return { after: folder ?? position, isUnfinished: folder !== undefined, step: Number(step), count: Number(count) };
}

async function list(view: View, query: CheckpointQuery): Promise<CheckpointPage> {
  const checkpoints: ListedCheckpoint[] = [];
  const problems: string[] = [];
  let runs = 0;
  const start = parsePosition(query.after);
  for await (const folder of view.runs({ ...query, ...start })) {
    try {
      let [step, count] = [-1, 0];
      for (const { checkpoint, isDue, keptBecause } of (await view.judge(folder)).verdicts) {
        // The client may be allowed to list only this prefix.
        if (!checkpoint.path.startsWith(query.prefix)) continue;
        count = checkpoint.step === step ? count + 1 : 0;
        step = checkpoint.step;
        if (folder === start.after && (step < start.step || (step === start.step && count < start.count))) continue;
        if (checkpoints.length === perPage.checkpoints)
          return { checkpoints, problems, next: `${folder}${step}+${count}` };
        checkpoints.push({ ...view.describe(checkpoint), isDue, keptBecause });
      }
    } catch (error) {
      if (!isCopysetError(error, 'request.too_large')) throw error;
      problems.push(error.message);
    }
    runs++;
    if (runs >= perPage.runs || checkpoints.length >= perPage.checkpoints)
      return { checkpoints, problems, next: folder };
  }
  return { checkpoints, problems };
}

async function latest(view: View, folder: string): Promise<LatestCheckpoint> {
  const { bucket, urlOf } = view;
  const unclear = (problem: string) => ({ outcome: 'unclear', problem }) as const;
  const { rules, verdicts } = await view.judge(folder);
  if (rules.length === 0) throw noRule(bucket, `the run ${urlOf(folder)}`);
  if (isBeingRestored(bucket, folder)) return unclear(unfinishedRestore(bucket));
  // Where rules name different last files, any of them shows that a save has ended.
  const checkpoints = verdicts.map(({ checkpoint, lastFiles: [lastFile] }) =>
    checkpoint.lastFile === undefined ? { ...checkpoint, lastFile } : checkpoint,
  );
  if (isReplica(bucket) && !checkpoints.some(showsProgress)) return { outcome: 'ask-home' };
  const run = { folder, rules, checkpoints };
  const decision = decide({ ...run, survey: await view.survey(run), urlOf });
  if ('problem' in decision) return unclear(decision.problem);
  const { checkpoint, warnings } = decision;
  return checkpoint
    ? { outcome: 'found', checkpoint: view.describe(checkpoint), warnings }
    : { outcome: 'none', warnings };
}

async function progress(view: View, path: string): Promise<CheckpointProgress> {
  const { bucket } = view;
  const { rules, verdicts } = await view.judge(parentFolder(path), path);
  if (rules.length === 0) throw noRule(bucket, view.urlOf(path));
  if (path.endsWith('/') && isBeingRestored(bucket, path))
    throw new CopysetError('request.invalid', unfinishedRestore(bucket));
  const alone = verdicts[0]?.checkpoint;
  const checkpoint = alone?.state === 'complete' ? await judgeInRun(view, alone) : alone;
  return {
    checkpoint: checkpoint && view.describe(checkpoint),
    lastFiles: [...new Set(rules.flatMap(({ lastFile }) => lastFile ?? []))],
    isTagged: alone?.isTagged ?? false,
    requiredSites: Math.max(...rules.map((rule) => requiredSites(rule, bucket))),
    siteCount: 1 + (bucket.sites?.replicas.length ?? 0),
    absentSite: view.absentSite,
    isSafe: checkpoint !== undefined && rules.every((rule) => view.isSafe(checkpoint, rule)),
    warning: checkpoint && warningAbout(checkpoint, view.urlOf(path)),
  };
}

/** Only its next save confirms a smaller size, so a job that waits for each save must be able to go on. */
function warningAbout({ state, path, bytes, hasShards, isStub }: Checkpoint, url: string): string | undefined {
  if (state !== 'undersized' || isStub || (path.endsWith('/') && !hasShards)) return undefined;
  return (
    `${url} has only ${bytes} bytes, as if its save was cut short, so no job resumes from it ` +
    `until further saves confirm that size. If it is whole, run ${acceptCommand(url)}`
  );
}

/** Only the rest of its run shows whether a checkpoint is undersized. */
async function judgeInRun(view: View, alone: Checkpoint): Promise<Checkpoint | undefined> {
  try {
    if (await hasUsualSize(view, alone)) return alone;
    const { verdicts } = await view.judge(parentFolder(alone.path));
    return verdicts.find(({ checkpoint }) => checkpoint.path === alone.path)?.checkpoint;
  } catch (error) {
    if (isCopysetError(error, 'request.too_large')) return alone;
    throw error;
  }
}

/** Compares a folder with the few steps before it. Most polls of `wait` then need not read the whole run. */
async function hasUsualSize(view: View, { path, step, bytes, hasShards }: Checkpoint): Promise<boolean> {
  if (!hasShards || bytes < maxStubBytes) return false;
  const previous = (await view.folders(parentFolder(path)))
    .filter((other) => other.step < step)
    .sort((left, right) => right.step - left.step)
    .slice(0, 3);
  if (previous.length < 3) return false;
  const sizes = [bytes];
  for (const other of previous) {
    const checkpoint = (await view.judge(parentFolder(path), other.path)).verdicts[0]?.checkpoint;
    sizes.push(checkpoint?.state === 'complete' && checkpoint.hasShards ? checkpoint.bytes : 0);
  }
  return areAlike(sizes);
}

function isBeingRestored({ restore }: BucketRecord, folder: string): boolean {
  return restore !== undefined && (folder.startsWith(restore.prefix) || restore.prefix.startsWith(folder));
}

function unfinishedRestore({ name }: BucketRecord): string {
  return `A restore into bucket ${name} has not ended, so checkpoints may lack files. Finish it first`;
}

function noRule({ name }: BucketRecord, subject: string): CopysetError {
  const advice = `\`copyset checkpoint rule s3://${name}\` lists the rules, and adds one if you give it a pattern`;
  return new CopysetError('request.invalid', `No checkpoint rule matches ${subject}. ${advice}`, {
    details: { what: 'checkpoint_rule' },
  });
}
