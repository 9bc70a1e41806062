/**
 * Keeps last files last at a target. Keys are copied in any order, so a last file asks what the target still lacks just
 * before it is written. Nothing is stored for that, and so it also holds in a scan and after a restart.
 *
 * A file waits only for files inside its own checkpoint and for lower steps, so no two files wait for each other.
 */
import { Steps } from '../../base/async/steps.ts';
import type { PatternMatch } from '../../base/checkpoints/pattern.ts';
import { matchRules } from '../../store/catalog/checkpoints.ts';
import { findCurrent } from '../../store/catalog/find-version.ts';
import { roleOf } from '../../store/catalog/last-files.ts';
import { listKeys } from '../../store/catalog/listing.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import type { Backlog } from './backlog.ts';
import { type CopyContext, type Hindrance, versionOf } from './key-copy.ts';

type Context = CopyContext & {
  readonly backlog: Backlog;
  /** Whether to confirm the records of copies at the target, as in a scan, which may be due to lost objects. */
  readonly asksTarget: boolean;
};

type Search = Context & {
  readonly last: VersionRecord & { readonly of: string; readonly rank: number };
  readonly steps: Steps;
};

const keysPerPage = 1000;
/** The steps of a larger run are copied in any order. Without a rule, it is probably a data set. */
const maxPagesOfRun = { withRule: 20, withoutRule: 1 };
const maxLowerSteps = 16;
const never = Number.POSITIVE_INFINITY;

/** Says why the file must not be written yet. The files for which it waits are added to the backlog. */
export async function findHindrance(context: Context, file: VersionRecord): Promise<Hindrance | undefined> {
  const { last, checkpoints } = roleOf(context.bucket, file.key);
  const own = checkpoints.find(({ path }) => path === last?.of);
  if (last === undefined || own === undefined) return undefined;
  const search = { ...context, last: { ...file, ...last }, steps: new Steps(context.clock) };
  const { waitsFor, uncopied } = await inspect(search, own.path);
  if (waitsFor !== undefined) return { waitsFor };
  if (uncopied !== undefined) return { problem: `it marks its checkpoint as complete, and ${uncopied} is not copied` };
  for (const { path } of await lowerSteps(search, own)) {
    const lower = await inspect(search, path);
    if (lower.waitsFor !== undefined) return { waitsFor: lower.waitsFor };
    // That last file has waited for the steps below it.
    if (lower.hasLastFile) break;
  }
  // If the checkpoint was deleted meanwhile, its listing has missed shards.
  const now = await findObject(search, file.key);
  return now !== undefined && versionOf(now) === versionOf(file) ? undefined : { waitsFor: undefined };
}

/** Finds a file of the checkpoint that is still to be copied, and one that cannot be copied. */
async function inspect(search: Search, path: string) {
  const { bucket, backlog, last } = search;
  const found: { waitsFor?: string; uncopied?: string; hasLastFile?: boolean } = {};
  for await (const { key, bytes } of filesOf(search, path)) {
    if (search.steps.isPauseDue()) await search.steps.pause(search);
    const other = roleOf(bucket, key).last;
    const follows = other?.of === last.of ? other.rank >= last.rank : other && other.of.length < path.length;
    if (follows || key.endsWith('/') || !key.startsWith(search.target.prefix)) continue;
    const state = await stateAtTarget(search, key);
    if (state === 'uncopied') found.uncopied = key;
    else if (state === 'copied') found.hasLastFile ||= other?.of === path;
    else if (state === 'due') {
      if (!backlog.has(key)) backlog.add(key, { sinceMs: never, revision: never, bytes });
      found.waitsFor = key;
      if (backlog.isFull) break;
    }
  }
  return found;
}

async function stateAtTarget(search: Search, key: string) {
  const { ledger, destination, asksTarget, last } = search;
  const [file, { copy, retry }] = await Promise.all([findObject(search, key), ledger.read(key)]);
  if (file === undefined) return 'deleted';
  if (retry?.problem !== undefined) return 'uncopied';
  // Any copy of a later file will do, because a log that is rewritten all the time would otherwise hold up the run.
  const isLater = file.modifiedAtMs > last.modifiedAtMs;
  if (isLater ? copy?.origin === undefined : copy?.version !== versionOf(file)) return 'due';
  return asksTarget && (await destination.find(file.key, undefined)) === undefined ? 'due' : 'copied';
}

async function findObject({ kv, bucket, signal }: Search, key: string): Promise<VersionRecord | undefined> {
  const current = (await findCurrent(kv, bucket, key, { signal })).current?.record;
  return current?.isDeleteMarker ? undefined : current;
}

async function* filesOf(search: Search, path: string): AsyncGenerator<Pick<VersionRecord, 'key' | 'bytes'>> {
  if (path.endsWith('/')) {
    for await (const { versions } of pagesBelow(search, path, '')) yield* versions;
    return;
  }
  const file = await findObject(search, path);
  if (file !== undefined) yield file;
}

/** Returns the next lower checkpoints of the run, with the highest step first. */
async function lowerSteps(search: Search, own: PatternMatch): Promise<PatternMatch[]> {
  const { bucket, last, steps } = search;
  const run = own.path.slice(0, own.path.lastIndexOf('/', own.path.length - 2) + 1);
  let pagesLeft = matchRules(bucket, last.key).next().done ? maxPagesOfRun.withoutRule : maxPagesOfRun.withRule;
  const lower: PatternMatch[] = [];
  for await (const { versions, commonPrefixes, next } of pagesBelow(search, run, '/')) {
    if (--pagesLeft === 0 && next !== undefined) return [];
    for (const name of [...commonPrefixes, ...versions.map(({ key }) => key)]) {
      if (steps.isPauseDue()) await steps.pause(search);
      const match = roleOf(bucket, name).checkpoints.find(({ path }) => path === name);
      if (match !== undefined && match.step < own.step) lower.push(match);
    }
    lower.sort((left, right) => right.step - left.step).splice(maxLowerSteps);
  }
  return lower;
}

async function* pagesBelow({ kv, bucket, signal }: Search, prefix: string, delimiter: string) {
  for (let after = ''; ; ) {
    const page = await listKeys(kv, bucket, { prefix, delimiter, after, limit: keysPerPage }, { signal });
    yield page;
    if (page.next === undefined) return;
    after = page.next;
  }
}
