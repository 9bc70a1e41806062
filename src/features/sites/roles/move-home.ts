/**
 * A planned move makes another site the home without losing a write.
 *
 * 1. The new home catches up while writes continue, and then asks the old home to hand over. If it is the
 *    standby, the old home sends it the uploads and locks that it still lacks (complete-standby.ts).
 * 2. The old home holds back writes, and has the new home and the standby confirm that they have everything. It
 *    ends the uploads and locks that the new home lacks (lost-in-move.ts).
 * 3. The old home commits the new roles. Any failure before this commit cancels the move. After it, the move is final.
 * 4. The new home accepts writes as soon as it hears of these roles, from the answer or from any other site.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { logHeadCodec, logHeadKey } from '../../../store/catalog/records/bucket-log.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import {
  linkCodec,
  linkKey,
  type ReplicatedBucket,
  requireHome,
  waitsToWrite,
} from '../../../store/catalog/replicated.ts';
import { readRecord, unchanged } from '../../../store/catalog/stored.ts';
import { answering, type PeerMethod } from '../peers.ts';
import { movedRoles } from '../protocol/core/change-roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { requestHome } from '../protocol/messages.ts';
import { askAbout, findAgreed, type Partner } from './agree.ts';
import { becomeWriter } from './become-writer.ts';
import { catchUpWith, confirmAt } from './catch-up.ts';
import { missingKeys, resendMissing } from './complete-standby.ts';
import { endLost, inheritsAll } from './lost-in-move.ts';
import { releaseStandby } from './sets/release.ts';
import { adoptNewerRoles, changeSites } from './store-roles.ts';

/** Writes are held back for at most this long. */
export const maxMoveMs = 4_000;
/** The other replicas get this long to catch up before the move. A replica that is still behind then must scan. */
const courtesyMs = 500;

export type MoveOptions = CallOptions & { readonly isTemporary: boolean; readonly abortsUploads: boolean };

/**
 * Runs the new home's side of a move. In a multi-primary bucket, only a writer can become the home. Any other site just
 * takes the next step towards becoming a writer, and the caller must call again.
 */
export async function moveHere(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  { isTemporary, abortsUploads, ...options }: MoveOptions,
): Promise<void> {
  const home = { deps, bucket, site: bucket.sites.home };
  await closeInOn(home, options);
  if (waitsToWrite(bucket.sites)) return await becomeWriter(deps, bucket, options);
  const { roles } = await askAbout(home, requestHome, { isTemporary, abortsUploads }, options);
  await adoptNewerRoles(deps, bucket, roles, options);
}

/**
 * A long catch-up leaves a new backlog, which is too large to copy while the home holds its writes back. So this
 * function catches up repeatedly, for as long as each round is quicker than the last.
 */
async function closeInOn(home: Partner, options: CallOptions): Promise<void> {
  const { clock } = home.deps.context;
  for (let earlierMs = Number.POSITIVE_INFINITY; ;) {
    const beganMs = clock.monotonicMs();
    await catchUpWith(home, options);
    const tookMs = clock.monotonicMs() - beganMs;
    if (tookMs < maxMoveMs / 2 || tookMs >= earlierMs) return;
    earlierMs = tookMs;
  }
}

/** Creates the method with which the old home answers the request for a planned move. */
export function serveMoves(deps: SiteDependencies): PeerMethod {
  return answering(requestHome, async (request, peer, options) => {
    const found = await findAgreed(deps, request, peer, options);
    requireHome(found);
    const target = { deps, bucket: found, site: peer.name };
    await requireKeys(target, options);
    if (inheritsAll(target)) await resendMissing(target, options);
    // A move to a third site takes the bucket out of its set. Writes need not be held back while that is released.
    await releaseStandby(deps, found, { ...found.sites, home: peer.name }, options);
    const holdUntilMs = Math.floor(deps.wallMs()) + 2 * maxMoveMs;
    const hold = (sites: BucketSites) => {
      requireHome({ ...found, sites });
      return { sites: { ...sites, hold: 'moving' as const, holdUntilMs } };
    };
    const bucket = await changeSites(deps, found, hold, options);
    try {
      using limit = deadline(deps.context.clock, maxMoveMs, `catching up in site ${peer.name}`, options);
      return {
        roles: await handOver(deps, bucket, peer.name, {
          signal: limit.signal,
          isTemporary: request.isTemporary === true,
          abortsUploads: request.abortsUploads === true,
        }),
      };
    } catch (error) {
      await cancelMove(deps, bucket, { signal: deps.stopping }).catch(throwIfBug);
      throw error;
    }
  });
}

