/**
 * The standby confirms a new bucket. It does so only in the term of the active site, in a commit that expects its
 * record of the sets. A takeover changes that record, so it finds either a complete copy or none. In the second case,
 * no client has heard of the bucket, and its home drops it.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { checkBucketName } from '../../../../contracts/s3/names.ts';
import { newId } from '../../../../contracts/storage/ids.ts';
import { addBucket, findPlaceholder, planRemovedBucket, removePlaceholder } from '../../../../store/catalog/buckets.ts';
import { readKeptBucket } from '../../../../store/catalog/kept.ts';
import { type BucketRecord, bucketKey } from '../../../../store/catalog/records/bucket.ts';
import type { BucketSites, LogPosition } from '../../../../store/catalog/records/bucket-sites.ts';
import {
  isUnsettled,
  linkCodec,
  linkKey,
  linkReportCodec,
  linkReportKey,
  noReport,
  type ReplicatedBucket,
  unsettled,
} from '../../../../store/catalog/replicated.ts';
import { absent, transact, unchanged } from '../../../../store/catalog/stored.ts';
import { answering, ask, type PeerMethod } from '../../peers.ts';
import { onlyRoles } from '../../protocol/core/roles.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { haveRolesChanged, rolesChanged } from '../../protocol/problems.ts';
import { copyOf } from '../accept-offer.ts';
import { reachMs } from '../catch-up.ts';
import { type Pair, readPair, sidesWith } from '../sets/records.ts';
import { changeSites, findSame } from '../store-roles.ts';
import { announceBucket } from './messages.ts';
import { tellOrRelease, whenAlone } from './partner.ts';
import { readName } from './read-names.ts';
import { reservationCodec, reservationKey } from './records.ts';
import { readNotes, syncNames } from './sync.ts';

type Announcement = ReturnType<typeof announceBucket.request.decode>;
type Outcome = ReturnType<typeof announceBucket.answer.decode>['outcome'];

/** Tells the partner of a new bucket. The active site goes on `alone` if the partner keeps failing. */
export function announce(
  deps: SiteDependencies,
  { site, ...request }: Announcement & { site: string },
  options: CallOptions,
) {
  const tell = async (call: CallOptions) => {
    // The partner may still have an earlier bucket of that name.
    const notes = await readNotes(deps, site, call);
    if (notes.some(({ name }) => name === request.bucket.name)) await syncNames(deps, site, call);
    const { outcome } = await ask({ peers: deps.peers, site }, announceBucket, request, { ...call, reachMs });
    if (outcome === 'taken' && notes.length > 0) throw unsettled(request.bucket.name);
    return outcome;
  };
  return tellOrRelease(deps, { site, tell, mayGoAlone: true }, options);
}

/**
 * Settles an unconfirmed bucket at its home. Resolves with its record, or with the reason for which it was dropped. The
 * request that has created it and the role keeper may both call this.
 */
export async function confirmBucket(
  deps: SiteDependencies,
  found: ReplicatedBucket,
  options: CallOptions,
): Promise<BucketRecord | Exclude<Outcome, 'accepted'>> {
  const site = found.sites.standby?.site ?? '';
  for (;;) {
    // The bucket is read after the position. If it is still unconfirmed, it is therefore empty at that position.
    const { end: start } = (await deps.writer.open(found.id, options)).head.record;
    const bucket = (await findSame(deps.context.kv, found, options))?.record as ReplicatedBucket | undefined;
    if (bucket === undefined) throw unsettled(found.name);
    if (bucket.sites.isUnconfirmed !== true) return bucket;
    const term = (await readPair(deps, options))?.sets.record.term ?? 0;
    const outcome = await announce(deps, { site, bucket, term, start }, options);
    if (outcome === 'taken' || outcome === 'superseded') {
      if (await dropUnconfirmed(deps, bucket, options)) return outcome;
      continue;
    }
    const plan = async (own: BucketSites) => {
      if (own.isUnconfirmed !== true) return undefined;
      return outcome === 'alone' ? planAlone(deps, bucket, options) : planConfirmed(deps, bucket, start, options);
    };
    try {
      return await changeSites(deps, bucket, plan, options);
    } catch (error) {
      if (!haveRolesChanged(error)) throw error;
    }
  }
}

async function planAlone(deps: SiteDependencies, { name, sites }: ReplicatedBucket, options: CallOptions) {
  const fence = whenAlone(await readPair(deps, options));
  if (fence === undefined) throw rolesChanged(name);
  const standby = sites.standby && ({ ...sites.standby, state: 'behind' } as const);
  const changeCount = sites.changeCount + 1;
  return { sites: { ...sites, standby, changeCount, isUnconfirmed: undefined }, also: { expect: [fence] } };
}

