/** How site.json changes when a node has new addresses. This file has no I/O. */

import { hostOf } from '../../../base/net/own-address.ts';
import type { NodeAddresses, SiteNode } from '../../catalog/records/site.ts';
import type { OwnMember, SiteFile } from '../../startup/site/site-file.ts';

/** Returns the file of a node that starts at these addresses. */
export function atAddresses(file: SiteFile, addresses: NodeAddresses): SiteFile {
  const { peer, client, listedPeers = [peer] } = file.self;
  const { member } = file;
  const hasMoved = member !== undefined && addresses.peer !== peer;
  return {
    ...file,
    ...(hasMoved && !isSurelyAlone(file) && { member: heldBack(member, { from: peer, to: addresses.peer }) }),
    ...(addresses.address !== file.self.address && { isMoving: true }),
    self: { ...file.self, ...addresses, ...(hasMoved && { listedPeers }) },
    voters: file.voters.map((voter) => (voter === client ? addresses.client : voter)),
  };
}

/** `voters` may be outdated, so only the voter of a site with one node can be sure that it is alone. */
export function isSurelyAlone({ voters, record }: SiteFile): boolean {
  return voters.length <= 1 && record.nodes.length <= 1;
}

/**
 * A node cannot tell a move from a clone whose original is out of reach, and each of the two could complete a quorum.
 * So the member waits until the others replace it, it is back at its address, or the operator confirms the move.
 */
function heldBack(member: OwnMember, { from, to }: Readonly<Record<'from' | 'to', string>>): OwnMember {
  const { mayRunAt = from, ...free } = member;
  return mayRunAt === to ? free : { ...free, mayRunAt };
}

export function withMoveConfirmed(file: SiteFile): SiteFile {
  return { ...file, member: file.member && { ...file.member, mayRunAt: undefined } };
}

/** Call this only while the node has its lease, so that a clone which is refused never outranks its original. */
export function withMoveCounted({ isMoving, ...file }: SiteFile): SiteFile {
  return isMoving === true ? { ...file, self: { ...file.self, moves: (file.self.moves ?? 0) + 1 } } : file;
}

/** Returns the entry of this node if it has since moved on with another copy of its data directory. */
export function successorOf({ id, moves = 0 }: SiteNode, nodes: readonly SiteNode[]): SiteNode | undefined {
  return nodes.find((node) => node.id === id && (node.moves ?? 0) > moves);
}

export function withListedPeers(file: SiteFile, listedPeers: SiteNode['listedPeers']): SiteFile {
  const { listedPeers: _, ...self } = file.self;
  return { ...file, self: { ...self, ...(listedPeers && { listedPeers }) } };
}

/**
 * A member's certificate names only the hosts under which etcd may list it. etcd does not check whom a message is for,
 * so a member that has taken over the address of another one would otherwise get that one's messages.
 */
export function certifiedHosts({ peer, listedPeers = [peer] }: SiteNode): string[] {
  return listedPeers.map(hostOf);
}

/** Records where another node is, and which voters it knows. Those may be outdated too, so they are only added. */
export function withAnswer(file: SiteFile, answer: Pick<SiteFile, 'self' | 'cluster' | 'voters'>): SiteFile {
  const { self: other } = answer;
  if (other.id === file.self.id || successorOf(other, file.record.nodes) !== undefined) return file;
  const nodes = file.record.nodes.map((node) => [other, file.self].find(({ id }) => id === node.id) ?? node);
  const record = { ...file.record, nodes };
  if (answer.cluster !== file.cluster) return { ...file, record };
  const former = file.record.nodes.find(({ id }) => id === other.id)?.client;
  const kept = file.voters.filter((voter) => voter !== former || nodes.some(({ client }) => client === voter));
  // A node that has just moved still has the old addresses of the others.
  const named = answer.voters.filter((voter) => other.listedPeers === undefined || voter === other.client);
  return { ...file, record, voters: [...new Set([...kept, ...named])] };
}
