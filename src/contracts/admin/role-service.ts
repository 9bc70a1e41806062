/**
 * The admin operations on roles. A role has a policy, like an access key, but is used through temporary credentials.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import type { TeamLimits } from '../../base/teams/team.ts';
import type { LimitChange } from './teams.ts';

/** Who may assume a role. The root key may assume every role. */
export type RoleTrust = {
  /** The ids of the access keys that may call AssumeRole. */
  readonly accessKeys: readonly string[];
  /** The OpenID groups whose members have the role. */
  readonly groups: readonly string[];
  /**
   * The values of the claim `sub` that have the role, such as `system:serviceaccount:ml:trainer`. `*` is a wildcard.
   */
  readonly subjects: readonly string[];
  /** The URL of the OpenID provider to which `groups` and `subjects` refer. */
  readonly issuer?: string | undefined;
  /** A token must be meant for one of these audiences. For the console, that is its client id. */
  readonly audiences: readonly string[];
  /** The claim that lists the groups; `groups` by default. */
  readonly groupsClaim?: string | undefined;
  /** The certificates, in PEM, that sign the issuer's TLS certificate, if the system does not trust them. */
  readonly ca?: string | undefined;
  /** The issuer's public keys as a JSON Web Key Set, if the servers cannot fetch them. */
  readonly jwks?: string | undefined;
  readonly maxSessionSeconds: number;
};

export type RoleStatus = RoleTrust & {
  readonly name: string;
  /** The value for `AWS_ROLE_ARN`, and for `Principal` in bucket policies. */
  readonly arn: string;
  readonly state: 'active' | 'disabled';
  /** True if the role is disabled at this site, but not in the rest of its group. */
  readonly isDisabledOnlyHere?: true | undefined;
  readonly createdAtMs: number;
  /** The policy as JSON text, in the form of a key's policy. */
  readonly policy: string;
  readonly limits?: TeamLimits | undefined;
};

/**
 * Without `issuer` and `audiences`, service accounts refer to the server's Kubernetes cluster. Groups and other
 * subjects refer to the provider of the console's single sign-on.
 */
export type NewRole = Partial<RoleTrust> & LimitChange & { readonly name: string; readonly policy: string };

/** A given list replaces the role's list. An empty text removes `groupsClaim`, `ca` or `jwks`. */
export type RoleChange = Partial<RoleTrust & LimitChange> & {
  readonly name: string;
  readonly policy?: string;
  readonly enabled?: boolean;
  /** Makes all temporary credentials of the role invalid. */
  readonly endSessions?: boolean;
};

/** Only full administrators may change roles. */
export type RoleService = {
  createRole(input: NewRole, options?: CallOptions): Promise<RoleStatus>;
  listRoles(input: object, options?: CallOptions): Promise<readonly RoleStatus[]>;
  setRole(input: RoleChange, options?: CallOptions): Promise<RoleStatus>;
  /** Resolves with the role, or with nothing if the call is repeated at the home of a group. */
  removeRole(input: { readonly name: string }, options?: CallOptions): Promise<readonly RoleStatus[]>;
};
