import type { Clock } from '../../../src/base/clock.ts';
import { memoize } from '../../../src/base/collections/memoize.ts';
import { idOf } from '../../../src/features/sites/protocol/core/merge.ts';
import { keyPrefixes } from '../../../src/store/catalog/codec.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../src/store/catalog/records/bucket.ts';
import { type VersionRecord, versionCodec, versionsIn } from '../../../src/store/catalog/records/version.ts';
import { isReplica, linkCodec, linkKey } from '../../../src/store/catalog/replicated.ts';
import { boundsOf, mapKey } from '../../../src/store/kv/draft.ts';
import type { Commit } from '../../../src/store/kv/kv.ts';
import type { MemoryState } from '../../../src/store/kv/memory/memory-kv.ts';
import { ascend, find } from '../../../src/store/kv/ordered-map.ts';
import type { SimSite } from './site.ts';

export type BucketState = {
  readonly bucket: BucketRecord | undefined;
  readonly versions: readonly VersionRecord[];
  /** Two states are equal if their texts are. */
  readonly text: string;
};

/** What the checks remember about a replica. A restore of the site restores this, too. */
export type ReplicaMemory = {
  /** The number of the latest state of the home that the replica has had, or -1. */
  readonly reached: number;
  readonly present: ReadonlySet<string>;
  readonly removed: ReadonlySet<string>;
  readonly epoch: number;
};

export const blankMemory: ReplicaMemory = { reached: -1, present: new Set(), removed: new Set(), epoch: 0 };
const watchedPrefixes = [keyPrefixes.object, keyPrefixes.bucket, keyPrefixes.link].map((prefix) =>
  prefix.charCodeAt(0),
);

export class History {
  readonly violations: string[] = [];
  /** The times at which the home committed each of its states. */
  readonly #times: number[] = [];
  /** The number of the latest state with each text. */
  readonly #numbers = new Map<string, number>();
  /** The number of the first state that had each version with its tags. */
  readonly #firstStates = new Map<string, number>();
  #versionsOfHome: ReadonlySet<string> = new Set();
  readonly memories = new Map<string, ReplicaMemory>();
  readonly #bucket: string;
  readonly #clock: Clock;

  constructor(bucket: string, clock: Clock) {
    this.#bucket = bucket;
    this.#clock = clock;
  }

  onCommit(site: SimSite, { put = [], delete: deletes = [] }: Commit): void {
    if (![...put.map(({ key }) => key), ...deletes].some((key) => watchedPrefixes.includes(key[0] ?? 0))) return;
    const state = this.stateOf(site);
    if (site.name === 'a') this.#recordState(state);
    else this.#checkReplica(site, state);
  }

  #recordState(state: BucketState): void {
    const number = this.#times.push(this.#clock.wallMs()) - 1;
    this.#numbers.set(state.text, number);
    this.#versionsOfHome = new Set(state.versions.map(idOf));
    for (const line of state.versions.map(describe))
      if (!this.#firstStates.has(line)) this.#firstStates.set(line, number);
  }

  stateOf({ disks }: SimSite): BucketState {
    return this.#stateAt(disks.file.state);
  }

  readonly #stateAt = memoize(({ entries }: MemoryState): BucketState => {
    const stored = find(entries, mapKey(bucketKey(this.#bucket)));
    if (stored === undefined) return { bucket: undefined, versions: [], text: '' };
    const bucket = bucketCodec.decode(stored.value);
    const { from, to } = versionsIn(bucket.id);
    const versions = [...ascend(entries, boundsOf(from, to))].map(({ value }) => decode(value));
    return { bucket, versions, text: [bucket.versioning, bucket.policy, ...versions.map(describe)].join('\n') };
  });

  /** Whether the replica has had the last state that the home committed before this time. */
  hasReachedTime(site: SimSite, timeMs: number): boolean {
    return this.#reached(site) >= this.#times.findLastIndex((each) => each < timeMs);
  }

  hasReachedVersion(site: SimSite, version: VersionRecord): boolean {
    return this.#reached(site) >= (this.#firstStates.get(describe(version)) ?? Number.POSITIVE_INFINITY);
  }

  throwIfViolated(): void {
    if (this.violations.length > 0) throw new Error(this.violations.slice(0, 3).join('\n\n'));
  }

  /** The home may have returned to the replica's state since the replica's last commit. */
  #reached(site: SimSite): number {
    const { bucket, text } = this.stateOf(site);
    const now = bucket?.sites?.isIncomplete === true ? -1 : (this.#numbers.get(text) ?? -1);
    return Math.max(now, this.memories.get(site.name)?.reached ?? -1);
  }

  #checkReplica(site: SimSite, { bucket, versions, text }: BucketState): void {
    const before = this.memories.get(site.name) ?? blankMemory;
    // An independent bucket that becomes a replica again gets all of the home's versions.
    if (bucket === undefined || !isReplica(bucket)) {
      this.memories.set(site.name, { ...blankMemory, reached: before.reached });
      return;
    }
    const link = find(site.disks.file.state.entries, mapKey(linkKey(bucket.id, bucket.sites.home)));
    const isRejoining = link !== undefined && linkCodec.decode(link.value).rejoin?.isRunning === true;
    const present = new Set(versions.map(idOf));
    const { epoch } = bucket.sites;
    // A new epoch means that the operator has gone back to the restored home, and so wants its versions back.
    const wanted = epoch === before.epoch ? new Set<string>() : this.#versionsOfHome;
    const gone = before.removed.union(before.present.difference(present));
    const removed = isRejoining ? new Set<string>() : gone.difference(wanted);
    const fail = (what: string) =>
      this.violations.push(`at ${this.#clock.monotonicMs()} ms, site ${site.name} ${what}`);
    for (const id of removed.intersection(present)) fail(`has the removed version ${id} again`);
    const isComplete = bucket.sites.isIncomplete !== true;
    const number = isComplete ? this.#numbers.get(text) : before.reached;
    if (number === undefined) fail(`has a state that the home never had:\n${text}`);
    this.memories.set(site.name, { reached: Math.max(before.reached, number ?? -1), present, removed, epoch });
  }
}

const decode = memoize((value: Uint8Array) => versionCodec.decode(value));

const describe = memoize((version: VersionRecord): string => {
  const { isNull, isDeleteMarker, etag, tags, changeCount, modifiedAtMs } = version;
  return [idOf(version), isNull, isDeleteMarker, etag, JSON.stringify(tags), changeCount, modifiedAtMs].join(' ');
});
