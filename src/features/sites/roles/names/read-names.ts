/**
 * Reads which buckets exist in a pair. That a name is free needs proof, like any other answer. A bucket that is being
 * created or deleted makes the reader wait, because a failover could cancel either.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { BucketPage } from '../../../../store/catalog/buckets.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../../store/catalog/records/bucket.ts';
import { isHome, isUnsettled, unsettled } from '../../../../store/catalog/replicated.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import { listedBucket } from '../../../../store/object/info.ts';
import type { ListedBucket } from '../../../../store/object/store.ts';
import { answering, type PeerMethod } from '../../peers.ts';
import { targetSetOf } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { acceptOffer } from '../accept-offer.ts';
import { ignorePassing } from '../agree.ts';
import type { Pair } from '../sets/records.ts';
import { listNames, lookUpName } from './messages.ts';
import { maxWaitMs, type NameDependencies, proveOrAsk, requireActive, whenAlone } from './partner.ts';
import { reservationKey } from './records.ts';
import { nameIsElsewhere } from './reservations.ts';
import { syncNames } from './sync.ts';

const pollMs = { first: 5, max: 100 };
/** A deletion that may go on without the standby has ended after this time. */
const maxDeletionMs = 12_000;

/** Returns a function that pauses for a bucket that is being created or deleted, and rejects if that takes too long. */
export function settling({ context: { clock } }: SiteDependencies, { signal }: CallOptions) {
  const endMs = clock.monotonicMs() + maxWaitMs;
  let pauseMs = pollMs.first;
  return async (name: string): Promise<void> => {
    if (clock.monotonicMs() >= endMs) throw unsettled(name);
    await clock.sleep(pauseMs, { signal });
    pauseMs = Math.min(pollMs.max, 1.5 * pauseMs);
  };
}

export async function readName({ context }: SiteDependencies, name: string, { signal }: CallOptions) {
  return (await readRecord(context.kv, bucketCodec, bucketKey(name), { signal }))?.record;
}

/** Whether the bucket fails over between this site and `partner`, or will when it has entered its set. */
export function isPaired({ sites }: BucketRecord, partner: string): boolean {
  const set = targetSetOf(sites);
  return set !== undefined && [set.home, set.standby].every((site) => site === partner || site === sites?.self);
}

/** Whether this site knows by itself that the bucket exists, because the partner can neither take nor delete it. */
export function needsNoProof(bucket: BucketRecord, partner: string): boolean {
  return !isPaired(bucket, partner) || (isHome(bucket) && bucket.sites.isEntering === true && !isUnsettled(bucket));
}

/**
 * Creates this site's copy of a bucket that the partner has created alone, so that requests can be forwarded. Resolves
 * with whether this site has a copy.
 */
export async function fetchCopy(deps: SiteDependencies, bucket: BucketRecord, partner: string, options: CallOptions) {
  const own = await readName(deps, bucket.name, options);
  if (own?.id === bucket.id) return true;
  const self = (await deps.readGroup(options))?.self;
  // A standby that was awaited has had its copy, so the bucket may have been deleted since.
  if (self === undefined || bucket.sites?.home !== partner || bucket.sites.standby?.state !== 'behind') return false;
  if (own !== undefined) await syncNames(deps, partner, options).catch(ignorePassing);
  await acceptOffer(deps, { bucket, self, from: partner }, options).catch(ignorePassing);
  return (await readName(deps, bucket.name, options))?.id === bucket.id;
}

/** Rejects if the partner has a bucket of this name that stays there, so that no client takes it for missing. */
export async function refuseIfReserved(deps: SiteDependencies, pair: Pair, name: string, options: CallOptions) {
  const isReserved = async () => (await deps.context.kv.get(reservationKey(name), options)) !== undefined;
  if (!(await isReserved())) return;
  if (whenAlone(pair) === undefined) await syncNames(deps, pair.partner, options).catch(ignorePassing);
  if (await isReserved()) throw nameIsElsewhere(name, pair.partner, 'site.not_home');
}

