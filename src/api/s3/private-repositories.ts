/**
 * Keeps the private repositories of a hub from anonymous clients, whatever a policy or an ACL allows, and from keys
 * that have only a grant for everybody. Any bucket can be a hub, so the rule applies in all of them.
 */

import { memoize } from '../../base/collections/memoize.ts';
import { isRevisionKey, isStagedKey, privateRoots } from '../../contracts/hub/layout.ts';
import type { Policy, Statement } from '../../contracts/policy/policy.ts';
import type { Identity } from '../../store/access/credentials.ts';
import type { VersionPage } from '../../store/object/store.ts';
import { s3Error } from './errors.ts';
import type { ScopedPermission } from './existing-tags.ts';

function rootOf(name: string | undefined): string | undefined {
  return privateRoots.find((root) => name?.startsWith(root));
}

/** A repository that is made private leaves its old versions under its public keys, so those are closed as well. */
export function isClosedToAnonymous({ resource: { key }, values, needsOwnGrant }: ScopedPermission): boolean {
  if (needsOwnGrant || isStagedKey(key ?? '')) return true;
  const isVersionOfRepository = values['s3:VersionId'] !== undefined && isRevisionKey(key ?? '');
  return isVersionOfRepository || rootOf(key ?? values['s3:prefix']) !== undefined;
}

/** Returns the statements that count where anonymous clients are refused: all denials, and grants to chosen senders. */
export const withoutPublicGrants = memoize<Policy, Policy>(({ statements }) => ({
  statements: statements.filter((statement) => statement.effect === 'Deny' || choosesSenders(statement)),
}));

const senderKey = /aws:(Principal|userid|username)/i;

function choosesSenders({ principals, conditions, resources }: Statement): boolean {
  if (!principals.includes('*') && !principals.includes('users')) return true;
  return conditions.some(({ key }) => senderKey.test(key)) || resources.some((pattern) => senderKey.test(pattern));
}

/** Throws if a listing that cannot leave anything out would show a private repository to an anonymous client. */
export function requirePublicPrefix(identity: Identity, prefix: string): void {
  if (identity.kind !== 'anonymous' || !privateRoots.some((root) => root.startsWith(prefix))) return;
  throw s3Error('AccessDenied', 'Without an access key, this listing needs a prefix that leaves out private/');
}

/**
 * Throws if a page of versions would show the files of a repository to an anonymous client. The repository may have
 * become private. Leaving them out instead would cost as much as there are files, and the marker would name them.
 */
export function requireNoRevisions(identity: Identity, { versions, commonPrefixes }: VersionPage): void {
  if (identity.kind !== 'anonymous') return;
  if (!versions.some(({ key }) => isRevisionKey(key)) && !commonPrefixes.some(isRevisionKey)) return;
  throw s3Error('AccessDenied', 'Without an access key, a listing of versions needs a prefix without repositories');
}

/** The position in a listing: a key, or a key with the id of a version or an upload. */
type Marker = string | { readonly key: string } | undefined;

type Page<M> = { readonly commonPrefixes: readonly string[]; readonly next: M | undefined };

/**
 * Returns the page after a marker, without the private repositories if the sender is anonymous. `field` has the entries
 * of a page. One seek skips all repositories of a type, so their number does not change the cost.
 */
export async function listVisible<
  M extends Marker,
  Field extends string,
  P extends Page<M> & Record<Field, readonly { readonly key: string }[]>,
>(identity: Identity, field: Field, first: M, list: (after: M) => Promise<P>): Promise<P> {
  if (identity.kind !== 'anonymous') return await list(first);
  for (let after = skipPrivate(first); ;) {
    const page = await list(after);
    const entries = page[field].filter(({ key }) => rootOf(key) === undefined);
    const commonPrefixes = page.commonPrefixes.filter((prefix) => rootOf(prefix) === undefined);
    const next = skipPrivate(page.next);
    // Some clients take an empty page for the end of the listing.
    if (entries.length + commonPrefixes.length > 0 || next === undefined || next === page.next)
      return { ...page, [field]: entries, commonPrefixes, next };
    after = next;
  }
}

/** Moves a marker that lies among private repositories behind them. Their names are ASCII. */
function skipPrivate<M extends Marker>(marker: M): M {
  const given: Marker = marker;
  const name = typeof given === 'object' ? given.key : given;
  const root = rootOf(name);
  const end = `${root}\u{10ffff}`;
  if (root === undefined || name?.startsWith(end)) return marker;
  return (typeof marker === 'object' ? { key: end } : end) as M;
}
