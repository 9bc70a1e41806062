/**
 * No site answers for a set without proof that it is current. A *lease* is such a proof that lasts for a moment, so
 * that reads stay local. It begins when its question is sent, and the other site waits `leaseMs` after it has stopped
 * giving such answers. So it needs clocks that run at about the same rate, but not that show the same time.
 *
 * - The home gets one if the standby has not taken over, if the arbiter has no claim, or if its set is released.
 * - The standby gets one if the home says that the set is ready.
 *
 * A lease also proves the names of a pair: the home's at the active site, and the standby's at the other one.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../../base/errors.ts';
import { runForTeam, serverTeam } from '../../../../base/teams/current-team.ts';
import type { SetsRecord } from '../../group/failover-sets.ts';
import { activeOf, haveSameTerm, isAhead } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { isForeign, leaseMs, readEntry } from './arbiter.ts';
import { exchangeSets } from './exchange.ts';
import { ownSet, type Pair, readPair, readSets, type Sides, sidesWith } from './records.ts';

export type Proof = 'home' | 'standby' | 'names';

/** The holder trusts a lease for less time than the other site waits, in case its clock is slower. */
const validMs = 0.9 * leaseMs;
/** The job of the set renews the leases every second. Requests do that if it is late. */
const renewMs = 0.6 * leaseMs;
const pauseMs = 250;
/** A failover takes about ten seconds. A client that has waited this long finds its balancer at the other site. */
export const maxProofWaitMs = 12_000;

const never = Number.NEGATIVE_INFINITY;

type Waiting = CallOptions & {
  readonly waitMs: number;
  /** The wait ends sooner if the other site has just failed to grant a lease. */
  readonly untilRefused?: boolean;
  /** The monotonic time at which the request arrived, if it has waited before. */
  readonly sinceMs?: number;
};

/** One way to get leases. It has one call at a time, and pauses between two. */
type Source = { isRunning: boolean; sentMs: number };

/** The times are monotonic, and say when a question was sent. */
class Contact {
  readonly grantedMs: Record<Proof, number> = { home: never, standby: never, names: never };
  readonly partner: Source = { isRunning: false, sentMs: never };
  readonly arbiter: Source = { isRunning: false, sentMs: never };
  /** The last question to the other site that has ended, with or without an answer. */
  endedMs = never;
  /** The other site has said that it takes over. It may have done so by force, without the arbiter. */
  isRefused = false;
  changed = Promise.withResolvers<void>();
}

export class Leases {
  readonly #deps: SiteDependencies;
  readonly #contacts = new Map<string, Contact>();

  constructor(deps: SiteDependencies) {
    this.#deps = deps;
  }

  /** Asks for new leases in the background. */
  renew(site: string): void {
    const contact = this.#contactOf(site);
    this.#start(contact, contact.partner, async (sentMs, call) => {
      try {
        await this.#askPartner(await sidesWith(this.#deps, site, call), sentMs, call);
      } finally {
        contact.endedMs = sentMs;
      }
    });
  }

  /** Whether this site had everything that was acknowledged before the request arrived. */
  async holds(site: string, proof: Proof, { waitMs, untilRefused, sinceMs, signal }: Waiting): Promise<boolean> {
    const { clock } = this.#deps.context;
    const contact = this.#contactOf(site);
    const arrivedMs = clock.monotonicMs();
    for (let nowMs = arrivedMs; ; nowMs = clock.monotonicMs()) {
      const grantedMs = contact.grantedMs[proof];
      if (nowMs - grantedMs >= renewMs) {
        this.renew(site);
        if (proof !== 'standby')
          this.#start(contact, contact.arbiter, async (sentMs, call) =>
            this.#askArbiter(await sidesWith(this.#deps, site, call), sentMs, call),
          );
      }
      // An answer to a question that was sent after the arrival is a proof, however long it has taken.
      if (nowMs - grantedMs < validMs || grantedMs >= (sinceMs ?? arrivedMs)) return true;
      if (nowMs - arrivedMs >= waitMs || (untilRefused === true && contact.endedMs >= arrivedMs - pauseMs))
        return false;
      await settlesWithin(contact.changed.promise, Math.min(pauseMs, waitMs), { clock, signal });
    }
  }

  /**
   * Resolves with this site's pair once its names and keys are known to be current, or with undefined if it is in none.
   * It waits through a failover, and then rejects with `site.unreachable`.
   */
  async requireNames(options: CallOptions & { readonly waitMs?: number }): Promise<Pair | undefined> {
    const { signal, waitMs = maxProofWaitMs } = options;
    const pair = await readPair(this.#deps, { signal });
    if (pair === undefined) return undefined;
    if (await this.holds(pair.partner, 'names', { signal, waitMs })) return await readPair(this.#deps, { signal });
    throw withoutProof(pair.partner);
  }

  async #askPartner(sides: Sides, sentMs: number, options: CallOptions): Promise<void> {
    const { theirs, own } = await exchangeSets(sides, {}, options);
    const isRefused = theirs.isTakingOver === true || isAhead(theirs, own);
    this.#contactOf(sides.site).isRefused = isRefused;
    if (!isRefused) this.#grant(sides, { proof: 'home', own, sentMs });
    const hasHeardAll = theirs.state === 'ready' && own.heardCount >= theirs.count && haveSameTerm(own, theirs);
    if (hasHeardAll) this.#grant(sides, { proof: 'standby', own, sentMs });
  }

  async #askArbiter(sides: Sides, sentMs: number, options: CallOptions): Promise<void> {
    const readOwn = async () => (await readSets(this.#deps.context.kv, sides.site, options)).record;
    let own = await readOwn();
    if (own.state !== 'released') {
      const { record } = await readEntry(sides, ownSet(sides), options);
      own = await readOwn();
      if (record === undefined || isForeign(record, own) || this.#contactOf(sides.site).isRefused) return;
    }
    this.#grant(sides, { proof: 'home', own, sentMs });
  }

  #grant({ group, site }: Sides, { proof, own, sentMs }: { proof: Proof; own: SetsRecord; sentMs: number }): void {
    const { grantedMs } = this.#contactOf(site);
    grantedMs[proof] = Math.max(grantedMs[proof], sentMs);
    const active = proof === 'home' ? group.self.name : site;
    if (activeOf(group, site, own) === active && own.isTakingOver !== true)
      grantedMs.names = Math.max(grantedMs.names, sentMs);
  }

  #start(contact: Contact, source: Source, work: (sentMs: number, options: CallOptions) => Promise<void>): void {
    const { context, log, stopping } = this.#deps;
    const sentMs = context.clock.monotonicMs();
    if (source.isRunning || sentMs - source.sentMs < pauseMs) return;
    Object.assign(source, { isRunning: true, sentMs });
    // The jobs of the set report a site or an arbiter that fails.
    void runForTeam(serverTeam, () => work(sentMs, { signal: stopping }))
      .catch((error: unknown) => {
        if (toCopysetError(error).code === 'bug') log.error('Asking for a lease has failed.', { error });
      })
      .finally(() => {
        source.isRunning = false;
        contact.changed.resolve();
        contact.changed = Promise.withResolvers();
      });
  }

  #contactOf(site: string): Contact {
    return this.#contacts.getOrInsertComputed(site, () => new Contact());
  }
}

export function withoutProof(site: string): CopysetError {
  const problem = `Site ${site} may have gone on without this site, so the answer could be outdated`;
  return new CopysetError('site.unreachable', `${problem}. Try again, or use site ${site}`, {
    details: { s3: 'ServiceUnavailable' },
  });
}
