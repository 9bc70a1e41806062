/** Runs the steps of automatic failover that arbiter.ts describes, in the home and in the standby of one bucket. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { type Issue, issue } from '../../../clients/admin/issues.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { type ReplicatedBucket, readLinkReports } from '../../../store/catalog/replicated.ts';
import { isReadyStandby } from '../protocol/core/change-roles.ts';
import { compareRoles, haveSameEpoch, haveSameRoles } from '../protocol/core/roles.ts';
import type { SiteParts } from '../protocol/parts.ts';
import { haveRolesChanged } from '../protocol/problems.ts';
import {
  type ArbiterRecord,
  claim,
  type Entry,
  heartbeatMs,
  isClaimUnder,
  isErasedUnder,
  maxSilenceMs,
  readEntry,
  successorIn,
  takenOverBy,
} from './arbiter.ts';
import { askForCopies } from './copies.ts';
import { isFit } from './fitness.ts';
import { changeSites, findUnchanged } from './store-roles.ts';
import { raiseEpoch } from './take-over.ts';

/** A heartbeat is `overtaken` if the record has changed between its read and its write. */
type Outcome = 'done' | 'overtaken';

/** New roles need a new instance. */
export class ArbiterWatch {
  /** Why automatic failover does not work at the moment, as full sentences. */
  problem: Issue | undefined;
  readonly #parts: SiteParts;
  readonly #bucket: ReplicatedBucket;
  /** The value that the arbiter's record had at the last read, and since when it has had that value. */
  #seen: { readonly value: Uint8Array | undefined; readonly sinceMs: number } | undefined;

  constructor(parts: SiteParts, bucket: ReplicatedBucket) {
    this.#parts = parts;
    this.#bucket = bucket;
  }

