/**
 * Remembers where listings have found only delete markers and old versions. A listing that begins in such a *gap* jumps
 * to its end, if the keys that the change log names there are still deleted. So a client that repeats a request gets
 * further each time, and never misses an object.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { compareBytes } from '../../base/bytes.ts';
import { isCopysetError } from '../../base/errors.ts';
import { TeamQueue } from '../../base/teams/team-queue.ts';
import type { Change, Kv, KvStatus, Revision } from '../kv/kv.ts';
import { type KeyListing, type KeyQuery, listKeys, startOfListing } from './listing.ts';
import type { BucketRecord } from './records/bucket.ts';
import { listedVersionDecoder, versionTailBytes } from './records/version.ts';

type Gap = {
  /** The catalog keys from `from` up to `to` belong to deleted objects. */
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  /** The value of `after` with which a listing begins at `to`. */
  readonly end: string;
  readonly records: number;
  /** The gap is still empty unless it has changed since this revision. */
  readonly revision: Revision;
  readonly incarnation: string;
};

type Listing = { readonly team: string; readonly name: string };
/** `records` counts what the check has read. */
type Check = CallOptions & { records: number };

const maxListings = 250;
const maxGapsPerListing = 8;
const checksAtOnce = 4;
const changesPerRead = 500;
/** Lifecycle rules change adjacent keys, so one read usually covers several of them. */
const recordsPerLookUp = 16;
/** A page reads about this many records at most to check a gap, and no more than the gap has. */
const maxCheckedRecords = 200_000;

