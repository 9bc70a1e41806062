/**
 * Automatic failover. A standby that loses contact cannot tell whether the home is down or only the link is cut. The
 * *arbiter*, a database in a third place, tells the two cases apart. It has one record for each bucket:
 *
 * 1. The home rewrites the record every second. The record names the standby if that site may take over.
 * 2. If the record has not changed for six seconds and the home does not answer, the standby records itself as the
 *    home.
 * 3. The standby then forces a failover to itself.
 *
 * A wrong guess loses nothing, because the home acknowledges only what the standby has confirmed, and the standby
 * confirms nothing after step 3. So the home needs no lease, and keeps working while the arbiter is down. The home
 * needs the arbiter only when it stops waiting for a standby, because it must first erase that site from the record.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, utf8 } from '../../../base/bytes.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, needsForce, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { newId } from '../../../base/ids.ts';
import { type Issue, issue } from '../../../clients/admin/issues.ts';
import { idField, textField, uintField } from '../../../store/catalog/codec/fields.ts';
import { defineRecord, optional, type RecordOf, required } from '../../../store/catalog/codec/record.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import type { LogPosition } from '../../../store/catalog/records/log-position.ts';
import { isReplicated, type ReplicatedBucket, readLinkReports } from '../../../store/catalog/replicated.ts';
import { isReadyStandby, needsArbiter } from '../protocol/core/change-roles.ts';
import { compareRoles, haveSameEpoch } from '../protocol/core/roles.ts';
import type { SiteParts } from '../protocol/parts.ts';
import type { ForcedOptions } from '../replication.ts';
import { askForCopies } from './copies.ts';
import { isFit } from './fitness.ts';
import { changeSites, findUnchanged } from './store-roles.ts';

const fields = {
  /** The next three fields are the rank of the roles under which the record was written. */
  epoch: required(1, uintField),
  epochSite: optional(2, uintField),
  changeCount: required(3, uintField),
  home: required(4, textField),
  /** The site that may take over. The home names only a standby that is ready. */
  standby: optional(5, textField),
  /** The highest sequence number that the standby has reported. A standby that is behind it was restored. */
  sequence: required(6, uintField),
  /** A random id, so that every heartbeat changes the record. */
  nonce: required(7, idField<string>()),
};

type ArbiterRecord = RecordOf<typeof fields>;
const recordCodec = defineRecord('record in the arbiter', 1, fields);

/** How often the home writes the record, and the standby reads it. */
export const heartbeatMs = 1_000;
const maxSilenceMs = 6_000;
const maxCallMs = 2_000;

/** The record of one bucket, as it was read. */
type Entry = { readonly record: ArbiterRecord | undefined; readonly value: Uint8Array | undefined; replace: Replace };
/** Resolves with false if the record has changed since it was read. */
type Replace = (record: Omit<ArbiterRecord, 'nonce'>) => Promise<boolean>;

async function readEntry({ arbiter, context }: SiteParts, { id, sites }: ReplicatedBucket, options: CallOptions) {
  if (arbiter === undefined) throw new CopysetError('precondition_failed', needsArbiter);
  const call = async <T>(work: (call: CallOptions) => Promise<T>) => {
    using limit = deadline(context.clock, maxCallMs, 'a call to the arbiter', options);
    return await work({ signal: limit.signal });
  };
  const key = utf8(`home/${id}/${sites.lineage}`);
  const value = (await call((each) => arbiter.get(key, each)))?.value;
  const replace: Replace = async ({ epoch, epochSite, changeCount, home, standby, sequence }) => {
    const next = { epoch, epochSite, changeCount, home, standby, sequence, nonce: newId<string>(context.random) };
    const expect = [
      value === undefined ? ({ kind: 'absent', key } as const) : ({ kind: 'value', key, value } as const),
    ];
    const put = [{ key, value: recordCodec.encode(next) }];
    return (await call((each) => arbiter.commit({ expect, put }, each))).committed;
  };
  return { record: value && recordCodec.decode(value), value, replace } satisfies Entry;
}

/**
 * The options that overrule the arbiter. With `force`, the home goes on if the arbiter does not answer. `isGone` says
 * that the standby has left the group; the home then goes on even if the standby has taken over.
 */
type Overruling = ForcedOptions & { readonly isGone?: boolean };

/** Call this before the home stores `next`. It makes sure that a standby which loses its role cannot take over. */
export async function releaseStandby(
  parts: SiteParts,
  bucket: ReplicatedBucket,
  next: BucketSites,
  { force, isGone, ...options }: Overruling,
): Promise<void> {
  if (!releasesStandby(bucket.sites, next)) return;
  const erase = async () => {
    for (;;) {
      const { record, replace } = await readEntry(parts, bucket, options);
      if (record !== undefined && record.epoch > bucket.sites.epoch && isGone !== true) return record.home;
      // The record gets the rank of the next roles, so that a heartbeat under the current roles cannot name the standby
      // again.
      const changeCount = bucket.sites.changeCount + 1;
      if (await replace({ ...bucket.sites, changeCount, standby: undefined, sequence: 0 })) return undefined;
    }
  };
  const successor = await erase().catch((error: unknown) => {
    throwIfBug(error);
    if (force !== true) throw needsForce([mayTakeOver(bucket, toCopysetError(error).message)]);
  });
  if (successor !== undefined)
    throw new CopysetError('precondition_failed', takenOverBy(bucket.name, successor).message.slice(0, -1));
}

