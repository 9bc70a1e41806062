/**
 * Automatic failover. A standby that loses contact cannot tell whether the home is down or only the link is cut. The
 * *arbiter*, a database in a third place, tells the two cases apart. It has one record for each bucket:
 *
 * 1. The home rewrites the record every second. The record names the standby if that site may take over.
 * 2. If the record has not changed for six seconds and the home does not answer, the standby replaces it with a
 *    *claim*.
 * 3. The standby then forces a failover to itself, if it still has the roles under which it wrote the claim.
 *
 * A wrong guess loses nothing, because the home acknowledges only what the standby has confirmed, and the standby
 * confirms nothing after step 3. So the home needs no lease, and keeps working while the arbiter is down. The home
 * needs the arbiter only when it stops waiting for a standby, because it must first erase that site from the record. It
 * cannot do that while the record is a claim.
 *
 * This file has the record, and arbiter-watch.ts runs the steps. test/simulation/failover/roles.pml is their model.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, needsForce, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { newId } from '../../../base/ids.ts';
import { sh } from '../../../base/shell.ts';
import { type Issue, issue } from '../../../clients/admin/issues.ts';
import { flagField, idField, textField, uintField } from '../../../store/catalog/codec/fields.ts';
import { defineRecord, optional, type RecordOf, required } from '../../../store/catalog/codec/record.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { type LogPosition, logPositionField } from '../../../store/catalog/records/log-position.ts';
import { isReplicated, type ReplicatedBucket } from '../../../store/catalog/replicated.ts';
import { releasesLostStandby } from '../protocol/core/change-roles.ts';
import { compareRoles, haveSameEpoch, isAwaitedStandby } from '../protocol/core/roles.ts';
import { judgePosition } from '../protocol/log/read-log.ts';
import type { SiteParts } from '../protocol/parts.ts';
import { type ForcedOptions, needsArbiter } from '../replication.ts';

const fields = {
  /** The next three fields are the rank of the roles under which the record was written. */
  epoch: required(1, uintField),
  epochSite: optional(2, uintField),
  changeCount: required(3, uintField),
  home: required(4, textField),
  /** The site that may take over. The home names only a standby that is ready. */
  standby: optional(5, textField),
  /**
   * The highest position that the standby has reported. A standby that is behind it was restored, and so was a home
   * whose log does not have it.
   */
  applied: optional(9, logPositionField),
  /** A random id, so that every heartbeat changes the record. */
  nonce: required(7, idField<string>()),
  /**
   * The site in `home` is about to take over. The record has the next epoch, but the `changeCount` of that site's
   * current roles. The claim is void once the site has other roles.
   */
  isClaim: optional(8, flagField),
};

export type ArbiterRecord = RecordOf<typeof fields>;
const recordCodec = defineRecord('record in the arbiter', 1, fields);

/** How often the home writes the record, and the standby reads it. */
export const heartbeatMs = 1_000;
/** After this time, a standby gives up a silent home, and a home gives up a standby that fails. */
export const maxSilenceMs = 6_000;
const maxCallMs = 2_000;

/** The record of one bucket, as it was read. */
export type Entry = {
  readonly record: ArbiterRecord | undefined;
  readonly value: Uint8Array | undefined;
  /** Resolves with false if the record has changed since it was read. */
  readonly replace: (record: Omit<ArbiterRecord, 'nonce'>) => Promise<boolean>;
};

export async function readEntry(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions): Promise<Entry> {
  const { arbiter, context } = parts;
  if (arbiter === undefined) throw new CopysetError('precondition_failed', needsArbiter);
  const call = async <T>(work: (call: CallOptions) => Promise<T>) => {
    using limit = deadline(context.clock, maxCallMs, 'a call to the arbiter', options);
    return await work({ signal: limit.signal });
  };
  const key = keyOf(bucket);
  const value = (await call((each) => arbiter.get(key, each)))?.value;
  const replace: Entry['replace'] = async ({ epoch, epochSite, changeCount, home, standby, applied, isClaim }) => {
    const nonce = newId<string>(context.random);
    const next = { epoch, epochSite, changeCount, home, standby, applied, isClaim, nonce };
    const expect = [
      value === undefined ? ({ kind: 'absent', key } as const) : ({ kind: 'value', key, value } as const),
    ];
    const put = [{ key, value: recordCodec.encode(next) }];
    return (await call((each) => arbiter.commit({ expect, put }, each))).committed;
  };
  return { record: value && recordCodec.decode(value), value, replace };
}

