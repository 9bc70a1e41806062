/**
 * The active site creates every bucket of a pair. The other site asks it to.
 *
 * 1. One commit creates the bucket with its roles, and expects the record of the sets. If the set is released, the
 *    standby is `behind`, and that is all. Otherwise it is `ready`, and the bucket is *unconfirmed*: it accepts no
 *    write, and no client learns of it.
 * 2. The standby creates a complete copy (confirm-bucket.ts). Only then does the bucket exist for clients.
 *
 * A bucket that stays in this site has no roles. The partner reserves its name before the commit.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { Semaphore } from '../../../../base/async/semaphore.ts';
import { memoize } from '../../../../base/collections/memoize.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { checkBucketName } from '../../../../contracts/s3/names.ts';
import { type BucketId, newId } from '../../../../contracts/storage/ids.ts';
import { addBucket, bucketExists } from '../../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import { isReplicated, isUnsettled } from '../../../../store/catalog/replicated.ts';
import { absent } from '../../../../store/catalog/stored.ts';
import { answering, ask, isSiteFailure, type PeerMethod } from '../../peers.ts';
import { haveSameTerm } from '../../protocol/core/sets.ts';
import { copyOf } from '../accept-offer.ts';
import { ignorePassing } from '../agree.ts';
import { reachMs } from '../catch-up.ts';
import { type Pair, readPair, sidesWith } from '../sets/records.ts';
import { announce, confirmBucket } from './confirm-bucket.ts';
import { lookUpName, requestBucket } from './messages.ts';
import { type NameDependencies, needsSite, notActive, proveOrAsk, requireActive, whenAlone } from './partner.ts';
import { fetchCopy, needsNoProof, readName, settling } from './read-names.ts';
import { reservationKey } from './records.ts';
import { hasReservationsOf, nameIsElsewhere } from './reservations.ts';
import { syncNames } from './sync.ts';

/** Creations contend for the same few records, so a burst of them would delay the standby until it is released. */
const placesOf = memoize<NameDependencies['leases'], Semaphore>(() => new Semaphore('creations of buckets', 8, 1_000));

type Request = ReturnType<typeof requestBucket.request.decode>;

export type Creation = Request & {
  /** The bucket is filled before it is protected, as in a restore. Only the active site may then create it. */
  readonly staysHere?: boolean | undefined;
};

/**
 * Creates the bucket, and resolves with its home's record. In a pair, it gets another id. Rejects with `already_exists`
 * if this site can serve a bucket of that name.
 */
export async function createBucket(
  deps: NameDependencies,
  creation: Creation,
  options: CallOptions,
): Promise<BucketRecord> {
  const { bucket, staysHere } = creation;
  const { name } = bucket;
  const partner = (await deps.readGroup(options))?.partner;
  const own = partner === undefined ? undefined : await readName(deps, name, options);
  // A site serves the buckets outside the sets even while it is cut off.
  if (own !== undefined && needsNoProof(own, partner ?? '')) throw bucketExists(name);
  for (const pause = settling(deps, options); ; await pause(name)) {
    const asking = { question: lookUpName, request: { name }, needsActive: true };
    const { pair, answer } = await proveOrAsk(deps, asking, options);
    if (pair === undefined) {
      await addBucket(deps.context.kv, bucket, { ...options, isLimited: staysHere !== true });
      return bucket;
    }
    if (answer?.isOnlyThere === true) throw nameIsElsewhere(name, pair.partner);
    const created =
      answer === undefined
        ? await tryCreating(deps, pair, creation, options)
        : await askActive(deps, { site: pair.partner, existing: answer.bucket }, creation, options);
    if (created !== undefined) return created;
  }
}

/** Resolves with undefined if nothing was created, and the caller must try again. */
async function askActive(
  deps: NameDependencies,
  { site, existing }: { readonly site: string; readonly existing: BucketRecord | undefined },
  { staysHere, ...request }: Creation,
  options: CallOptions,
): Promise<BucketRecord | undefined> {
  const { name } = request.bucket;
  if (existing !== undefined) {
    if (await fetchCopy(deps, existing, site, options)) throw bucketExists(name);
    return undefined;
  }
  if (staysHere === true) {
    const problem = `Only the active site of the pair creates buckets. Run the command in site ${site}`;
    throw new CopysetError('precondition_failed', problem);
  }
  try {
    const { bucket } = await ask({ peers: deps.peers, site }, requestBucket, request, { ...options, reachMs });
    await fetchCopy(deps, bucket, site, options);
    return bucket;
  } catch (error) {
    if (isCopysetError(error, 'already_exists') || (isCopysetError(error) && error.details.reason === notActive.reason))
      return undefined;
    // The call may have created the bucket, so only the client can decide to repeat it.
    throw isSiteFailure(error) ? needsSite(site, error) : error;
  }
}

