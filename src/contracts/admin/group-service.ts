/** The part of the admin API that connects sites to a group. The guarantees of contract.ts apply. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { Issue } from './issues.ts';

/** A site of the group, as the node that was asked sees it. */
export type GroupSiteStatus = {
  readonly name: string;
  /** A number from 1 to 255. A site that is rebuilt keeps its name and gets a new number. */
  readonly number: number;
  /** A site that does not answer is `connecting` for five seconds, and `unreachable` after that. */
  readonly state: 'this-site' | 'connected' | 'connecting' | 'unreachable';
  /** A sentence that says why the site is unreachable. */
  readonly failure?: string | undefined;
  /** Whether the site is unreachable although it runs, because the two sites do not accept each other. */
  readonly isRefusing?: boolean | undefined;
  /** The host and port of each of its nodes. */
  readonly addresses: readonly string[];
  /** When the site last answered. Undefined for this site, and if it has not answered since this node started. */
  readonly lastContactMs?: number | undefined;
  /** How far its clock is ahead of this node's clock. The value is negative if it is behind. */
  readonly clockSkewMs?: number | undefined;
  /** The bandwidth limit that was set at this site. */
  readonly limitBytesPerSecond?: number | undefined;
  /** The limit that the other site had set at the last contact. The lower of the two applies. */
  readonly peerLimitBytesPerSecond?: number | undefined;
  /** The other site of its protected pair, which is the standby of its buckets. */
  readonly standby?: string | undefined;
};

/** Returns the limits of the link between `self` and the site, beginning with the one that applies. */
export function limitsOf(site: GroupSiteStatus, self: string): { setBy: string; bytesPerSecond: number }[] {
  const setBy = (name: string, rate: number | undefined) =>
    rate === undefined ? [] : [{ setBy: name, bytesPerSecond: rate }];
  const limits = [...setBy(self, site.limitBytesPerSecond), ...setBy(site.name, site.peerLimitBytesPerSecond)];
  return limits.sort((one, other) => one.bytesPerSecond - other.bytesPerSecond);
}

export type GroupStatus = {
  /** The name of this site. */
  readonly self: string;
  /** The name of the site that decides about the list of sites and the access keys. */
  readonly home: string;
  /** The site from which a failover has moved the group's home, until `copyset failback` has run there. */
  readonly formerHome?: string | undefined;
  /** If this site belongs to a protected pair: the site that decides its names and serves its clients. */
  readonly activeSite?: string | undefined;
  /** The site that was active before a failover, until `copyset failback` has run there. */
  readonly formerActiveSite?: string | undefined;
  /** Whether this site has learned that it was removed from the group. */
  readonly isRemoved: boolean;
  /** All sites, including this one, in the order in which they joined. */
  readonly sites: readonly GroupSiteStatus[];
  /** The invitations that can still be used. Only the home has any. */
  readonly invitations: readonly { readonly name: string; readonly expiresAtMs: number }[];
  readonly issues: readonly Issue[];
  /** The messages of the issues. */
  readonly problems: readonly string[];
};

export type SiteInvitation = {
  /** The text for `joinSite`. It is a secret: anyone who has it can join the group and learn its root key. */
  readonly invitation: string;
  readonly expiresAtMs: number;
};

export type JoinedGroup = GroupStatus & {
  /** Whether the group's root key has replaced the one that this site had. */
  readonly tookRootKey: boolean;
};

export type GroupTakeOver = {
  /** The names of the old and of the new home. */
  readonly from: string;
  readonly to: string;
  /** The kind is `none` if this site was the home already, and `forced` if the old home did not answer. */
  readonly kind: 'none' | 'planned' | 'forced';
};

export type PairChange = {
  /** The names of the two sites. They may be left out if the group has no others. */
  readonly sites?: readonly string[] | undefined;
  readonly stop?: boolean | undefined;
  readonly force?: boolean | undefined;
};

type Nothing = Readonly<Record<never, never>>;

/** An operation that only the group's home can do rejects elsewhere with `site.not_home`, and names the home. */
export type GroupService = {
  /**
   * Invites a site, which gets the given name. A site that is in no group founds one, with `as` as its own name. With
   * `replace`, the new site takes the place of the site with that name when it joins. If that site still answers, the
   * call needs `force`.
   */
  inviteSite(
    input: { readonly name: string; readonly as?: string; readonly replace?: boolean; readonly force?: boolean },
    options?: CallOptions,
  ): Promise<SiteInvitation>;
  /** Joins the group. If the sites are incompatible, neither changes. A call that was interrupted can be repeated. */
  joinSite(input: { readonly invitation: string }, options?: CallOptions): Promise<JoinedGroup>;
  /** Rejects with `precondition_failed` if this site is in no group. */
  listSites(input: Nothing, options?: CallOptions): Promise<GroupStatus>;
  /**
   * Removes a site, which need not be reachable, or withdraws its invitation. Without `force`, it rejects with
   * `precondition_failed` if the site is the home or the standby of a bucket, or has writes that it cannot pass on.
   * If a remaining site has not confirmed the removal within ten seconds, it rejects like `removeKey`, and so does a
   * repetition.
   */
  removeSite(input: { readonly name: string; readonly force?: boolean }, options?: CallOptions): Promise<GroupStatus>;
  /**
   * Leaves the group and keeps all buckets and keys. Replicated buckets become read-only. The call needs `force` in the
   * same cases as `removeSite`. `isHomeInformed` is false if the home did not answer.
   */
  leaveGroup(
    input: { readonly force?: boolean },
    options?: CallOptions,
  ): Promise<{ readonly self: string; readonly home: string; readonly isHomeInformed: boolean }>;
  /**
   * Makes this site the group's home. If the home answers, nothing is lost but its open invitations. Otherwise the call
   * needs `force`, and rejects with `precondition_failed` without it; changes that no other site had received are then
   * missing until the old home returns. `dryRun` only says what would happen, and needs no `force`.
   */
  takeOverGroup(
    input: { readonly force?: boolean; readonly dryRun?: boolean },
    options?: CallOptions,
  ): Promise<GroupTakeOver>;
  /**
   * Makes two sites a protected pair: each becomes the standby of the other's buckets, with automatic failover. The
   * call resolves when the setting is stored, and the buckets follow afterwards. `stop` ends the setting, and needs
   * `force`; buckets keep the standby that they have.
   */
  protectSites(input: PairChange, options?: CallOptions): Promise<GroupStatus>;
  /** Limits the data that this site sends to and receives from a site. Without a rate, removes the limit. */
  limitSite(
    input: { readonly name: string; readonly bytesPerSecond?: number },
    options?: CallOptions,
  ): Promise<GroupStatus>;
};
