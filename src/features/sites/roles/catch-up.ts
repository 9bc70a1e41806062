/**
 * Waits until one site has what another has committed. There are two directions:
 *
 * - To *catch up* with a site, this site asks for the end of its log, and waits until its own link has come that far.
 * - To have a site *confirm*, this site tells it the end of its own log, and the site answers when it has come that
 *   far.
 *
 * Both fail unless the two sites have the same roles when the wait ends. A confirmation therefore also proves that the
 * other site has not taken over the bucket, without relying on any clock.
 */

import { assert } from '../../../base/assert.ts';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { deadline, settlesWithin } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import type { LogPosition } from '../../../store/catalog/records/bucket-sites.ts';
import {
  type ReplicatedBucket,
  readLink,
  readLinkReports,
  readOwnReport,
  sourcesOf,
  waitsToWrite,
} from '../../../store/catalog/replicated.ts';
import { answering, isSiteFailure, type PeerMethod } from '../peers.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { awaitPosition, readHead } from '../protocol/messages.ts';
import { askAbout, findAgreed, type Partner } from './agree.ts';
import { checkPosition } from './detect-restore.ts';
import { requireFit } from './fitness.ts';
import { isSilent } from './link-reports.ts';
import { untilDoneOrReleased } from './lost-standby.ts';
import { findUnchanged } from './store-roles.ts';

/** The other site must acknowledge a call within this time. */
export const reachMs = 3_000;
/** A wait checks this often that the link is still alive. */
const roundMs = 5_000;
const maxReadDelayMs = 10_000;
const pollMs = { first: 5, max: 100 };
/** A standby counts as failing after this many requests in a row that it has not confirmed. */
const maxUnconfirmed = 32;

/**
 * Resolves when this site has everything that the partner committed before the call. It waits as long as the link
 * works, also through a scan. The result is the partner's position in this site's log, or undefined if the partner has
 * none or is scanning.
 */
export async function catchUpWith(partner: Partner, options: CallOptions & { readonly coversAllWriters?: boolean }) {
  const { deps, bucket, site } = partner;
  const { coversAllWriters, signal } = options;
  const link = await readLink(deps.context.kv, bucket.id, site, { signal });
  const request = { beginsScan: false, seen: link?.applied, coversAllWriters };
  const { seen, applied } = await askAbout(partner, readHead, request, { signal, reachMs });
  while ((await waitForLink(partner, seen.sequence, { signal })) === undefined);
  return applied;
}

/**
 * Resolves when the partner has everything that this site committed before the call. The result is a position in this
 * site's log that covers those commits. With `needsAllData`, a partner that may have lost objects refuses.
 */
export async function confirmAt(
  partner: Partner,
  { needsAllData, ...options }: CallOptions & { readonly needsAllData?: true },
): Promise<LogPosition> {
  const { deps, bucket, site } = partner;
  const { writer, context } = deps;
  const { end } = (await writer.open(bucket.id, options)).head.record;
  for (;;) {
    using limit = deadline(context.clock, roundMs + reachMs, `the answer of site ${site}`, options);
    const call = { signal: limit.signal, reachMs };
    const { applied } = await askAbout(partner, awaitPosition, { sequence: end.sequence, needsAllData }, call);
    if (applied === undefined) continue;
    if (applied.nonce === end.nonce) return end;
    // The partner is at another position. Either the log has grown meanwhile, or this site was restored.
    const head = (await writer.open(bucket.id, options)).head.record;
    await checkPosition(deps, { bucket, head, position: applied }, options);
    return end;
  }
}

/** Creates the other end of `confirmAt`. */
export function serveConfirmations(deps: SiteDependencies): PeerMethod {
  return answering(awaitPosition, async (request, peer, options) => {
    const bucket = await findAgreed(deps, request, peer, options);
    const { name, id, sites } = bucket;
    await requireFit(deps, bucket, options);
    if (request.needsAllData === true && (await deps.mayHaveLostObjects?.(options)) === true)
      throw new CopysetError('site.refused', `Site ${sites.self} may have lost objects`);
    const applied = await waitForLink({ deps, bucket, site: peer.name }, request.sequence, options);
    if (applied !== undefined) return { applied };
    const link = await readLink(deps.context.kv, id, peer.name, options);
    if (link?.applied !== undefined && link.scan === undefined) return {};
    throw new CopysetError('site.unreachable', `Site ${sites.self} is still scanning bucket ${name}`);
  });
}