  /**
   * Every node calls this once per heartbeat, so that each can report `problem`. In the home, only the coordinator
   * writes. In the standby, any node may take over, because the coordinator may be the one that lacks the arbiter.
   */
  async round(options: CallOptions): Promise<void> {
    const { name } = this.#bucket;
    try {
      // A late heartbeat under the former roles can overtake this one. Until the next round, the arbiter would then
      // not name a standby that is reported as ready, so that site could not take over.
      if ((await this.#attempt(options)) === 'overtaken') await this.#attempt(options);
    } catch (error) {
      throwIfBug(error);
      if (haveRolesChanged(error)) return;
      const message = `Bucket ${name} cannot fail over automatically at the moment: ${toCopysetError(error).message}.`;
      this.problem = issue('arbiter.failed', { buckets: [name] }, message);
    }
  }

  async #attempt(options: CallOptions): Promise<Outcome> {
    const parts = this.#parts;
    const { sites } = this.#bucket;
    const entry = await readEntry(parts, this.#bucket, options);
    const quietMs = this.#noteValue(entry);
    this.problem = this.#findDisagreement(entry.record, quietMs);
    if (sites.home !== sites.self) await this.#watch(entry, quietMs, options);
    else if (parts.isCoordinator() && (await this.#isFit(options))) return await this.#beat(entry, quietMs, options);
    return 'done';
  }

  /**
   * Rejects with `conflict` if the roles have changed. The bucket is read again, because its class may have changed.
   */
  async #isFit(options: CallOptions): Promise<boolean> {
    const { record } = await findUnchanged(this.#parts.context.kv, this.#bucket, options);
    return await isFit(this.#parts, record, options);
  }

  /** Notes the record's value, and returns for how long it has been unchanged. */
  #noteValue({ value }: Entry): number {
    const nowMs = this.#parts.context.clock.monotonicMs();
    const empty = new Uint8Array(0);
    if (this.#seen === undefined || !equalBytes(this.#seen.value ?? empty, value ?? empty))
      this.#seen = { value, sinceMs: nowMs };
    return nowMs - this.#seen.sinceMs;
  }

  #findDisagreement(record: ArbiterRecord | undefined, quietMs: number): Issue | undefined {
    const { name, sites } = this.#bucket;
    const successor = successorIn(record, sites);
    if (successor !== undefined) return takenOverBy(name, successor.site);
    if (!isReadyStandby(sites) || this.#mayClaim(record)) return undefined;
    if (record?.home === sites.home && compareRoles(record, sites) > 0) return wasReleased(name, sites);
    return quietMs >= maxSilenceMs ? unknownToArbiter(name, sites) : undefined;
  }

  /**
   * Whether this site is the ready standby, and the record proves that the home has not released it. The record must
   * name this site, or still be its claim.
   */
  #mayClaim(record: ArbiterRecord | undefined): boolean {
    const { sites } = this.#bucket;
    if (record === undefined || !isReadyStandby(sites)) return false;
    if (isClaimUnder(record, sites)) return record.home === sites.self;
    return haveSameEpoch(record, sites) && record.home === sites.home && record.standby === sites.self;
  }

  /** Runs step 1. The home never overwrites a record that outranks its own roles, unless that is a void claim. */
  async #beat({ record, replace }: Entry, quietMs: number, options: CallOptions): Promise<Outcome> {
    const bucket = this.#bucket;
    const { sites } = bucket;
    if (record?.isClaim !== true && successorIn(record, sites) !== undefined) {
      await this.#stopWrites(options);
      return 'done';
    }
    if (record !== undefined && compareRoles(record, sites) > 0 && !(await this.#isVoidClaim(record, options))) {
      // New roles make a claim void once the standby has them. They also end a release whose own roles were never
      // stored: the heartbeats resume, and a late commit of that change fails.
      const isClaimed = isClaimUnder(record, sites) && record.changeCount === sites.changeCount;
      const isInterrupted = isErasedUnder(record, sites) && quietMs >= 2 * heartbeatMs;
      const renew = (own: BucketSites) => ({ sites: { ...own, changeCount: own.changeCount + 1 } });
      if (isClaimed || isInterrupted) await changeSites(this.#parts, bucket, renew, options);
      return 'done';
    }
    const standby = sites.standby?.state === 'ready' ? sites.standby.site : undefined;
    const report = (await readLinkReports(this.#parts.context.kv, bucket, options)).get(standby ?? '')?.record;
    const reported = report?.isScanning === false ? report.applied : undefined;
    // The position must not fall under the same roles, or a restored site could erase the evidence of
    // its restore.
    const earlier = record !== undefined && compareRoles(record, sites) >= 0 ? record.applied : undefined;
    const applied = (reported?.sequence ?? 0) > (earlier?.sequence ?? 0) ? reported : earlier;
    return (await replace({ ...sites, standby, applied })) ? 'done' : 'overtaken';
  }

  /**
   * An operator may force a failover to a standby that this home has released. The home then waits for that standby
   * again. It will confirm nothing, and cannot be released a second time, so all writes fail.
   */
  async #stopWrites(options: CallOptions): Promise<void> {
    const plan = (own: BucketSites) =>
      own.standby?.state === 'behind'
        ? { sites: { ...own, standby: { ...own.standby, state: 'arming' as const }, changeCount: own.changeCount + 1 } }
        : undefined;
    await changeSites(this.#parts, this.#bucket, plan, options);
  }

  /** Whether the record is a claim whose site has stored later roles of this epoch, and so can no longer use it. */
  async #isVoidClaim(record: ArbiterRecord, options: CallOptions): Promise<boolean> {
    const bucket = this.#bucket;
    const { sites } = bucket;
    if (!isClaimUnder(record, sites) || record.changeCount === sites.changeCount) return false;
    if (record.home === sites.self) return true;
    const [copy] = (await askForCopies(this.#parts, { site: record.home, buckets: [bucket] }, options)) ?? [];
    return copy !== undefined && haveSameRoles(copy.roles, sites);
  }

  /** Runs steps 2 and 3 if the home is down. */
  async #watch(entry: Entry, quietMs: number, options: CallOptions): Promise<void> {
    const parts = this.#parts;
    const bucket = this.#bucket;
    const { record } = entry;
    if (record === undefined || !this.#mayClaim(record) || (quietMs < maxSilenceMs && record.isClaim !== true)) return;
    if (!(await this.#isFit(options))) return;
    // The home is asked even if this site has already claimed the bucket. The claim may date from before a crash, and
    // the home may have returned since.
    const query = { site: bucket.sites.home, buckets: [bucket], isForFailover: true };
    const [copy] = (await askForCopies(parts, query, options)) ?? [];
    if (copy?.state === 'writing' || !(await claim(entry, bucket.sites))) return;
    const minSequence = record.applied?.sequence ?? 0;
    await raiseEpoch(parts, bucket, { survivors: [], isLossless: true, minSequence }, options);
  }
}

function wasReleased(bucket: string, { home, self }: BucketSites): Issue {
  return issue(
    'replication.standby_not_ready',
    { site: self, buckets: [bucket] },
    `The arbiter says that site ${home} has gone on without site ${self}, so bucket ${bucket} is unprotected. Site ` +
      `${self} will not take over by itself, and a forced failover may lose acknowledged writes. It gets ready again ` +
      `when it reaches site ${home}. That site may well be running, so check the link before you force anything.`,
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
