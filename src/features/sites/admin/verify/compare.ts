/**
 * Finds the differences between a replica and its home while clients keep writing. The replica does the work.
 *
 * 1. *Search*: it cuts its versions into ranges, and sends their digests. A range that differs at the home is cut into
 *    smaller ones, until the home lists it. The versions that differ there are *suspects*.
 * 2. *Confirm*: most suspects are writes on their way. The replica reads a suspect in both sites, waits until each site
 *    has everything that the other had, and reads it again. If neither copy has changed, the log will never make them
 *    equal, so they differ. If a copy has changed and they are still unequal, the step is repeated.
 */
import { inBatches } from '../../../../base/async/batches.ts';
import { hex } from '../../../../base/bytes.ts';
import { deadline } from '../../../../base/clock.ts';
import { CopysetError } from '../../../../base/errors.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import { type VersionName, type VersionRecord, versionKey } from '../../../../store/catalog/records/version.ts';
import { isWriter, readOwnReport } from '../../../../store/catalog/replicated.ts';
import { patiently } from '../../blocks/download.ts';
import type { LinkRun } from '../../link/link-run.ts';
import type { Question } from '../../peers.ts';
import { isNewer } from '../../protocol/core/merge.ts';
import { type BucketRequest, readHead } from '../../protocol/messages.ts';
import type { Partner } from '../../roles/agree.ts';
import { catchUpWith, confirmAt } from '../../roles/catch-up.ts';
import { askLong } from '../../roles/long-calls.ts';
import { findUnchanged } from '../../roles/store-roles.ts';
import { compareRecords, compareSettings, isSameCopy, kindsOf, type Pair } from './differences.ts';
import { LocalCopy } from './local-copy.ts';
import { type Bounds, compareRanges, type DigestedRange, inspectVersions, listRange } from './messages.ts';

/** The number of versions in a range, at each level of the search. */
const rangeSizes = [16_384, 512, 16] as const;
const rangesPerCall = 64;
const maxRounds = 16;
const maxCatchUpMs = 30 * 60_000;
const absent = { isRemoved: false, hasLostBlocks: false };

export type SettingsPair = { readonly own: BucketRecord; readonly home: BucketRecord };

export class Comparison {
  /** A run beside the link from the home. */
  readonly run: LinkRun;
  readonly #home: Partner;

  constructor(run: LinkRun) {
    const { deps } = run;
    this.run = run;
    this.#home = { deps, bucket: deps.bucket, site: deps.source };
  }

  get local(): LocalCopy {
    return new LocalCopy(this.run.deps, this.run.bucket.id, this.run.call);
  }

