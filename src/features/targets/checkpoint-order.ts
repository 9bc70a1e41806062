/**
 * Keeps last files last at a target. Keys are copied in any order, so a last file asks what the target still lacks just
 * before it is written. Nothing is stored for that, and so it also holds in a scan and after a restart.
 *
 * A file waits only for files inside its own checkpoint and for lower steps, so no two files wait for each other.
 */
import { eachBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { parentFolder } from '../../base/checkpoints/file-roles.ts';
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
  readonly runs: RunListings;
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
const listingLimits = { entries: 100_000, ageMs: 60_000 };
/** Each step waits for the one below it, so a run advances only as fast as one checkpoint is inspected. */
const inspection = { atOnce: 8, maxBytes: 8, bytesOf: () => 1 };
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
  for (const { path } of await context.runs.lowerSteps(search, own)) {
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
  const files = async function* () {
    for await (const file of filesOf(search, path)) {
      if (search.steps.isPauseDue()) await search.steps.pause(search);
      if (found.waitsFor !== undefined && backlog.isFull) return;
      yield file;
    }
  };
  const inspectFile = async ({ key, bytes }: Pick<VersionRecord, 'key' | 'bytes'>) => {
    const other = roleOf(bucket, key).last;
    const follows = other?.of === last.of ? other.rank >= last.rank : other && other.of.length < path.length;
    if (follows || key.endsWith('/') || !key.startsWith(search.target.prefix)) return;
    // The last file of a lower step has confirmed its own shards.
    const asksTarget = search.asksTarget && (path === last.of || other !== undefined);
    const state = await stateAtTarget({ ...search, asksTarget }, key);
    if (state === 'uncopied') found.uncopied = key;
    else if (state === 'copied') found.hasLastFile ||= other?.of === path;
    else if (state === 'due') {
      if (!backlog.has(key)) backlog.add(key, { sinceMs: never, revision: never, bytes });
      found.waitsFor = key;
    }
  };
  await eachBounded(files(), inspection, inspectFile, search);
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

/** `checkpoints` begins with the highest step, and has all that were written up to `revision`. */
type RunListing = { readonly checkpoints: readonly PatternMatch[]; readonly revision: number };

/** Lets the last files of a run share a listing. One for each would make the work grow with the square of the run. */
export class RunListings {
  readonly #byRun = new Map<string, RunListing>();
  #entries = 0;
  #untilMs = 0;

  /** Returns the next lower checkpoints of the run, with the highest step first. */
  async lowerSteps(search: Search, own: PatternMatch): Promise<PatternMatch[]> {
    const { kv, bucket, clock, last, signal } = search;
    if (this.#entries > listingLimits.entries || clock.monotonicMs() > this.#untilMs) {
      this.#byRun.clear();
      this.#entries = 0;
      this.#untilMs = clock.monotonicMs() + listingLimits.ageMs;
    }
    const run = parentFolder(own.path);
    const maxPages = matchRules(bucket, last.key).next().done ? maxPagesOfRun.withoutRule : maxPagesOfRun.withRule;
    const id = `${maxPages} ${run}`;
    const { current } = await findCurrent(kv, bucket, last.key, { signal });
    let listing = this.#byRun.get(id);
    if (listing === undefined || listing.revision < (current?.revision ?? 0)) {
      listing = await listRun(search, run, maxPages);
      this.#entries += 1 + listing.checkpoints.length - (this.#byRun.get(id)?.checkpoints.length ?? 0);
      this.#byRun.set(id, listing);
    }
    const at = listing.checkpoints.findIndex(({ step }) => step < own.step);
    return at < 0 ? [] : listing.checkpoints.slice(at, at + maxLowerSteps);
  }
}

async function listRun(search: Search, run: string, maxPages: number): Promise<RunListing> {
  const { kv, bucket, steps, signal } = search;
  const { revision } = await kv.status({ signal });
  let pagesLeft = maxPages;
  const checkpoints: PatternMatch[] = [];
  for await (const { versions, commonPrefixes, next } of pagesBelow(search, run, '/')) {
    if (--pagesLeft === 0 && next !== undefined) return { checkpoints: [], revision: never };
    for (const name of [...commonPrefixes, ...versions.map(({ key }) => key)]) {
      if (steps.isPauseDue()) await steps.pause(search);
      const match = roleOf(bucket, name).checkpoints.find(({ path }) => path === name);
      if (match !== undefined) checkpoints.push(match);
    }
  }
  return { checkpoints: checkpoints.sort((left, right) => right.step - left.step), revision };
}

async function* pagesBelow({ kv, bucket, signal }: Search, prefix: string, delimiter: string) {
  for (let after = ''; ; ) {
    const page = await listKeys(kv, bucket, { prefix, delimiter, after, limit: keysPerPage }, { signal });
    yield page;
    if (page.next === undefined) return;
    after = page.next;
  }
}