/** Whether the record is a claim that was made in the epoch of `sites`, under those roles or earlier ones. */
export function isClaimUnder(record: ArbiterRecord, sites: BucketSites): boolean {
  return record.isClaim === true && record.epoch === sites.epoch + 1 && record.changeCount <= sites.changeCount;
}

/** Whether the home has erased the standby of `sites` from the record, but has not stored its next roles yet. */
export function isErasedUnder(record: ArbiterRecord, sites: BucketSites): boolean {
  const isNext = haveSameEpoch(record, sites) && record.changeCount === sites.changeCount + 1;
  return isNext && record.home === sites.self;
}

/** Runs step 2 in the standby. Resolves with false if the record has changed since it was read. */
export function claim({ record, replace }: Entry, { epoch, changeCount, self, selfNumber }: BucketSites) {
  const applied = record?.applied;
  return replace({ epoch: epoch + 1, epochSite: selfNumber, changeCount, home: self, applied, isClaim: true });
}

/**
 * The options that overrule the arbiter. With `force`, the home goes on if the arbiter does not answer, or knows roles
 * of this epoch that the home has forgotten. `isGone` says that the standby has left the group; the home then goes on
 * even if the standby has taken over.
 */
type Overruling = ForcedOptions & { readonly isGone?: boolean };

/** Call this before the home stores `next`. It makes sure that a standby which loses its role cannot take over. */
export async function releaseStandby(
  parts: SiteParts,
  bucket: ReplicatedBucket,
  next: BucketSites,
  { force, isGone, ...options }: Overruling,
): Promise<void> {
  const { sites } = bucket;
  if (!releasesStandby(sites, next)) return;
  const erase = async () => {
    for (;;) {
      const { record, replace } = await readEntry(parts, bucket, options);
      if (record !== undefined && record.epoch > sites.epoch && isGone !== true) return record.home;
      if (record !== undefined && force !== true) {
        if (isErasedUnder(record, sites) && record.standby === undefined) return undefined;
        if (await knowsMore(parts, bucket, record, options))
          throw new CopysetError('conflict', 'it knows of changes that this site does not have');
      }
      // The record gets the rank of the next roles, so that a heartbeat under the current roles cannot name the standby
      // again.
      const changeCount = sites.changeCount + 1;
      if (await replace({ ...sites, changeCount, standby: undefined })) return undefined;
    }
  };
  const successor = await erase().catch((error: unknown) => {
    throwIfBug(error);
    if (force !== true) throw needsForce([mayTakeOver(bucket, toCopysetError(error).message)]);
  });
  if (successor !== undefined)
    throw new CopysetError('precondition_failed', takenOverBy(bucket.name, successor).message.slice(0, -1));
}

/** Whether the record shows that this home was restored. It must not go on alone, because the standby has more. */
async function knowsMore(parts: SiteParts, bucket: ReplicatedBucket, record: ArbiterRecord, options: CallOptions) {
  const order = compareRoles(record, bucket.sites);
  if (order !== 0 || record.applied === undefined) return order > 0;
  const head = (await parts.writer.open(bucket.id, options)).head.record;
  return (
    (await judgePosition({ kv: parts.context.kv, bucket: bucket.id, head }, record.applied, options)) === 'foreign'
  );
}

/**
 * Whether the standby may take over by itself under the current roles, but must not under `next`. A standby that is
 * `arming` may have been ready a moment ago, and may not have heard of that change.
 */
function releasesStandby({ failsOverAutomatically, standby }: BucketSites, next: BucketSites): boolean {
  if (failsOverAutomatically !== true || standby === undefined || standby.state === 'behind') return false;
  return next.failsOverAutomatically !== true || !isAwaitedStandby(next, standby.site);
}

/** Returns a sentence that describes the risk if `releaseStandby` would need `force`, and otherwise an empty list. */
export async function standbyRisks(parts: SiteParts, bucket: BucketRecord, next: BucketSites, options: CallOptions) {
  if (!isReplicated(bucket) || !releasesStandby(bucket.sites, next)) return [];
  try {
    await readEntry(parts, bucket, options);
    return [];
  } catch (error) {
    throwIfBug(error);
    return [mayTakeOver(bucket, toCopysetError(error).message)];
  }
}

