/** The two ways in which a site depends on its partner for names: to know them, and to change them. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { deadline } from '../../../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import type { Expectation } from '../../../../store/kv/kv.ts';
import { ask, isSiteFailure, type Question } from '../../peers.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { haveRolesChanged } from '../../protocol/problems.ts';
import { reachMs } from '../catch-up.ts';
import { maxSilenceMs } from '../sets/arbiter.ts';
import { whyNotServing } from '../sets/exchange.ts';
import { type Leases, maxProofWaitMs, withoutProof } from '../sets/leases.ts';
import { type Pair, readPair, sidesWith } from '../sets/records.ts';
import { releaseSet } from '../sets/release.ts';

export type NameDependencies = SiteDependencies & { readonly leases: Leases };

/** A request waits this long for a failover, and for a bucket that is being created or deleted. */
export const maxWaitMs = 20_000;
const maxCallMs = 10_000;
const pauseMs = 250;

type Asking<Q, A> = {
  readonly question: Question<Q, A>;
  readonly request: Q;
  /** A site that is not active then asks even if it has proof. */
  readonly needsActive?: boolean;
};

type Knowledge<A> =
  { readonly pair: Pair | undefined; readonly answer?: undefined } | { readonly pair: Pair; readonly answer: A };

/**
 * Resolves without an answer if this site is in no pair, or has proof that its names are current. A site that is not
 * active otherwise asks the active one. It waits through a failover, and then rejects with `site.unreachable`.
 */
export async function proveOrAsk<Q, A>(
  deps: NameDependencies,
  { question, request, needsActive }: Asking<Q, A>,
  { signal }: CallOptions,
): Promise<Knowledge<A>> {
  const { clock } = deps.context;
  const beganMs = clock.monotonicMs();
  let keysBefore: string | undefined;
  // Without proof, the request may have passed with a key that was revoked, so its client must send it again.
  const requireSameKeys = async (site: string) => {
    if (keysBefore !== undefined && keysBefore !== (await deps.accessKeys?.readVersion({ signal })))
      throw withoutProof(site);
  };
  for (;;) {
    const pair = await readPair(deps, { signal });
    if (pair === undefined) return { pair };
    const { partner: site, isActive } = pair;
    if (clock.monotonicMs() - beganMs >= (isActive ? maxProofWaitMs : maxWaitMs)) throw withoutProof(site);
    const hasProof = await deps.leases.holds(site, 'names', { signal, waitMs: 0 });
    if (!hasProof) keysBefore ??= await deps.accessKeys?.readVersion({ signal });
    const isEnough = (now: Pair | undefined) => needsActive !== true || now?.isActive !== false;
    if (hasProof && isEnough(pair)) {
      const now = await readPair(deps, { signal });
      await requireSameKeys(site);
      if (isEnough(now)) return { pair: now };
    } else if (isActive || !(hasProof || (await refreshKeys(deps, site, { signal })))) {
      await deps.leases.holds(site, 'names', { signal, waitMs: pauseMs });
    } else {
      await requireSameKeys(site);
      try {
        using limit = deadline(clock, maxCallMs, `the answer of site ${site}`, { signal });
        const call = { signal: limit.signal, reachMs };
        return { pair, answer: await ask({ peers: deps.peers, site }, question, request, call) };
      } catch (error) {
        if (!isSiteFailure(error)) throw error;
      }
      await clock.sleep(pauseMs, { signal });
    }
  }
}

/** Whether this site has just made sure that it has the partner's access keys. */
export async function refreshKeys({ accessKeys, context }: SiteDependencies, site: string, options: CallOptions) {
  using limit = deadline(context.clock, reachMs, `the answer of site ${site}`, options);
  return accessKeys === undefined || (await accessKeys.refresh(site, limit).catch(throwIfBug)) === true;
}

/** Resolves with this site's pair if it is the active site of `site`, and has proof of that. */
export async function requireActive({ leases }: NameDependencies, site: string, options: CallOptions): Promise<Pair> {
  const pair = await leases.requireNames({ signal: options.signal, waitMs: reachMs });
  if (pair?.partner === site && pair.isActive) return pair;
  throw new CopysetError('site.not_home', `This site does not decide the names of site ${site}`, {
    details: notActive,
  });
}

export const notActive = { reason: 'not-active' } as const;

/** Returns what a commit must expect if this site may change names without its partner, and otherwise undefined. */
export function whenAlone(pair: Pair | undefined): Expectation | undefined {
  return pair?.isActive === true && pair.sets.record.state === 'released' ? pair.sets.unchanged : undefined;
}

type Telling<T> = {
  readonly site: string;
  readonly tell: (options: CallOptions) => Promise<T>;
  /** Without this, the change needs the partner even at the active site. */
  readonly mayGoAlone: boolean;
};

/**
 * Tells the partner of a change, and resolves with its answer. The active site releases a partner that keeps failing,
 * as a write does, and resolves with `alone`; see `whenAlone`. Otherwise a failure rejects with `site.unreachable`.
 */
export async function tellOrRelease<T>(
  deps: SiteDependencies,
  { site, tell, mayGoAlone }: Telling<T>,
  options: CallOptions,
): Promise<T | 'alone'> {
  const { clock } = deps.context;
  let failingSinceMs: number | undefined;
  for (;;) {
    const pair = await readPair(deps, options);
    const decides = mayGoAlone && pair?.partner === site && pair.isActive;
    if (decides && whenAlone(pair) !== undefined) return 'alone';
    const beganMs = clock.monotonicMs();
    try {
      using limit = deadline(clock, maxCallMs, `the answer of site ${site}`, options);
      return await tell({ signal: limit.signal });
    } catch (cause) {
      throwIfBug(cause);
      if (haveRolesChanged(cause) || options.signal?.aborted === true) throw cause;
      failingSinceMs ??= beganMs;
      if (!decides) throw needsSite(site, cause);
      const isReleasing = pair.sets.record.state === 'releasing';
      if (!isReleasing && clock.monotonicMs() - failingSinceMs < maxSilenceMs) await clock.sleep(pauseMs, options);
      else if (!(await tryRelease(deps, site, options))) throw needsSite(site, cause);
    }
  }
}

/** A site that cannot serve its set leaves it as it is, so that the standby can take over. */
export async function tryRelease(deps: SiteDependencies, site: string, options: CallOptions): Promise<boolean> {
  if ((await whyNotServing(await sidesWith(deps, site, options), options)) !== undefined) return false;
  return (await releaseSet(deps, site, options).catch(throwIfBug)) !== undefined;
}

export function needsSite(site: string, cause: unknown): CopysetError {
  const message = `Creating or deleting this bucket needs site ${site}. ${toCopysetError(cause).message}`;
  return new CopysetError('site.unreachable', message, { cause, details: { s3: 'ServiceUnavailable' } });
}