export class ListingGaps {
  readonly #kv: Kv;
  /** The gaps of each team by the names of their listings, the least recently used first. */
  readonly #byTeam = new Map<string, Map<string, readonly Gap[]>>();
  /** A team runs one check of the change log at a time. The admission of requests limits how many wait. */
  readonly #permits: TeamQueue = new TeamQueue(
    () => this.#permits.held < checksAtOnce,
    (team) => this.#permits.heldBy(team) === 0,
  );
  /** The last incarnation that was seen. A gap needs one from before its page, because a failover may lose markers. */
  #incarnation: string | undefined;

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /** Works like `listKeys`, on a view of the same store. The changes that it reads count as hidden records. */
  async list(
    kv: Kv,
    bucket: BucketRecord,
    query: KeyQuery,
    { team, ...options }: CallOptions & Pick<Listing, 'team'>,
  ): Promise<KeyListing> {
    const listing = { team, name: JSON.stringify([bucket.id, query.prefix, query.delimiter]) };
    const from = startOfListing(bucket, query);
    const check = { signal: options.signal, records: 0 };
    const gap = from && (await this.#confirmedAround(listing, from, check));
    this.#incarnation ??= (await this.#kv.status(options)).incarnation;
    const { incarnation = this.#incarnation, revision = Number.POSITIVE_INFINITY } = gap ?? {};

    const page = await listKeys(kv, bucket, { ...query, after: gap?.end ?? query.after }, options);
    const end = page.versions.length + page.commonPrefixes.length === 0 ? page.next : undefined;
    const to = end === undefined ? undefined : startOfListing(bucket, { ...query, after: end });
    if (from !== undefined && end !== undefined && to !== undefined) {
      const range = { from: gap?.from ?? from, to, end, records: (gap?.records ?? 0) + page.hiddenRecords };
      this.#replace(listing, range, { ...range, incarnation, revision: Math.min(revision, page.revision) });
    }
    return { ...page, hiddenRecords: page.hiddenRecords + check.records };
  }

  async #confirmedAround(listing: Listing, key: Uint8Array, check: Check): Promise<Gap | undefined> {
    const before = this.#furthestAround(listing, key);
    if (before === undefined) return undefined;
    const call = { signal: check.signal };
    const status = await this.#kv.status(call);
    this.#incarnation = status.incarnation;
    if (status.revision < before.revision) {
      this.#replace(listing, before, undefined);
      return undefined;
    }
    await this.#permits.take(listing.team, 1, call);
    // An earlier check may have confirmed or dropped the gap, so concurrent requests share one check.
    const known = this.#furthestAround(listing, key);
    let gap: Gap | undefined;
    try {
      gap = known && (await this.#confirm(known, status, check));
      return gap;
    } finally {
      // A check that has failed drops the gap, so that no client can have it repeated.
      if (known !== undefined) this.#replace(listing, known, gap);
      this.#permits.release(listing.team, 1);
    }
  }

  #furthestAround({ team, name }: Listing, key: Uint8Array): Gap | undefined {
    const around = this.#byTeam
      .get(team)
      ?.get(name)
      ?.filter((gap) => contains(gap, { from: key, to: key }));
    return around?.sort((one, other) => compareBytes(one.to, other.to)).at(-1);
  }

  /** Forgets all gaps within `range`. */
  #replace({ team, name }: Listing, range: Span, gap: Gap | undefined): void {
    const own = this.#byTeam.getOrInsertComputed(team, () => new Map<string, readonly Gap[]>());
    const others = (own.get(name) ?? []).filter((other) => !contains(range, other));
    own.delete(name);
    own.set(name, others.concat(gap ?? []).slice(-maxGapsPerListing));
    this.#evict();
  }

  /** The team with the most listings loses one. */
  #evict(): void {
    if (this.#byTeam.values().reduce((sum, { size }) => sum + size, 0) <= maxListings) return;
    const [team, own] = this.#byTeam.entries().reduce((most, each) => (each[1].size > most[1].size ? each : most));
    own.delete(own.keys().next().value as string);
    if (own.size === 0) this.#byTeam.delete(team);
  }

  /** Returns the gap at this revision or a later one, if it is certainly still empty. */
  async #confirm(gap: Gap, { revision, incarnation }: KvStatus, check: Check): Promise<Gap | undefined> {
    const call = { signal: check.signal };
    if (incarnation !== gap.incarnation || revision - gap.revision > budgetOf(gap)) return undefined;
    let after = gap.revision;
    while (after < revision) {
      const changes = await this.#kv.changes(after, changesPerRead, call).catch(unlessCompacted);
      if (changes === undefined) return undefined;
      for (const { puts, deletes } of changes) check.records += puts.length + deletes.length;
      if (check.records > budgetOf(gap) || !(await this.#staysEmpty(gap, changes, check))) return undefined;
      after = changes.at(-1)?.revision ?? revision;
    }
    return { ...gap, revision: after };
  }

  /** A new version or the removal of a marker can reveal an object, but a new marker cannot. */
  async #staysEmpty(gap: Gap, changes: readonly Change[], check: Check): Promise<boolean> {
    const { from, to } = gap;
    const isInGap = (key: Uint8Array) => compareBytes(from, key) <= 0 && compareBytes(key, to) < 0;
    const changed = changes.flatMap(({ puts, deletes }) => [
      ...puts.filter(({ key, value }) => isInGap(key) && !isMarker(value)).map(({ key }) => key),
      ...deletes.filter(isInGap),
    ]);
    let seen: Uint8Array | undefined;
    const isSeen = (object: Uint8Array) => seen !== undefined && compareBytes(object, seen) <= 0;
    for (const object of changed.map(objectOf).sort(compareBytes)) {
      if (isSeen(object)) continue;
      const query = { from: object, to, limit: recordsPerLookUp };
      const { entries, more } = await this.#kv.range(query, { signal: check.signal });
      check.records += entries.length;
      for (const { key, value } of entries) {
        if (!isSeen(objectOf(key)) && !isMarker(value)) return false;
        seen = objectOf(key);
      }
      if (!more) break;
      if (check.records > budgetOf(gap)) return false;
    }
    return true;
  }
}

function budgetOf({ records }: Gap): number {
  return Math.min(records, maxCheckedRecords);
}

type Span = Pick<Gap, 'from' | 'to'>;

function contains(outer: Span, inner: Span): boolean {
  return compareBytes(outer.from, inner.from) <= 0 && compareBytes(inner.to, outer.to) <= 0;
}

/** Returns the part of a catalog key that all versions of the object share. */
function objectOf(key: Uint8Array): Uint8Array {
  return key.subarray(0, -versionTailBytes);
}

function isMarker(value: Uint8Array): boolean {
  return listedVersionDecoder.decode(value).isDeleteMarker;
}

function unlessCompacted(error: unknown): undefined {
  if (!isCopysetError(error, 'kv.compacted')) throw error;
}