/** The standby gets a report, which keeps the log from being trimmed before its link has asked for it. */
async function planConfirmed(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  applied: LogPosition,
  options: CallOptions,
) {
  const { id, sites } = bucket;
  const site = sites.standby?.site ?? '';
  const key = linkReportKey(id, { from: sites.self, to: site });
  const contactMs = Math.floor(deps.wallMs());
  const value = linkReportCodec.encode({ ...noReport, site, siteNumber: 0, isScanning: false, applied, contactMs });
  const hasReported = (await deps.context.kv.get(key, options)) !== undefined;
  const also = hasReported ? {} : { expect: [absent(key)], put: [{ key, value }] };
  return { sites: { ...sites, isUnconfirmed: undefined }, also };
}

/** Resolves with false if the bucket has been confirmed meanwhile. Nothing is kept, because it never existed. */
async function dropUnconfirmed(deps: SiteDependencies, bucket: BucketRecord, options: CallOptions): Promise<boolean> {
  const { kv } = deps.context;
  const attempt = async () => {
    const stored = await findSame(kv, bucket, options);
    if (stored?.record.sites?.isUnconfirmed !== true) return { commit: {}, value: stored === undefined };
    const { expect, put, delete: keys } = await planRemovedBucket(kv, bucket.id, options);
    return { commit: { expect: [unchanged(stored), ...expect], put, delete: [stored.key, ...keys] }, value: true };
  };
  const isDropped = await transact(kv, attempt, options);
  deps.onNewRoles();
  return isDropped;
}

export function serveAnnouncements(deps: SiteDependencies): PeerMethod {
  return answering(announceBucket, async (request, peer, options) => {
    checkBucketName(request.bucket.name);
    for (;;) {
      const outcome = await tryAccepting(deps, peer.name, request, options);
      if (outcome !== undefined) return { outcome };
    }
  });
}

/** Resolves with undefined if the commit has met another change. */
async function tryAccepting(
  deps: SiteDependencies,
  from: string,
  request: Announcement,
  options: CallOptions,
): Promise<Outcome | undefined> {
  const { kv } = deps.context;
  const { bucket, term, start } = request;
  // The pair is read first. Once its term has passed, no copy can appear after the read of the name.
  const pair = await readPair(deps, options);
  const existing = await readName(deps, bucket.name, options);
  if (existing?.id === bucket.id) return 'accepted';
  if (pair?.partner !== from) return 'superseded';
  const { record } = pair.sets;
  if (pair.isActive && record.term >= term) return 'superseded';
  if (record.term !== term)
    throw new CopysetError('site.unreachable', 'The two sites have yet to agree on the active site');
  // This call may have been delayed until after the deletion of its bucket.
  if ((await readKeptBucket(kv, bucket.id, options)) !== undefined) return 'superseded';
  if (existing !== undefined && isUnsettled(existing)) throw unsettled(bucket.name);
  const placeholder = existing && (await findPlaceholder(kv, bucket.name, options));
  if (existing !== undefined && placeholder === undefined) return 'taken';
  try {
    if (placeholder !== undefined) await removePlaceholder(kv, placeholder, options);
    if (start === undefined) return await reserve(deps, pair, bucket, options);
    await addCopy(deps, pair, { bucket, start, placeholder }, options);
    return 'accepted';
  } catch (error) {
    if (isCopysetError(error, 'already_exists', 'conflict', 'not_empty', 'not_found')) return undefined;
    throw error;
  }
}

async function reserve(
  { context }: SiteDependencies,
  { sets }: Pair,
  { name, id }: BucketRecord,
  options: CallOptions,
) {
  const value = reservationCodec.encode({ name, id, announcedAtMs: context.stamps.nowMs() });
  const commit = { expect: [sets.unchanged, absent(bucketKey(name))], put: [{ key: reservationKey(name), value }] };
  return (await context.kv.commit(commit, options)).committed ? 'accepted' : undefined;
}

type Birth = {
  readonly bucket: BucketRecord;
  readonly start: LogPosition;
  readonly placeholder?: BucketRecord | undefined;
};

async function addCopy(
  deps: SiteDependencies,
  { partner, sets }: Pair,
  birth: Birth,
  options: CallOptions,
): Promise<void> {
  const { kv, random } = deps.context;
  const { bucket, start, placeholder } = birth;
  const { self } = (await sidesWith(deps, partner, options)).group;
  if (bucket.sites?.home !== partner || bucket.sites.standby?.site !== self.name)
    throw new CopysetError('site.refused', `Site ${partner} announced a bucket whose standby is not ${self.name}`);
  const sites = { ...onlyRoles(bucket.sites), self: self.name, selfNumber: self.number };
  const link = linkCodec.encode({ token: newId<string>(random), applied: start, appliedOfNext: 0 });
  const also = { expect: [sets.unchanged], put: [{ key: linkKey(bucket.id, partner), value: link }] };
  await addBucket(kv, { ...(await copyOf(deps, bucket, placeholder, options)), sites }, { ...options, also });
  deps.onNewRoles();
}