/** Whether the standby may take over by itself under the current roles, but not under `next`. */
function releasesStandby({ failsOverAutomatically, standby }: BucketSites, next: BucketSites): boolean {
  if (failsOverAutomatically !== true || standby?.state !== 'ready') return false;
  return next.failsOverAutomatically !== true || next.standby?.site !== standby.site || next.standby.state !== 'ready';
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

/** Runs step 3 (take-over.ts). Rejects with `precondition_failed` if this site has not reached `minSequence`. */
type RaiseEpoch = (minSequence: number, options: CallOptions) => Promise<unknown>;

/** Runs step 1 in the home of one bucket, and steps 2 and 3 in its standby. New roles need a new instance. */
export class ArbiterWatch {
  /** Why automatic failover does not work at the moment, as full sentences. */
  problem: Issue | undefined;
  readonly #parts: SiteParts;
  readonly #bucket: ReplicatedBucket;
  readonly #raiseEpoch: RaiseEpoch;
  /** The value that the arbiter's record had at the last read, and since when it has had that value. */
  #seen: { readonly value: Uint8Array | undefined; readonly sinceMs: number } | undefined;

  constructor(parts: SiteParts, bucket: ReplicatedBucket, raiseEpoch: RaiseEpoch) {
    this.#parts = parts;
    this.#bucket = bucket;
    this.#raiseEpoch = raiseEpoch;
  }

  /**
   * Every node calls this once per heartbeat, so that each can report `problem`. Only the coordinator changes anything.
   */
  async round(options: CallOptions): Promise<void> {
    const { name, sites } = this.#bucket;
    try {
      const entry = await readEntry(this.#parts, this.#bucket, options);
      const isQuiet = this.#isQuiet(entry);
      const isUnknownStandby = isQuiet && isReadyStandby(sites) && !this.#mayTakeOver(entry.record);
      const successor =
        sites.home === sites.self && (entry.record?.epoch ?? 0) > sites.epoch ? entry.record : undefined;
      this.problem = isUnknownStandby ? unknownToArbiter(name, sites) : successor && takenOverBy(name, successor.home);
      if (!this.#parts.isCoordinator()) return;
      const { record: current } = await findUnchanged(this.#parts.context.kv, this.#bucket, options);
      if (!(await isFit(this.#parts, current, options))) return;
      if (sites.home === sites.self) await this.#beat(entry, options);
      else await this.#watch(entry, isQuiet, options);
    } catch (error) {
      throwIfBug(error);
      this.#seen = undefined;
      const message = `Bucket ${name} cannot fail over automatically at the moment: ${toCopysetError(error).message}.`;
      this.problem = issue('arbiter.failed', { buckets: [name] }, message);
    }
  }

  /**
   * Notes the record's value, and returns whether the record has been unchanged for so long that the home seems down.
   */
  #isQuiet({ value }: Entry): boolean {
    const nowMs = this.#parts.context.clock.monotonicMs();
    const empty = new Uint8Array(0);
    if (this.#seen === undefined || !equalBytes(this.#seen.value ?? empty, value ?? empty))
      this.#seen = { value, sinceMs: nowMs };
    return nowMs - this.#seen.sinceMs >= maxSilenceMs;
  }

  /** Whether both the arbiter and this site's own roles say that this site is the ready standby of the same home. */
  #mayTakeOver(record: ArbiterRecord | undefined): boolean {
    const { sites } = this.#bucket;
    if (record?.standby !== sites.self || record.home !== sites.home) return false;
    return haveSameEpoch(record, sites) && isReadyStandby(sites);
  }

  /** Runs step 1. The home never overwrites a record that outranks its own roles. */
  async #beat({ record, replace }: Entry, options: CallOptions): Promise<void> {
    const parts = this.#parts;
    const bucket = this.#bucket;
    const { sites } = bucket;
    if (record !== undefined && compareRoles(record, sites) > 0) {
      // If the record is one change ahead and stays so, `releaseStandby` wrote it, but the new roles were never stored.
      // Raising the count lets the heartbeats resume, and makes a late commit of the interrupted change fail.
      const renew = (own: BucketSites) => ({ sites: { ...own, changeCount: own.changeCount + 1 } });
      const isInterrupted = haveSameEpoch(record, sites) && record.changeCount === sites.changeCount + 1;
      if (isInterrupted && record.home === sites.self && this.#isQuietFor(2))
        await changeSites(parts, bucket, renew, options);
      return;
    }
    const standby = sites.standby?.state === 'ready' ? sites.standby.site : undefined;
    const report = (await readLinkReports(parts.context.kv, bucket, options)).get(standby ?? '')?.record;
    const reported = report?.isScanning === false ? (report.applied?.sequence ?? 0) : 0;
    // The sequence number must not fall under the same roles, or a restored standby could erase the evidence of
    // its restore.
    const earlier = record !== undefined && compareRoles(record, sites) === 0 ? record.sequence : 0;
    await replace({ ...sites, standby, sequence: Math.max(reported, earlier) });
  }

  #isQuietFor(heartbeats: number): boolean {
    const sinceMs = this.#seen?.sinceMs ?? Number.POSITIVE_INFINITY;
    return this.#parts.context.clock.monotonicMs() - sinceMs >= heartbeats * heartbeatMs;
  }

  /** Runs steps 2 and 3 if the home is down. */
  async #watch({ record, replace }: Entry, isQuiet: boolean, options: CallOptions): Promise<void> {
    const parts = this.#parts;
    const bucket = this.#bucket;
    const { sites } = bucket;
    if (record === undefined) return;
    const hasBegun = record.home === sites.self && record.epoch === sites.epoch + 1;
    const mayBegin = isQuiet && this.#mayTakeOver(record);
    if (!hasBegun && !mayBegin) return;
    // The home is asked even if the record already names this site. The record may date from before a crash, and the
    // home may have returned since.
    const query = { site: sites.home, buckets: [bucket], isForFailover: true };
    const [copy] = (await askForCopies(parts, query, options)) ?? [];
    const giveBack = (entry: Pick<Entry, 'replace'>) =>
      entry.replace({ ...sites, standby: undefined, sequence: record.sequence });
    if (copy?.state === 'writing') return hasBegun ? void (await giveBack({ replace })) : undefined;
    const next = { ...record, epoch: sites.epoch + 1, epochSite: sites.selfNumber, home: sites.self };
    if (!hasBegun && !(await replace({ ...next, standby: undefined }))) return;
    try {
      await this.#raiseEpoch(record.sequence, options);
    } catch (error) {
      // This site cannot take over after all, so the home must get its record back.
      const entry = await readEntry(parts, bucket, options);
      if (isCopysetError(error, 'precondition_failed') && entry.record?.home === sites.self) await giveBack(entry);
      throw error;
    }
  }
}

/**
 * Whether the arbiter shows that a standby which calls itself ready lacks acknowledged writes. The home may have
 * dismissed the standby while it was cut off, and the standby may have been restored from an old copy. `applied` is
 * the standby's position in the home's log.
 */
export async function isStandbyOutdated(
  parts: SiteParts,
  { bucket, applied }: { readonly bucket: ReplicatedBucket; readonly applied: LogPosition | undefined },
  options: CallOptions,
): Promise<boolean> {
  const { sites } = bucket;
  if (parts.arbiter === undefined) return false;
  const record = (await readEntry(parts, bucket, options).catch(throwIfBug))?.record;
  if (record === undefined || compareRoles(record, sites) < 0) return false;
  const wasRestored = (applied?.sequence ?? -1) < record.sequence;
  if (wasRestored) return true;
  // A record of a later epoch means that another site has taken over, unless it is the standby's own write of step 2.
  const isOwnTakeover = record.epoch === sites.epoch + 1 && record.home === sites.standby?.site;
  if (!haveSameEpoch(record, sites)) return !isOwnTakeover;
  const hasMissedChange = record.changeCount > sites.changeCount;
  const namesOtherSites = record.home !== sites.home || record.standby !== sites.standby?.site;
  return hasMissedChange && namesOtherSites;
}

/** At the home, resolves with the site that has taken over according to the arbiter, and with its epoch. */
export async function findSuccessor(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions) {
  const { home, self, epoch, failsOverAutomatically } = bucket.sites;
  if (home !== self || failsOverAutomatically !== true) return undefined;
  const record = (await readEntry(parts, bucket, options).catch(throwIfBug))?.record;
  return record !== undefined && record.epoch > epoch ? { site: record.home, epoch: record.epoch } : undefined;
}

/** At the home, resolves with whether the arbiter answers, and would let the home go on without its standby. */
export async function couldReleaseStandby(parts: SiteParts, bucket: ReplicatedBucket, options: CallOptions) {
  const { failsOverAutomatically, epoch } = bucket.sites;
  if (failsOverAutomatically !== true) return false;
  const entry = await readEntry(parts, bucket, options).catch(throwIfBug);
  return entry !== undefined && (entry.record?.epoch ?? 0) <= epoch;
}

function takenOverBy(bucket: string, site: string): Issue {
  return issue(
    'arbiter.disagrees',
    { site, buckets: [bucket] },
    (offer) =>
      `The arbiter says that site ${site} has taken over bucket ${bucket}. Send clients there. If that site is down ` +
      `too, ${offer(`copyset failover ${bucket} --force`)} here takes the bucket back, without the writes that site ` +
      `${site} has accepted.`,
  );
}

function unknownToArbiter(bucket: string, { home, self }: BucketSites): Issue {
  return issue(
    'arbiter.disagrees',
    { site: home, buckets: [bucket] },
    `Site ${self} will not take over bucket ${bucket} by itself, because the arbiter does not name it as a standby ` +
      `that has every write. Check that sites ${home} and ${self} use the same arbiter.`,
  );
}
