/** What the verified claims of a token mean for roles. */

import type { RoleTrust } from '../../contracts/admin/role-service.ts';
import { emptyContext } from '../../contracts/policy/action.ts';
import { matchesPattern } from '../../contracts/policy/conditions.ts';

export type JwtClaims = Readonly<Record<string, unknown>> & { readonly sub: string };

/** Whether the role is meant for this subject or one of its groups. The caller checks the issuer and the audience. */
export function isTrusted({ subjects, groups, groupsClaim = 'groups' }: RoleTrust, claims: JwtClaims): boolean {
  if (subjects.some((pattern) => matchesPattern(pattern, claims.sub, emptyContext))) return true;
  const given = [claimAt(claims, groupsClaim)].flat();
  return groups.some((group) => given.includes(group));
}

/** Says for the audit log what these roles have found in the claims, so that an operator can see why none fits. */
export function describeClaims(roles: readonly RoleTrust[], claims: JwtClaims): string {
  const names = new Set(roles.filter(({ groups }) => groups.length > 0).map((role) => role.groupsClaim ?? 'groups'));
  const found = [...names].map((name) => {
    const value = JSON.stringify(claimAt(claims, name))?.slice(0, 1000);
    return value === undefined ? `the provider has sent no claim ${name}` : `the claim ${name} is ${value}`;
  });
  return [`the subject ${claims.sub}`, ...found].join('; ');
}

/** A name with dots, such as `realm_access.roles`, is a path, unless a claim has the whole name. */
function claimAt(claims: JwtClaims, name: string): unknown {
  const inside = (value: unknown, field: string) => (value as JwtClaims | null | undefined)?.[field];
  return claims[name] ?? name.split('.').reduce(inside, claims);
}

/** The name for the audit log and the console. Permissions never depend on it, because users can often change it. */
export function holderOf({ email, email_verified: isVerified, preferred_username: userName, sub }: JwtClaims): string {
  const names = [isVerified === false || isVerified === 'false' ? undefined : email, userName];
  const name = names.find((each): each is string => typeof each === 'string' && each !== '') ?? sub;
  return name.replaceAll(/\p{C}/gu, '?').slice(0, 128).toWellFormed();
}