/**
 * Waits for up to `roundMs` until the link from the partner has reached `sequence`, and resolves with its position.
 * Resolves with undefined if the link works but needs more time. Throws if it has stopped or has lost contact.
 */
async function waitForLink({ deps, bucket, site }: Partner, sequence: number, options: CallOptions) {
  const { kv, clock } = deps.context;
  const endMs = clock.monotonicMs() + roundMs;
  let firstContactMs: number | undefined;
  for (let pauseMs = pollMs.first; ; pauseMs = Math.min(pollMs.max, pauseMs * 1.5)) {
    using progress = deps.signals.next(bucket.id);
    const link = await readLink(kv, bucket.id, site, options);
    await findUnchanged(kv, bucket, options);
    if (link?.applied !== undefined && link.applied.sequence >= sequence && link.scan === undefined)
      return link.applied;
    const report = (await readOwnReport(kv, bucket, site, options))?.record;
    if (report?.problem !== undefined) throw new CopysetError('site.refused', report.problem.replace(/\.$/, ''));
    firstContactMs ??= report?.contactMs;
    if (clock.monotonicMs() >= endMs) {
      // A new contact proves that the link works, even if another node's clock has dated it.
      if (report !== undefined && (report.contactMs !== firstContactMs || !isSilent(report, deps.wallMs())))
        return undefined;
      throw new CopysetError('site.unreachable', `Site ${bucket.sites.self} has lost contact with site ${site}`);
    }
    await settlesWithin(progress.promise, pauseMs, { clock, ...options });
  }
}

/** Returns a handler that turns any failure of the partner into `site.unreachable`. */
export function explainNeed({ bucket, site }: Partner): (cause: unknown) => never {
  return (cause) => {
    if (!isSiteFailure(cause)) throw cause;
    const message = `This request to bucket ${bucket.name} needs site ${site}. ${cause.message}`;
    throw new CopysetError('site.unreachable', message, { cause });
  };
}

/** Lets client requests wait for other sites. Requests that wait for the same thing share their calls. */
export class CatchUp {
  readonly #deps: SiteDependencies;
  readonly #calls = new SharedCalls();
  /** For each bucket, the number of waits for its standby that have failed since the last one succeeded. */
  readonly #unconfirmed = new Map<BucketId, number>();