  /** Asks the home. If the connection is lost, the call is repeated for up to a minute. */
  ask<Q, A>(question: Question<Q, A>, request: Omit<Q, keyof BucketRequest>): Promise<A> {
    const { deps, call } = this.run;
    return patiently({ clock: deps.context.clock, ...call }, () => askLong(this.#home, question, request, call));
  }

  /** Resolves when each site has what the other had at the call. Rejects if a link has stopped or has no contact. */
  async settle(): Promise<void> {
    const { deps, bucket, site } = this.#home;
    const { kv, clock } = deps.context;
    using limit = deadline(clock, maxCatchUpMs, `catching up with site ${site}`, this.run.call);
    const call = { signal: limit.signal };
    if (isWriter(bucket.sites)) await confirmAt(this.#home, call);
    await catchUpWith(this.#home, call);
    const problem = (await readOwnReport(kv, bucket, site, call))?.record.problem;
    if (problem !== undefined) throw new CopysetError('site.refused', problem.replace(/\.$/, ''));
  }

  /** Runs step 1 for the versions after a catalog key. It yields the ranges of the first level with their suspects. */
  async *search(after: Uint8Array | undefined) {
    for await (const range of this.local.ranges({ after }, rangeSizes[0]))
      yield { ...range, suspects: this.#searchIn([range], 0) };
  }

  async *#searchIn(ranges: readonly DigestedRange[], level: number): AsyncGenerator<VersionName> {
    const { areEqual } = await this.ask(compareRanges, { ranges });
    const size = rangeSizes[level + 1];
    for (const range of ranges.filter((_, at) => areEqual[at] !== true)) {
      if (size === undefined || range.versions === 0) yield* this.#compareLists(range);
      else {
        for await (const smaller of inBatches(this.local.ranges(range, size), rangesPerCall))
          yield* this.#searchIn(smaller, level + 1);
      }
    }
  }

  /** Either site may have any number of versions within the bounds by now, so both lists are read in pages. */
  async *#compareLists(bounds: Bounds): AsyncGenerator<VersionName> {
    const keyOf = (name: VersionName) => versionKey(this.run.bucket.id, name);
    for (let { after } = bounds; ;) {
      const { copies, isLast } = await this.ask(listRange, { after, last: bounds.last });
      const homes = new Map(copies.map((copy) => [hex(keyOf(copy.record as VersionRecord)), copy]));
      const end = isLast ? undefined : copies.at(-1)?.record;
      for await (const page of this.local.pages({ after, last: end === undefined ? bounds.last : keyOf(end) })) {
        for (const own of page) {
          if (kindsOf({ own, home: homes.get(hex(own.key)) ?? absent }).length > 0) yield nameOf(own.record);
          homes.delete(hex(own.key));
        }
      }
      for (const { record } of homes.values()) yield nameOf(record as VersionRecord);
      if (end === undefined) return;
      after = keyOf(end);
    }
  }

  /** Runs step 2, and returns the suspects that really differ. */
  async confirm(suspects: readonly VersionName[]): Promise<Pair[]> {
    const confirmed: Pair[] = [];
    let open = (await this.#inspect(suspects)).filter((pair) => kindsOf(pair).length > 0);
    for (let round = 0; open.length > 0; round++) {
      if (round === maxRounds) throw keepsChanging(`"${open[0]?.name.key}"`);
      await this.settle();
      const earlier = open;
      open = [];
      for (const [at, now] of (await this.#inspect(earlier.map(({ name }) => name))).entries()) {
        const before = earlier[at] as Pair;
        if (kindsOf(now).length === 0) continue;
        if (isSameCopy(before.own, now.own) && isSameCopy(before.home, now.home)) confirmed.push(now);
        else if (!isFollowing(before, now)) open.push(now);
      }
    }
    return confirmed;
  }

  async #inspect(names: readonly VersionName[]): Promise<Pair[]> {
    const pairs: Pair[] = [];
    while (pairs.length < names.length) {
      const versions = names.slice(pairs.length);
      const { copies } = await this.ask(inspectVersions, { versions });
      const own = await this.local.inspectAll(versions.slice(0, copies.length));
      pairs.push(...copies.map((home, at) => ({ name: versions[at], own: own[at], home }) as Pair));
    }
    return pairs;
  }

  /** Runs step 2 for the bucket's settings. Resolves with undefined if they are equal. */
  async confirmSettings(): Promise<SettingsPair | undefined> {
    const { run } = this;
    const isSame = (left: BucketRecord, right: BucketRecord) => compareSettings(left, right).length === 0;
    for (let [round, before]: [number, SettingsPair?] = [0]; round < maxRounds; round++) {
      const { bucket: home } = await run.ask(readHead, { beginsScan: false });
      const { record: own } = await findUnchanged(run.deps.context.kv, run.bucket, run.call);
      if (isSame(own, home) || (before !== undefined && isSame(own, before.home))) return undefined;
      if (before !== undefined && isSame(own, before.own) && isSame(home, before.home)) return { own, home };
      before = { own, home };
      await this.settle();
    }
    throw keepsChanging('the settings');
  }
}

/**
 * Whether the replica merely lags behind a version whose tags or lock change all the time. The two sites then never
 * have the same record at one moment, so the replica counts as right if it has a record that the home had between the
 * two reads.
 */
function isFollowing(before: Pair, now: Pair): boolean {
  const first = before.home.record;
  const own = now.own.record;
  const last = now.home.record;
  if (first === undefined || own === undefined || last === undefined) return false;
  if (!isNewer(last, own) || kindsOf(now).some((kind) => kind === 'content' || kind.startsWith('lost'))) return false;
  return isNewer(own, first) || compareRecords(own, first).length === 0;
}

function keepsChanging(what: string): CopysetError {
  return new CopysetError('busy', `${what} changed too often to be compared`);
}

function nameOf({ key, stamp, site }: VersionName): VersionName {
  return { key, stamp, site };
}
