/**
 * Verifies that sites have equal copies of their buckets. Each replica compares itself with the home (compare.ts), and
 * repairs itself on request (repair.ts). Two replicas are equal if both equal the home.
 */

import { type CallOptions, throwIfAborted } from '../../../../base/async/abort.ts';
import { inBatches } from '../../../../base/async/batches.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import type { Difference, Verification } from '../../../../contracts/admin/verification.ts';
import { IncompleteFolders } from '../../../../contracts/checkpoints/last-files/incomplete-folders.ts';
import { isLastFile } from '../../../../contracts/checkpoints/last-files/names.ts';
import { findBucket } from '../../../../store/catalog/buckets.ts';
import type { VersionName, VersionRecord } from '../../../../store/catalog/records/version.ts';
import { isReplicated, type ReplicatedBucket, sitesOf } from '../../../../store/catalog/replicated.ts';
import { versionIdOf } from '../../../../store/catalog/stamps.ts';
import { Candidates } from '../../blocks/bases/candidates.ts';
import type { BlockDependencies } from '../../blocks/intakes.ts';
import { LinkRun, newSmallMemory } from '../../link/link-run.ts';
import { idOf } from '../../protocol/core/merge.ts';
import type { VerifyRequest } from '../../replication.ts';
import type { Partner } from '../../roles/agree.ts';
import { askLong, type ProgressOptions } from '../../roles/long-calls.ts';
import { Comparison } from './compare.ts';
import { compareSettings, describePair, kindsOf, type Pair } from './differences.ts';
import { compareRanges, type Outcome, reportVerification, runVerification } from './messages.ts';
import { repairSettings, repairVersion } from './repair.ts';
import { openPosition, storeResult } from './results.ts';

/** Only a scheduled verification continues an earlier one, because a command must list all differences. */
type VerifyOptions = ProgressOptions & { readonly repair: boolean; readonly isScheduled?: boolean };

const suspectsAtOnce = 256;
const copiesAtOnce = 8;
const maxPostponed = 100_000;
const maxListed = 1_000;
const progressMs = 1_000;
const nothing = { versions: 0, found: 0, repaired: 0, differences: [] };

/** See `Replication.verify`. */
export async function* verifySites(deps: BlockDependencies, request: VerifyRequest, options: CallOptions) {
  const { clock } = deps.context;
  const { repair = false } = request;
  for (const { bucket, replica } of await chooseReplicas(deps, request, options)) {
    const { home, self } = bucket.sites;
    const names = { bucket: bucket.name, home, replica };
    let versions = 0;
    const onProgress = (done: number) => {
      versions = done;
    };
    const call = { ...options, onProgress };
    const running =
      replica === self
        ? verifyOwnCopy(deps, bucket, { ...call, repair })
        : askLong({ deps, bucket, site: replica }, runVerification, { repair }, call);
    const ended = running.catch(() => undefined);
    do yield { ...names, state: 'running', ...nothing, versions } satisfies Verification;
    while (!(await settlesWithin(ended, progressMs, { clock, ...options })));
    const outcome: Outcome = await running.catch((error) => ({ ...nothing, error: explain(error, options) }));
    yield { ...names, state: stateOf(outcome), ...outcome } satisfies Verification;
  }
}

function stateOf({ found, repaired, error }: Outcome): Verification['state'] {
  if (error !== undefined) return 'failed';
  if (found === 0) return 'equal';
  return found === repaired ? 'repaired' : 'different';
}

/** Returns the replicas to verify. This site equals another site if each of them is the home or equals the home. */
async function chooseReplicas(
  { context, readGroup }: BlockDependencies,
  { site, bucket }: VerifyRequest,
  call: CallOptions,
) {
  const { kv } = context;
  const { self, sites = [] } = (await readGroup(call)) ?? {};
  if (site !== undefined && site === self?.name)
    throw new CopysetError('request.invalid', `This is site ${site}. Name the site to compare it with`);
  if (site !== undefined && !sites.some(({ name }) => name === site))
    throw new CopysetError('not_found', `The group has no site ${site}; \`copyset site ls\` lists its sites`);
  const buckets =
    bucket === undefined ? await context.buckets.all(call) : [(await findBucket(kv, bucket, call)).record];
  const chosen = buckets
    .filter(isReplicated)
    .filter((each) => site === undefined || sitesOf(each.sites).includes(site))
    .flatMap((each) => each.sites.replicas.map((replica) => ({ bucket: each, replica })))
    .filter(({ replica }) => site === undefined || replica === site || replica === self?.name);
  if (chosen.length > 0) return chosen;
  const subject = bucket === undefined ? 'No bucket is' : `Bucket ${bucket} is not`;
  const others = site === undefined ? 'another site' : `site ${site}`;
  throw new CopysetError('precondition_failed', `${subject} replicated between this site and ${others}`);
}