export function serveCreations(deps: NameDependencies): PeerMethod {
  return answering(requestBucket, async (request, peer, options) => {
    const { name } = request.bucket;
    checkBucketName(name);
    const bucket = await copyOf(deps, request.bucket, undefined, options);
    for (const pause = settling(deps, options); ; await pause(name)) {
      const pair = await requireActive(deps, peer.name, options);
      const created = await tryCreating(deps, pair, { ...request, bucket, isForPartner: true }, options);
      if (created !== undefined) return { bucket: created };
    }
  });
}

/** Runs at the active site, which has proof. Resolves with undefined if nothing was created. */
async function tryCreating(
  deps: NameDependencies,
  pair: Pair,
  creation: Creation & { readonly isForPartner?: boolean },
  options: CallOptions,
): Promise<BucketRecord | undefined> {
  const { context, limits } = deps;
  const bucket = { ...creation.bucket, id: newId<BucketId>(context.random) };
  const existing = await readName(deps, bucket.name, options);
  if (existing !== undefined && isUnsettled(existing)) return undefined;
  if (existing !== undefined) throw bucketExists(bucket.name);
  await requireUnreserved(deps, pair.partner, bucket.name, options);
  const isBelowLimit = (await context.buckets.where(isReplicated, options)).length < limits.maxBuckets;
  if (!isBelowLimit && creation.isForPartner === true) {
    const problem = `The pair replicates ${limits.maxBuckets} buckets, which is the limit`;
    const advice = 'Delete one, or create an unprotected bucket in the active site';
    throw new CopysetError('request.too_large', `${problem}. ${advice}`, { details: { reason: 'buckets' } });
  }
  using _place = await placesOf(deps.leases).acquire(1, options);
  // The record of the sets changes every second, and the commit expects it.
  const now = await readPair(deps, options);
  if (now?.isActive !== true || now.sets.record.term !== pair.sets.record.term) return undefined;
  return isBelowLimit && creation.staysHere !== true
    ? await createProtected(deps, now, { ...creation, bucket }, options)
    : await createLocal(deps, now, { ...creation, bucket }, options);
}

/** The partner may have deleted its bucket since it last sent its names, or may never have sent them. */
async function requireUnreserved(deps: NameDependencies, partner: string, name: string, options: CallOptions) {
  const { kv } = deps.context;
  const isReserved = async () => (await kv.get(reservationKey(name), options)) !== undefined;
  if (!(await isReserved()) && (await hasReservationsOf(kv, partner, options))) return;
  await syncNames(deps, partner, options).catch(ignorePassing);
  if (await isReserved()) throw nameIsElsewhere(name, partner);
}

async function createProtected(deps: NameDependencies, pair: Pair, creation: Creation, options: CallOptions) {
  const { partner } = pair;
  const { self } = (await sidesWith(deps, partner, options)).group;
  const isAlone = whenAlone(pair) !== undefined;
  const sites = {
    self: self.name,
    selfNumber: self.number,
    home: self.name,
    replicas: [partner],
    epoch: 0,
    changeCount: 1,
    lineage: newId<string>(deps.context.random),
    standby: { site: partner, state: isAlone ? 'behind' : 'ready' },
    failsOverAutomatically: true,
    movesToActive: true,
    // After a failover, the bucket follows the others when they return.
    former: pair.sets.record.isTemporary === true ? { home: partner, standby: self.name } : undefined,
    readsLatest: creation.readsLatest || undefined,
    keepsLostStandby: creation.keepsLostStandby || undefined,
    isUnconfirmed: !isAlone || undefined,
  } as const;
  const bucket = { ...creation.bucket, isFromOption: undefined, sites };
  if (!(await tryAdding(deps, pair, { ...creation, bucket }, options))) return undefined;
  if (isAlone) {
    deps.onNewRoles();
    return bucket;
  }
  const outcome = await confirmBucket(deps, bucket, options);
  if (outcome === 'taken') throw nameIsElsewhere(bucket.name, partner);
  return outcome === 'superseded' ? undefined : outcome;
}

async function createLocal(deps: NameDependencies, pair: Pair, creation: Creation, options: CallOptions) {
  const { partner } = pair;
  const bucket = { ...creation.bucket, isFromOption: undefined };
  const outcome = await announce(deps, { site: partner, bucket, term: pair.sets.record.term }, options);
  if (outcome === 'taken') throw nameIsElsewhere(bucket.name, partner);
  const now = await readPair(deps, options);
  if (outcome === 'superseded' || now === undefined || !haveSameTerm(now.sets.record, pair.sets.record))
    return undefined;
  if (outcome === 'alone' && whenAlone(now) === undefined) return undefined;
  return (await tryAdding(deps, now, { ...creation, bucket }, options)) ? bucket : undefined;
}

/** Resolves with false if the record of the sets has changed, or if the name is no longer free. */
async function tryAdding({ context }: NameDependencies, { sets }: Pair, creation: Creation, options: CallOptions) {
  const { bucket, staysHere } = creation;
  const also = { expect: [sets.unchanged, absent(reservationKey(bucket.name))] };
  try {
    await addBucket(context.kv, bucket, { ...options, isLimited: staysHere !== true, also });
    return true;
  } catch (error) {
    if (isCopysetError(error, 'already_exists', 'conflict')) return false;
    throw error;
  }
}