function mayTakeOver({ name, sites: { standby } }: ReplicatedBucket, reason: string): string {
  return (
    `The arbiter cannot confirm that site ${standby?.site} will not take over bucket ${name}: ${reason}. Unless that ` +
    'site is down, both sites would accept writes.'
  );
}

type Standing = {
  readonly bucket: ReplicatedBucket;
  /** The standby's position in the home's log. */
  readonly applied: LogPosition | undefined;
  /** This site is the standby and takes over now, so the home must not be able to release it any more. */
  readonly claims: boolean;
};

/**
 * Whether a standby that calls itself ready may lack acknowledged writes. The home may have released the standby while
 * it was cut off, and the standby may have been restored from an old copy. If the home releases a lost standby by
 * itself, only the arbiter's answer rules that out.
 */
export async function mayBeOutdated(parts: SiteParts, standing: Standing, options: CallOptions): Promise<boolean> {
  const { bucket, applied, claims } = standing;
  const { sites } = bucket;
  const check = async () => {
    for (;;) {
      const entry = await readEntry(parts, bucket, options);
      if (entry.record === undefined) return undefined;
      if (showsOutdated(entry.record, sites, applied)) return true;
      if (!claims || sites.failsOverAutomatically !== true || (await claim(entry, sites))) return false;
    }
  };
  return (await check().catch(throwIfBug)) ?? releasesLostStandby(sites);
}

function showsOutdated(record: ArbiterRecord, sites: BucketSites, applied: LogPosition | undefined): boolean {
  if (compareRoles(record, sites) < 0) return false;
  const wasRestored = (applied?.sequence ?? -1) < (record.applied?.sequence ?? 0);
  if (wasRestored) return true;
  // A record of a later epoch means that a site has taken over, unless it is the standby's own claim.
  if (!haveSameEpoch(record, sites)) return !isClaimUnder(record, sites) || record.home !== sites.standby?.site;
  const hasMissedChange = record.changeCount > sites.changeCount;
  const namesOtherSites = record.home !== sites.home || record.standby !== sites.standby?.site;
  return hasMissedChange && namesOtherSites;
}

/** At the home, resolves with the site that has taken over according to the arbiter, and with its epoch. */
export async function findSuccessor(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions) {
  const { home, self, failsOverAutomatically } = bucket.sites;
  if (home !== self || failsOverAutomatically !== true) return undefined;
  const record = (await readEntry(parts, bucket, options).catch(throwIfBug))?.record;
  return successorIn(record, bucket.sites);
}

/** Works like `findSuccessor` for a record that was read. A home may find a void claim from its time as the standby. */
export function successorIn(record: ArbiterRecord | undefined, sites: BucketSites) {
  if (record === undefined || sites.home !== sites.self || record.epoch <= sites.epoch) return undefined;
  if (isClaimUnder(record, sites) && record.home === sites.self) return undefined;
  return { site: record.home, epoch: record.epoch };
}

/** At the home, resolves with whether the arbiter answers, and would let the home go on without its standby. */
export async function couldReleaseStandby(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions) {
  if (!releasesLostStandby(bucket.sites)) return false;
  const entry = await readEntry(parts, bucket, options).catch(throwIfBug);
  return entry !== undefined && successorIn(entry.record, bucket.sites) === undefined;
}

export function takenOverBy(bucket: string, site: string): Issue {
  return issue(
    'arbiter.disagrees',
    { site, buckets: [bucket] },
    (offer) =>
      `The arbiter says that site ${site} has taken over bucket ${bucket}. Send clients there. If that site is down ` +
      `too, ${offer(sh`copyset failover ${bucket} --force`)} here takes the bucket back, without the writes that ` +
      `site ${site} has accepted.`,
  );
}

/** Deletes the record of a bucket that no site has any more. A record that stays behind is never read again. */
export async function forgetAtArbiter({ arbiter, context }: SiteParts, bucket: ReplicatedBucket): Promise<void> {
  using limit = deadline(context.clock, maxCallMs, 'a call to the arbiter', {});
  await arbiter?.commit({ delete: [keyOf(bucket)] }, { signal: limit.signal }).catch(throwIfBug);
}

function keyOf({ id, sites }: ReplicatedBucket): Uint8Array {
  return utf8(`home/${id}/${sites.lineage}`);
}
