/**
 * A bucket outside the failover sets may be in one site only. The partner keeps a *reservation* of its name, so that it
 * creates no second bucket of that name while it goes on alone.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError } from '../../../../base/errors.ts';
import { withoutPlaceholders } from '../../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../../store/catalog/records/bucket-sites.ts';
import { isHome, isReplica, isReplicated, sitesOf } from '../../../../store/catalog/replicated.ts';
import { asRead, collectRecords, commitEach, readRecord, scanRecords } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { changeSites } from '../store-roles.ts';
import {
  allReservations,
  type Reservation,
  reservationCodec,
  reservationKey,
  reservingSiteCodec,
  reservingSiteKey,
} from './records.ts';

/** The partner creates a bucket after it has announced it, so a list from in between must not end the reservation. */
const maxAnnouncedMs = 60_000;

/** Returns the names that the partner must reserve for this site. */
export async function listOwnNames({ context }: SiteDependencies, partner: string, options: CallOptions) {
  const isOwn = (bucket: BucketRecord) => {
    if (!isReplicated(bucket) || !sitesOf(bucket.sites).includes(partner)) return bucket.isRootOnly !== true;
    return isHome(bucket) && bucket.sites.isEntering === true;
  };
  const own = await withoutPlaceholders(context.kv, (await context.buckets.all(options)).filter(isOwn), options);
  return own.map(({ name, id }): Reservation => ({ name, id }));
}

/** Replaces the reservations with the partner's list. */
export async function storeReservations(
  deps: SiteDependencies,
  { partner, listed }: { readonly partner: string; readonly listed: readonly Reservation[] },
  options: CallOptions,
): Promise<void> {
  const { kv, stamps } = deps.context;
  const all = await Array.fromAsync(scanRecords(kv, reservationCodec, allReservations, options));
  const stored = new Map(all.map((each) => [each.record.name, each]));
  const added = listed.flatMap(({ name, id }) => {
    const [key, before] = [reservationKey(name), stored.get(name)];
    if (before?.record.id === id && before.record.announcedAtMs === undefined) return [];
    return { expect: [asRead(key, before)], put: [{ key, value: reservationCodec.encode({ name, id }) }] };
  });
  const names = new Set(listed.map(({ name }) => name));
  const isOver = ({ name, announcedAtMs = 0 }: Reservation) =>
    !names.has(name) && Math.abs(stamps.nowMs() - announcedAtMs) > maxAnnouncedMs;
  const ended = all.filter(({ record }) => isOver(record));
  const removals = ended.map((each) => ({ expect: [asRead(each.key, each)], delete: [each.key] }));
  await commitEach(kv, [...added, ...removals], options);
  if (!(await hasReservationsOf(kv, partner, options))) {
    const value = reservingSiteCodec.encode({ site: partner });
    await kv.commit({ put: [{ key: reservingSiteKey, value }] }, options);
  }
  for (const bucket of await findTwins(deps, options)) await keepOutsideSet(deps, bucket, options);
}

/** Whether this site has ever received the partner's list. */
export async function hasReservationsOf(kv: Kv, partner: string, options: CallOptions): Promise<boolean> {
  return (await readRecord(kv, reservingSiteCodec, reservingSiteKey, options))?.record.site === partner;
}

/**
 * Returns the buckets whose names the partner uses for other buckets. Sites can bring such twins into a pair, and a
 * forced failover can make them.
 */
export async function findTwins({ context }: Pick<SiteDependencies, 'context'>, options: CallOptions) {
  const reserved = await collectRecords(context.kv, reservationCodec, allReservations, options);
  if (reserved.length === 0) return [];
  const ids = new Map(reserved.flatMap(({ name, id, announcedAtMs }) => (announcedAtMs ? [] : [[name, id] as const])));
  const isTwin = (bucket: BucketRecord) => !isReplica(bucket) && (ids.get(bucket.name) ?? bucket.id) !== bucket.id;
  return (await context.buckets.all(options)).filter(isTwin);
}

/** The standby can get no copy of a twin, which would keep the whole set from getting ready. */
export async function keepOutsideSet(
  deps: SiteDependencies,
  bucket: BucketRecord,
  options: CallOptions,
): Promise<void> {
  if (!isHome(bucket)) return;
  const plan = (own: BucketSites) => {
    const isInTheWay =
      own.failsOverAutomatically === true && own.isEntering !== true && own.standby?.state === 'behind';
    if (!isInTheWay || (own.hold ?? own.isDeleting ?? own.isUnconfirmed) !== undefined) return undefined;
    return { sites: { ...own, isEntering: true, changeCount: own.changeCount + 1 } };
  };
  if (plan(bucket.sites) !== undefined) await changeSites(deps, bucket, plan, options);
}

/** Unlike `already_exists`, this error does not mean that the client can use the bucket here. */
export function nameIsElsewhere(
  name: string,
  site: string,
  code: 'request.invalid' | 'site.not_home' = 'request.invalid',
): CopysetError {
  const problem = `Site ${site} has a bucket named ${name} that is only there, and a name is one bucket in the pair`;
  return new CopysetError(code, `${problem}. Use that site, or choose another name`, {
    details: { s3: 'BucketAlreadyExists' },
  });
}
