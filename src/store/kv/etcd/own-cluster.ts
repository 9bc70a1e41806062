/**
 * Decides which endpoints belong to the store's own cluster. A member that was restored from a snapshot, or started
 * with `--force-new-cluster`, is a cluster of its own at the old address. It has the store's keys, and it can have the
 * same cluster id and member id as before. Only its list of members differs. docs/design/catalog.md has the
 * reasons for these rules.
 */

import { hostOf } from '../../../base/net/own-address.ts';
import type { DatabaseMember, DatabaseMembers } from '../members.ts';

export type ListedMember = {
  readonly id: bigint;
  readonly name: string;
  /** Each is `host:port`. */
  readonly addresses: readonly string[];
  readonly peerAddresses: readonly string[];
  readonly isLearner: boolean;
};

/** The cluster as the member at `address` describes it. */
export type View = {
  readonly address: string;
  readonly cluster: bigint;
  readonly self: bigint;
  readonly members: readonly ListedMember[];
};

/** The lists need not be equal, because the members learn of a change one after the other. */
export function isSameCluster(left: View, right: View): boolean {
  const lists = (view: View, { self }: View) => view.members.some(({ id }) => id === self);
  return left.cluster === right.cluster && lists(left, right) && lists(right, left);
}

export function haveSameMembers(left: View, right: View): boolean {
  const ids = ({ members }: View) => new Set(members.map(({ id }) => id));
  return left.cluster === right.cluster && ids(left).symmetricDifference(ids(right)).size === 0;
}

export function addressesIn({ members }: View): string[] {
  return members.flatMap(({ addresses }) => addresses).toSorted();
}

/**
 * Returns the views of the endpoints that may be used, or the reason why there are none. `views` has at least one
 * endpoint, and may also have other addresses. A cluster is the store's own if
 *
 * 1. no larger cluster lists the address of the endpoint as one of its members,
 * 2. it has at least half of the endpoints, and
 * 3. no other cluster that meets these conditions has as many.
 */
export function ownViews<V extends View>(endpoints: readonly string[], views: readonly V[]): readonly V[] | string {
  const share = (view: View) =>
    endpoints.filter(
      (endpoint) =>
        addressesIn(view).includes(endpoint) ||
        views.some((other) => other.address === endpoint && isSameCluster(view, other)),
    ).length;
  const objection = (view: View) => {
    const larger = views.find((other) => hasLeft(view, other));
    if (larger !== undefined)
      return `${view.address} is a cluster of its own, although the cluster of ${larger.address} lists it as a member`;
    if (2 * share(view) >= endpoints.length) return undefined;
    return `the cluster of ${view.address} has only ${share(view)} of the ${endpoints.length} addresses in the URL`;
  };
  const named = views.filter(({ address }) => endpoints.includes(address));
  const accepted = named.filter((view) => objection(view) === undefined);
  const [best, ...others] = accepted.toSorted((left, right) => share(right) - share(left));
  if (best === undefined) return named.map(objection).join('; ');
  const rival = others.find((view) => !isSameCluster(view, best) && share(view) === share(best));
  if (rival !== undefined) return `${best.address} and ${rival.address} belong to different clusters`;
  return accepted.filter((view) => isSameCluster(view, best));
}

function hasLeft(view: View, other: View): boolean {
  if (isSameCluster(view, other) || other.members.length <= view.members.length) return false;
  const advertised = view.members.find(({ id }) => id === view.self)?.addresses ?? [];
  return [view.address, ...advertised].some((address) => addressesIn(other).includes(address));
}

/** `works` says whether the member has answered a linearizable read. */
type TestedView = View & { readonly works: boolean };

/** Describes the voting members of the cluster of `own`, and the endpoints that belong to other clusters. */
export function describeMembers(
  own: View,
  endpoints: readonly string[],
  views: readonly TestedView[],
  damageOf: (id: string) => DatabaseMember['damage'],
): DatabaseMembers {
  const foreign = views.filter((view) => !isSameCluster(view, own));
  const voters = own.members.filter(({ isLearner }) => !isLearner);
  const listed = voters.map(({ id, name, addresses, peerAddresses }): DatabaseMember => {
    const answers = views.filter((view) => view.self === id && !foreign.includes(view));
    const impostor = answers.length === 0 ? foreign.find(({ address }) => addresses.includes(address)) : undefined;
    const all = [...answers.map(({ address }) => address), ...addresses];
    const damage = damageOf(id.toString(16));
    return {
      name: name || id.toString(16),
      address: impostor?.address ?? all[0] ?? peerAddresses[0] ?? '',
      addresses: [...new Set(all)],
      hosts: [...new Set([...all, ...peerAddresses].map(hostOf))],
      state: impostor !== undefined ? 'foreign' : answers.some(({ works }) => works) ? 'up' : 'down',
      counts: true,
      ...(damage && { damage }),
    };
  });
  const strangers = foreign
    .filter(({ address }) => endpoints.includes(address) && !listed.some((member) => member.address === address))
    .map(({ address }): DatabaseMember => {
      return {
        name: address,
        address,
        addresses: [address],
        hosts: [hostOf(address)],
        state: 'foreign',
        counts: false,
      };
    });
  const members = [...listed.toSorted((left, right) => left.name.localeCompare(right.name)), ...strangers];
  const needed = Math.floor(voters.length / 2) + 1;
  return { engine: 'etcd', members, needed, redundancy: voters.length > needed ? 'quorum' : 'none' };
}