async function requireKeys(target: Partner, options: CallOptions): Promise<void> {
  const missing = await missingKeys(target, options);
  if (missing === undefined) return;
  const problem = `Site ${target.site} lacks ${missing}, so it could not serve encrypted objects`;
  throw new CopysetError(
    'precondition_failed',
    `${problem}. Give it the keys of site ${target.bucket.sites.self} first`,
  );
}

/** Runs steps 2 and 3 while writes are held back, and resolves with the new roles. */
async function handOver(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  target: string,
  { isTemporary, abortsUploads, ...options }: MoveOptions,
) {
  const { kv, random } = deps.context;
  for (let isFirst = true; ; isFirst = false) {
    const end = await confirmAll(deps, bucket, target, options);
    if (isFirst && (await endLost({ deps, bucket, site: target }, { ...options, abortsUploads }))) continue;
    const plan = async (own: BucketSites) => {
      if (!isSameMove(own, bucket.sites))
        throw new CopysetError('timeout', 'The move took too long, and was cancelled');
      const sites = movedRoles(own, { home: target, inherited: end, isTemporary });
      if (own.writers !== undefined) return { sites };
      // The log can grow although writes are held back, for example when objects move to other volumes. A replica could
      // then be ahead of the new home, so the sites must confirm again.
      const head = await readRecord(kv, logHeadCodec, logHeadKey(bucket.id), options);
      if (head?.record.end.nonce !== end.nonce) return undefined;
      // The old home becomes a replica at the position where the new home's log begins, so it needs no scan.
      const value = linkCodec.encode({ token: newId<string>(random), applied: end, appliedOfNext: 0 });
      const { expect: released = [] } = await releaseStandby(deps, bucket, sites, options);
      return {
        sites,
        also: { expect: [unchanged(head), ...released], put: [{ key: linkKey(bucket.id, target), value }] },
      };
    };
    const { sites } = await changeSites(deps, bucket, plan, options);
    if (sites.home === target) return sites;
  }
}

/** Resolves with a position that covers all writes, and that the target and the standby have reached. */
async function confirmAll(deps: SiteDependencies, bucket: ReplicatedBucket, target: string, options: CallOptions) {
  const { replicas, standby, writers } = bucket.sites;
  using courtesy = deadline(deps.context.clock, courtesyMs, 'catching up', options);
  const confirm = (site: string): Promise<unknown> | undefined => {
    if (site === standby?.site && standby.state !== 'behind') return confirmAt({ deps, bucket, site }, options);
    return writers === undefined ? confirmAt({ deps, bucket, site }, courtesy).catch(throwIfBug) : undefined;
  };
  const others = replicas.filter((site) => site !== target).map(confirm);
  return (await Promise.all([confirmAt({ deps, bucket, site: target }, options), ...others]))[0];
}

/** Whether the hold in `held` is still in force. The deadline tells one move from the next. */
function isSameMove(own: BucketSites, held: BucketSites): boolean {
  return own.hold === 'moving' && own.holdUntilMs === held.holdUntilMs;
}

/** Lets writes continue, unless the move has ended or another move has begun since `bucket` was read. */
export async function cancelMove(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const plan = (own: BucketSites) =>
    isSameMove(own, bucket.sites) ? { sites: { ...own, hold: undefined, holdUntilMs: undefined } } : undefined;
  await changeSites(deps, bucket, plan, options);
}