function explain(error: unknown, { signal }: CallOptions): string {
  throwIfAborted(signal);
  throwIfBug(error);
  const { message } = toCopysetError(error);
  const advice = isCopysetError(error, 'conflict') ? ' Try again.' : '';
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}.${advice}`;
}

type Other = Partner & { readonly deps: BlockDependencies };

/** Starts a run that fetches blocks from the partner and changes the bucket while the link keeps running. */
export function runBeside({ deps, bucket, site: source }: Other, options: CallOptions): Promise<LinkRun> {
  const candidates = new Candidates(deps.context, bucket.id);
  const own = { smallMemory: newSmallMemory(), candidates, onProgress: () => undefined };
  return LinkRun.beside({ ...deps, ...own, bucket, source }, options);
}

/** Compares this replica with its home, and stores the result in both sites. A failure is part of the result. */
export async function verifyOwnCopy(deps: BlockDependencies, bucket: ReplicatedBucket, options: VerifyOptions) {
  const call = { signal: options.signal };
  const { self: replica, home: site } = bucket.sites;
  const home = { deps, bucket, site };
  const tally = new Tally();
  const error = await compare(home, tally, options).catch((thrown: unknown) => explain(thrown, call));
  const outcome = { ...tally.outcome(), error };
  const { differences: _, ...counts } = outcome;
  await storeResult(deps, bucket, { ...counts, replica }, call);
  const level = error === undefined && counts.found === 0 ? 'info' : 'warn';
  deps.log[level]('A verification against the home has ended.', { bucket: bucket.name, home: site, ...counts });
  await askLong(home, reportVerification, counts, call).catch(throwIfBug);
  return outcome;
}

async function compare(home: Other, tally: Tally, options: VerifyOptions): Promise<undefined> {
  const { deps, bucket } = home;
  const { repair, isScheduled = false, signal, onProgress } = options;
  // The first call fails at once if the home is unreachable or too old.
  await askLong(home, compareRanges, { ranges: [] }, { signal });
  const comparison = new Comparison(await runBeside(home, { signal }));
  await comparison.settle();
  const position = isScheduled ? await openPosition(deps, bucket, { signal }) : undefined;
  await verifySettings(comparison, tally, repair);
  const foundInSettings = tally.outcome().found;
  if (position?.start !== undefined) tally.continueFrom(position.start);
  using job = deps.jobs?.show({
    kind: 'site-verify',
    bucket: bucket.name,
    unit: 'records',
    inBackground: isScheduled,
  });
  job?.advance(tally.versions);
  const repairs = new Repairs(comparison);
  for await (const { suspects, versions, last } of comparison.search(position?.start?.after)) {
    for await (const names of inBatches(suspects, suspectsAtOnce)) {
      if (repair) await comparison.run.confirmSource();
      const pairs = await comparison.confirm(names);
      const differences = repair ? await repairs.begin(pairs) : pairs.map((pair) => differenceOf(pair, bucket));
      for (const difference of differences) tally.add(difference);
    }
    tally.versions += versions;
    onProgress?.(tally.versions);
    job?.advance(versions);
    const found = tally.outcome().found - foundInSettings;
    if (last !== undefined) await position?.save({ versions: tally.versions, found, after: last }).catch(throwIfBug);
  }
  for await (const difference of repairs.finish()) tally.add(difference);
  // The link may have stopped meanwhile.
  await comparison.settle();
}

async function verifySettings(comparison: Comparison, tally: Tally, repair: boolean): Promise<void> {
  const pair = await comparison.confirmSettings();
  if (pair === undefined) return;
  const found = `These settings differ: ${compareSettings(pair.own, pair.home).join(', ')}.`;
  const text = repair ? `${found} ${await repairSettings(comparison.run, pair)}` : found;
  tally.add({ kinds: ['settings'], text, isRepaired: repair && (await comparison.confirmSettings()) === undefined });
}

/** Repairs in such an order that the replica gains no last file before the other files of its folder. */
class Repairs {
  readonly #comparison: Comparison;
  readonly #incomplete = new IncompleteFolders();
  readonly #postponed: VersionName[] = [];

  constructor(comparison: Comparison) {
    this.#comparison = comparison;
  }

  async begin(pairs: readonly Pair[]): Promise<Difference[]> {
    const {
      first = [],
      other = [],
      last = [],
    } = Object.groupBy(pairs, ({ name, own, home }) => {
      if (!isLastFile(name.key)) return 'other';
      const isGained = own.record === undefined && !own.isRemoved && home.record?.isDeleteMarker === false;
      return isGained && this.#postponed.length < maxPostponed ? 'last' : 'first';
    });
    this.#postponed.push(...last.map(({ name }) => name));
    const differences = [...(await repairAll(this.#comparison, first)), ...(await repairAll(this.#comparison, other))];
    for (const { key = '', kinds, isRepaired } of differences)
      if (!isRepaired && kinds.includes('missing')) this.#incomplete.noteMissing(key);
    return differences;
  }

  async *finish(): AsyncGenerator<Difference> {
    const { run } = this.#comparison;
    while (this.#postponed.length > 0) {
      await run.confirmSource();
      const pairs = await this.#comparison.confirm(this.#postponed.splice(0, suspectsAtOnce));
      const { held = [], free = [] } = Object.groupBy(pairs, ({ name }) =>
        this.#incomplete.holdsBack(name.key) ? 'held' : 'free',
      );
      yield* await repairAll(this.#comparison, free);
      for (const found of held.map((pair) => differenceOf(pair, run.bucket)))
        yield { ...found, text: `${found.text} It marks its folder as complete, so repair the other files first.` };
    }
  }
}

/** Repairs the differences. Each counts as repaired only if another comparison no longer finds it. */
async function repairAll(comparison: Comparison, pairs: readonly Pair[]): Promise<Difference[]> {
  if (pairs.length === 0) return [];
  // Setting versions aside is not done in parallel, because those commits would conflict.
  const atOnce = pairs.every(({ own }) => own.record === undefined) ? copiesAtOnce : 1;
  const notes = await mapBounded(pairs, atOnce, (pair) => repairVersion(comparison, pair));
  const left = new Set((await comparison.confirm(pairs.map(({ name }) => name))).map(({ name }) => idOf(name)));
  return pairs.map((pair, at) => {
    const found = differenceOf(pair, comparison.run.bucket);
    return { ...found, text: `${found.text} ${notes[at]}`, isRepaired: !left.has(idOf(pair.name)) };
  });
}

function differenceOf(pair: Pair, { sites }: ReplicatedBucket): Difference {
  const versionId = versionIdOf((pair.home.record ?? pair.own.record) as VersionRecord);
  return { key: pair.name.key, versionId, kinds: kindsOf(pair), text: describePair(pair, sites), isRepaired: false };
}

class Tally {
  versions = 0;
  readonly #left = { count: 0, listed: [] as Difference[] };
  readonly #repaired = { count: 0, listed: [] as Difference[] };

  continueFrom({ versions, found }: Pick<Outcome, 'versions' | 'found'>): void {
    this.versions = versions;
    this.#left.count += found;
  }

  add(difference: Difference): void {
    const group = difference.isRepaired ? this.#repaired : this.#left;
    if (++group.count <= maxListed) group.listed.push(difference);
  }

  outcome(): Outcome {
    const left = this.#left;
    const repaired = this.#repaired;
    const differences = [...left.listed, ...repaired.listed].slice(0, maxListed);
    return { versions: this.versions, found: left.count + repaired.count, repaired: repaired.count, differences };
  }
}