/** Lists the page, or resolves with undefined if this site is in no pair. */
export async function listInPair(deps: NameDependencies, page: BucketPage, options: CallOptions) {
  const { prefix, after, limit } = page;
  const request = { prefix, after, limit: Number.isFinite(limit) ? limit : undefined };
  const reading = new PageReading(deps, page, options);
  for (;;) {
    const { pair, answer } = await proveOrAsk(deps, { question: listNames, request }, options);
    if (pair === undefined) return undefined;
    if (answer === undefined) {
      const buckets = await reading.next();
      if (buckets !== undefined) return buckets.slice(0, limit).map(listedBucket);
      continue;
    }
    const isOwn = (bucket: BucketRecord) => isIn(page, bucket) && needsNoProof(bucket, pair.partner);
    const own = (await deps.context.buckets.all(options)).filter(isOwn);
    const replicaOf = { home: pair.partner, isIncomplete: true, isWriter: false };
    const all: ListedBucket[] = [...answer.buckets.map((each) => ({ ...each, replicaOf })), ...own.map(listedBucket)];
    return [...new Map(all.map((each) => [each.name, each])).values()].sort(byName).slice(0, limit);
  }
}

function isIn({ prefix, after, hidesRootOnly }: BucketPage, { name, isRootOnly }: BucketRecord): boolean {
  return name > after && name.startsWith(prefix) && !(hidesRootOnly && isRootOnly === true);
}

function byName(left: { readonly name: string }, right: { readonly name: string }): number {
  return left.name < right.name ? -1 : 1;
}

/**
 * Reads the buckets until no name is open. Some bucket may always be open while clients create and delete many, so a
 * name keeps the last state in which it was settled.
 */
class PageReading {
  readonly #read: () => Promise<readonly BucketRecord[]>;
  readonly #pause: (name: string) => Promise<void>;
  readonly #isLate: () => boolean;
  /** The buckets of the last read. One is unsettled only if its name was so in every read. */
  #known: Map<string, BucketRecord> | undefined;

  constructor(deps: SiteDependencies, page: BucketPage, options: CallOptions) {
    this.#read = async () => (await deps.context.buckets.all(options)).filter((bucket) => isIn(page, bucket));
    this.#pause = settling(deps, options);
    const endMs = deps.context.clock.monotonicMs() + maxDeletionMs;
    this.#isLate = () => deps.context.clock.monotonicMs() >= endMs;
  }

  /** Each call needs its own proof. Resolves with undefined after a pause if it must be called again. */
  async next(): Promise<BucketRecord[] | undefined> {
    const before = this.#known;
    const buckets = (await this.#read()).flatMap((bucket) =>
      isUnsettled(bucket) && before !== undefined ? (before.get(bucket.name) ?? []) : bucket,
    );
    this.#known = new Map(buckets.map((bucket) => [bucket.name, bucket]));
    // Such a deletion waits for a standby that is away, and whose lease has ended. So no site says that it is done.
    const isStuck = ({ sites }: BucketRecord) => sites?.isDeleting === true && this.#isLate();
    const open = buckets.find((bucket) => isUnsettled(bucket) && !isStuck(bucket));
    if (open === undefined) return buckets;
    await this.#pause(open.name);
    return undefined;
  }
}

export function serveNameReads(deps: NameDependencies): PeerMethod[] {
  const lookUp = answering(lookUpName, async ({ name }, peer, options) => {
    for (const pause = settling(deps, options); ; await pause(name)) {
      await requireActive(deps, peer.name, options);
      const bucket = await readName(deps, name, options);
      if (bucket !== undefined && !isPaired(bucket, peer.name)) return { isOnlyThere: true };
      if (bucket === undefined || !isUnsettled(bucket)) return { bucket };
    }
  });
  const list = answering(listNames, async ({ limit = Number.POSITIVE_INFINITY, ...range }, peer, options) => {
    const reading = new PageReading(deps, { ...range, limit, hidesRootOnly: true }, options);
    for (;;) {
      await requireActive(deps, peer.name, options);
      const buckets = (await reading.next())?.filter((bucket) => isPaired(bucket, peer.name));
      if (buckets) return { buckets: buckets.slice(0, limit).map(({ name, createdAtMs }) => ({ name, createdAtMs })) };
    }
  });
  return [lookUp, list];
}