  /** For each bucket, the site that has confirmed last, and the nonce of the position that it has confirmed. */
  readonly #confirmed = new Map<BucketId, { readonly site: string; readonly nonce: string }>();

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
  }

  /** Catches up with every site that accepts writes. Rejects with `site.unreachable` if that fails or takes long. */
  async withSources(bucket: ReplicatedBucket, options: CallOptions): Promise<void> {
    const coversAllWriters = waitsToWrite(bucket.sites);
    await Promise.all(sourcesOf(bucket.sites).map((site) => this.#with(bucket, { site, coversAllWriters }, options)));
  }

  withSite(bucket: ReplicatedBucket, site: string, options: CallOptions): Promise<void> {
    return this.#with(bucket, { site, coversAllWriters: false }, options);
  }

  /**
   * Has the standby confirm. It does nothing unless this site is the home and the standby is `arming` or `ready`.
   * Rejects with `conflict` if the roles change, for example because the standby is released.
   */
  async waitForStandby(bucket: ReplicatedBucket, options: CallOptions): Promise<void> {
    const { standby, home, self } = bucket.sites;
    if (home === self && standby !== undefined && standby.state !== 'behind') {
      const confirm = (call: CallOptions) =>
        this.waitFor(bucket, standby.site, call).catch((error: unknown) => {
          this.#unconfirmed.set(bucket.id, (this.#unconfirmed.get(bucket.id) ?? 0) + 1);
          throw error;
        });
      await untilDoneOrReleased({ deps: this.#deps, bucket, site: standby.site }, confirm, options);
    }
    this.#unconfirmed.delete(bucket.id);
  }

  /**
   * Whether the site is known to have everything that this site has committed to the bucket. The call brings the log
   * up to date, but asks no other site.
   */
  async hasConfirmedAll(bucket: ReplicatedBucket, site: string, options: CallOptions): Promise<boolean> {
    const { writer, context } = this.#deps;
    const { nonce } = (await writer.open(bucket.id, options)).head.record.end;
    const last = this.#confirmed.get(bucket.id);
    if (last?.site === site && last.nonce === nonce) return true;
    const report = (await readLinkReports(context.kv, bucket, options)).get(site)?.record;
    return report?.isScanning === false && report.applied?.nonce === nonce;
  }

  isStandbyFailing({ id }: ReplicatedBucket): boolean {
    return (this.#unconfirmed.get(id) ?? 0) >= maxUnconfirmed;
  }

  /** Resolves when `site` has everything that this site has committed. Rejects with `site.unreachable`. */
  waitFor(bucket: ReplicatedBucket, site: string, options: CallOptions): Promise<void> {
    const work = async (partner: Partner, call: CallOptions) =>
      void this.#confirmed.set(bucket.id, { site, nonce: (await confirmAt(partner, call)).nonce });
    return this.#share({ deps: this.#deps, bucket, site }, 'confirm', work, options);
  }

  #with(bucket: ReplicatedBucket, what: { site: string; coversAllWriters: boolean }, options: CallOptions) {
    const { site, coversAllWriters } = what;
    const work = async (partner: Partner, call: CallOptions) => {
      using limit = deadline(this.#deps.context.clock, maxReadDelayMs, `catching up with site ${site}`, call);
      await catchUpWith(partner, { signal: limit.signal, coversAllWriters });
    };
    return this.#share({ deps: this.#deps, bucket, site }, `catch up ${coversAllWriters}`, work, options);
  }

  #share(
    partner: Partner,
    kind: string,
    work: (partner: Partner, call: CallOptions) => Promise<void>,
    options: CallOptions,
  ): Promise<void> {
    const { bucket, site } = partner;
    const { epoch, epochSite, changeCount, ticket } = bucket.sites;
    const explain = explainNeed(partner);
    const key = [kind, site, bucket.id, epoch, epochSite, changeCount, ticket].join(' ');
    return this.#calls.run(key, () => work(partner, { signal: this.#deps.stopping }).catch(explain), options);
  }
}

type Work = () => Promise<void>;

/** The calls with one key. */
type Lane = {
  /** The number of calls in progress. Invariant: it is at most `maxCallsAtOnce`. */
  running: number;
  /** The call that new requests share. Invariant: it has not begun, and exists only while the lane is full. */
  next?: (PromiseWithResolvers<void> & { readonly work: Work }) | undefined;
};

const maxCallsAtOnce = 4;

/**
 * Lets many requests share one call to another site. A request never joins a call that has already begun, so the result
 * is always newer than the request. A few calls run at once, so that a request rarely waits before its call begins.
 */
class SharedCalls {
  readonly #lanes = new Map<string, Lane>();

  /** All calls with the same key must do the same work. The signal ends only this caller's wait. */
  run(key: string, work: Work, { signal }: CallOptions): Promise<void> {
    const lane = this.#lanes.getOrInsertComputed(key, (): Lane => ({ running: 0 }));
    if (lane.running === maxCallsAtOnce) lane.next ??= { ...Promise.withResolvers<void>(), work };
    const result = lane.next?.promise ?? this.#start(key, lane, work);
    result.catch(() => undefined);
    return raceAbort(result, signal);
  }

  async #start(key: string, lane: Lane, work: Work): Promise<void> {
    assert(lane.running < maxCallsAtOnce, 'a shared call begins only in a lane with a free slot');
    lane.running += 1;
    try {
      await work();
    } finally {
      const { next } = lane;
      lane.running -= 1;
      lane.next = undefined;
      next?.resolve(this.#start(key, lane, next.work));
      if (lane.running === 0) this.#lanes.delete(key);
    }
  }
}
