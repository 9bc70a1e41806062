/**
 * The fencing tokens of a lock must increase even if the catalog that has granted them is lost. Three rules achieve it:
 *
 * 1. A token is higher than the last one of the site, and at least the time, counted like stamps.
 * 2. A token that is far ahead of the time is recorded in the bucket, from where replicas and backups learn it.
 * 3. A catalog that takes over from another one begins a *term*. Its tokens jump over those that it cannot know.
 *
 * See docs/design/commits.md.
 */
import type { LockTerm } from './records/app-lock.ts';
import type { BucketRecord } from './records/bucket.ts';
import type { StoreEntry } from './records/store-entry.ts';
import { stampsPerMs } from './stamps.ts';

/**
 * The first jump equals 70 minutes: half of it covers `maxUnrecorded`, and half of it clocks that disagree. Each other
 * jump covers 16 of the one before, because an old copy does not know the failovers and restores that have followed it.
 */
export const tokenJumps = { newHome: 2 ** 32, oldCatalog: 2 ** 36, backup: 2 ** 40 } as const;
const maxUnrecorded = tokenJumps.newHome / 2;

export function tokenAt(wallMs: number): number {
  return Math.floor(wallMs) * stampsPerMs;
}

/** Returns a text that changes with a move, a failover and a restore, but not when replication begins or ends. */
export function grantorOf(store: StoreEntry | undefined, { sites }: BucketRecord): string {
  return [catalogOf(store), sites?.epoch ?? 0, sites?.epochSite ?? 0].join(' ');
}

/** Returns the validity of a lock that this site grants, renews or copies now. */
export function validityIn(store: StoreEntry | undefined, { sites }: BucketRecord) {
  return { catalog: catalogOf(store), epoch: sites?.epoch ?? 0, changeCount: sites?.changeCount ?? 0 };
}

function catalogOf(store: StoreEntry | undefined): string {
  return [store?.id, store?.tokenBase ?? 0].join(' ');
}

type NewTerm = { readonly grantor: string; readonly lastToken: number; readonly wallMs: number };

/** An earlier home may have begun a term of which this site has never heard, so each epoch counts as one. */
export function nextTerm({ lockTerm: known, sites }: BucketRecord, { grantor, lastToken, wallMs }: NewTerm): LockTerm {
  const epoch = sites?.epoch ?? 0;
  const jumps = known === undefined ? epoch : Math.max(1, epoch - known.epoch);
  const floor = Math.max(lastToken, Math.max(known?.reached ?? 0, tokenAt(wallMs)) + jumps * tokenJumps.newHome);
  return { grantor, epoch, floor, reached: floor, longestTtlMs: known?.longestTtlMs ?? 0 };
}

type Grant = { readonly token: number; readonly ttlMs: number; readonly wallMs: number };

/** Returns the term itself unless the next home must learn something about this grant. That is rare. */
export function termAfter(term: LockTerm, { token, ttlMs, wallMs }: Grant): LockTerm {
  if (ttlMs <= term.longestTtlMs && token <= Math.max(term.reached, tokenAt(wallMs)) + maxUnrecorded) return term;
  return { ...term, reached: token, longestTtlMs: Math.max(term.longestTtlMs, ttlMs) };
}
