/**
 * In a protected pair, a change of keys is a write like any other. The group's home neither acknowledges nor shows it
 * before the partner has it, unless it is the active site and has released its set.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { deadline } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { KeyStore } from '../../../store/access/credentials.ts';
import type { AccessKeyRecord } from '../../../store/catalog/access-keys.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { refreshKeys, tryRelease } from '../roles/names/partner.ts';
import { maxSilenceMs } from '../roles/sets/arbiter.ts';
import { type Leases, maxProofWaitMs, withoutProof } from '../roles/sets/leases.ts';
import { readPair } from '../roles/sets/records.ts';

type Dependencies = SiteDependencies & { readonly leases: Leases };

/** A greeting of a site that has lost power hangs for long, so the wait for it ends to look at the set again. */
const maxAskMs = 1_000;
const pollMs = 50;
const maxKnownChanges = 10_000;

const changeOf = ({ changed }: AccessKeyRecord) => `${changed?.home} ${changed?.atMs}`;

export class PairKeys {
  readonly #deps: Dependencies;
  /** The changes of keys that need no further confirmation. */
  readonly #settled = new BoundedMap<string, true>(maxKnownChanges);
  /** Anybody can send an unknown key, so all such requests share their calls. */
  readonly #check = shareNextCall((options) => this.#checkLookups(options));

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** See `Replication.confirmKeys`. */
  async confirm(options: CallOptions): Promise<void> {
    const { clock } = this.#deps.context;
    const beganMs = clock.monotonicMs();
    for (let partner = await this.#findDoubt(options); partner !== undefined;) {
      const waitedMs = clock.monotonicMs() - beganMs;
      if (waitedMs >= maxProofWaitMs) {
        const message = `Site ${partner} has not confirmed this site's keys, so a failover may undo a change of them`;
        const hint = 'see `copyset status`, and check with `copyset key ls` in the active site whether it has arrived';
        throw new CopysetError('site.unreachable', message, { details: { hint } });
      }
      // A set whose buckets all wait for the standby is released only on demand.
      if (waitedMs >= maxSilenceMs && (await readPair(this.#deps, options))?.isActive === true)
        await tryRelease(this.#deps, partner, options);
      await clock.sleep(pollMs, options);
      partner = await this.#findDoubt(options);
    }
  }

  /** Works like `keys.findKeyChain`. It rejects with `site.unreachable` if it cannot tell whether a key is missing. */
  async findChain(keys: KeyStore, id: string, options: CallOptions): Promise<readonly AccessKeyRecord[]> {
    const chain = await keys.findKeyChain(id, options);
    if (chain.length > 0 && chain.every((key) => this.#settled.has(changeOf(key)))) return chain;
    const { partner, isConfirmed } = await this.#check(options);
    if (isConfirmed) for (const key of chain) this.#settled.set(changeOf(key), true);
    if (partner === undefined || chain.length > 0) return chain;
    // The partner may have created the key without this site.
    const { leases } = this.#deps;
    const isCurrent = await leases.holds(partner, 'names', { ...options, waitMs: maxAskMs, untilRefused: true });
    if (!isCurrent && !(await refreshKeys(this.#deps, partner, options))) throw withoutProof(partner);
    return await keys.findKeyChain(id, options);
  }

  /** The result names the partner unless a third site decides the keys. */
  async #checkLookups(options: CallOptions): Promise<{ readonly partner?: string; readonly isConfirmed: boolean }> {
    const { leases, context } = this.#deps;
    const { self, home, partner } = (await this.#deps.readGroup(options)) ?? {};
    if (partner === undefined || (home !== partner && home !== self?.name)) return { isConfirmed: true };
    if (home === partner) return { partner, isConfirmed: true };
    const endMs = context.clock.monotonicMs() + maxProofWaitMs;
    while ((await this.#findLacking(options)) !== undefined) {
      // A site without proof serves only buckets that do not fail over, and does so with the keys that it has.
      const hasProof = await leases.holds(partner, 'names', { ...options, waitMs: maxAskMs });
      if (!hasProof || context.clock.monotonicMs() >= endMs) return { partner, isConfirmed: false };
      await context.clock.sleep(pollMs, options);
    }
    return { partner, isConfirmed: true };
  }

  /** Works like `#findLacking`, but also names a partner that may have changed keys without this site. */
  async #findDoubt(options: CallOptions): Promise<string | undefined> {
    const partner = (await readPair(this.#deps, options))?.partner;
    if (partner === undefined) return undefined;
    const hasProof = await this.#deps.leases.holds(partner, 'names', { ...options, waitMs: maxAskMs });
    return hasProof || (await refreshKeys(this.#deps, partner, options)) ? await this.#findLacking(options) : partner;
  }

  /** Resolves with the partner's name unless the changes that this site has made would survive a failover. */
  async #findLacking(options: CallOptions): Promise<string | undefined> {
    const { accessKeys, context } = this.#deps;
    const pair = await readPair(this.#deps, options);
    if (pair === undefined || accessKeys === undefined) return undefined;
    if (pair.isActive && pair.sets.record.state === 'released') return undefined;
    using limit = deadline(context.clock, maxAskMs, `the answer of site ${pair.partner}`, options);
    return (await accessKeys.hasGiven(pair.partner, limit).catch(throwIfBug)) === true ? undefined : pair.partner;
  }
}
