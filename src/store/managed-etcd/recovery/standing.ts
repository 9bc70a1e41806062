/** What nodes tell each other about their clusters of etcd, and what follows from it. This file has no I/O. */
import type { SiteFile } from '../../startup/site/site-file.ts';

export type Standing = {
  /** The id of the cluster to which the node belongs. */
  readonly cluster: string;
  /** The clusters that recoveries have replaced or begun to replace, oldest first. */
  readonly replaced: readonly string[];
  /** The number of the last recovery for which the node has stopped. It is absent once the node has a new cluster. */
  readonly attempt?: number | undefined;
  /** The ids of the nodes that took part in the recovery from which `cluster` comes. */
  readonly participants?: readonly string[] | undefined;
};

export function standingOf({ cluster, record, replaced }: SiteFile): Standing {
  const { replacedClusters, participants } = record;
  return { cluster, replaced: replaced?.clusters ?? replacedClusters, attempt: replaced?.attempt, participants };
}

export function isReplaced({ cluster, replaced }: Standing): boolean {
  return replaced.includes(cluster);
}

/**
 * Decides what a node does when it hears the standing of another one. Only a node that has taken part in a recovery
 * follows into its cluster. Any other may have later writes, so an operator has to bring it back.
 */
export function reactTo(own: Standing, other: Standing, ownId: string): 'continue' | 'fence' | 'follow' {
  if (!other.replaced.includes(own.cluster)) return 'continue';
  if (!isReplaced(own)) return 'fence';
  const isSuccessor = !isReplaced(other) && !own.replaced.includes(other.cluster);
  if (own.attempt === undefined || !isSuccessor) return 'continue';
  return other.participants?.includes(ownId) === true ? 'follow' : 'fence';
}

/** The clusters that the node's catalog has been in, oldest first. */
export function lineageOf({ replaced, cluster }: Standing): string[] {
  return [...new Set([...replaced, cluster])];
}
