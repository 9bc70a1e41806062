/** Adds to core/may-fail.ts what a site needs besides its copies: a node that reaches them, and a write quorum. */

import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { Copyset } from '../layout/layout.ts';
import {
  type DomainOf,
  domainsAt,
  type Holdings,
  inClasses,
  type Level,
  mayFail,
  withoutVolumes,
} from './core/may-fail.ts';
import { settledSlots, slotsNeeded, spare } from './core/spare.ts';
import { isQuorum, startWriteSet } from './core/write-set.ts';
import type { VolumeRegistry } from './volume-registry.ts';

/** A placement class that some bucket uses. It has no write quorum if only reads matter. */
export type UsedClass = { readonly classId: number; readonly writeQuorum?: number };
type WriteTarget = Required<UsedClass> & { readonly copyset: Copyset };

/** A node that accepts the requests of clients. It cannot use the disks of the nodes that it does not reach. */
export type ServingNode = { readonly name: string; readonly cannotReach: readonly string[] };

export type SurvivalQuestion = {
  readonly serving: readonly ServingNode[];
  /** Nodes that count as down although they may be up. */
  readonly without?: readonly string[];
  readonly holdings: Holdings;
};

/** A count is negative if too much has failed already, and undefined if the site has only one such domain. */
export function survivalOf(registry: VolumeRegistry, question: SurvivalQuestion, classes: readonly UsedClass[]) {
  const { serving, without = [] } = question;
  const holdings = inClasses(
    question.holdings,
    classes.map(({ classId }) => classId),
  );
  // A volume in S3 or HDFS survives the failure of the node that has it open.
  const nodeOf = (id: VolumeId) => (isUrl(registry.get(id)?.entry.path ?? '') ? undefined : registry.get(id)?.node);
  const reaches = (missed: readonly string[]) => (id: VolumeId) =>
    (holdings.trusted.has(id) || registry.isAvailable(id)) && !missed.includes(nodeOf(id) ?? '');
  const holding = registry.holding().map(({ entry }) => entry.id);
  const targets = classes.flatMap(({ classId, writeQuorum }): WriteTarget[] => {
    const copysets = holdings.layouts.find((layout) => layout.classId === classId)?.copysets ?? [];
    return writeQuorum === undefined ? [] : distinct(copysets).map((copyset) => ({ classId, copyset, writeQuorum }));
  });
  const spareForReads = (domainOf: DomainOf, missed: readonly string[]) => {
    const unreached = holding.filter((id) => !reaches(missed)(id));
    return mayFail(withoutVolumes(holdings, unreached), { domainOf });
  };
  const staying = serving
    .filter(({ name }) => !without.includes(name))
    .map(({ name, cannotReach }) => ({ name, cannotReach: [...cannotReach, ...without] }));
  const spareAt = (level: Level) => {
    const domainOf = domainsAt(holdings.volumes, level);
    if (new Set(holding.map(domainOf)).size <= 1) return undefined;
    const places = new Map(holding.map((id) => [nodeOf(id), domainOf(id)]));
    return spareOfSite(
      staying,
      (missed) => spareForReads(domainOf, missed),
      (node) => places.get(node),
    );
  };
  return {
    nodesForReads: spareOfSite(staying, (missed) => spareForReads(nodeOf, missed)),
    nodesForWrites: spareOfSite(staying, (missed) =>
      least(targets, (target) => spareForWrites(registry, target, target.copyset.filter(reaches(missed)), nodeOf)),
    ),
    volumes: spareForReads(domainsAt(holdings.volumes, 'disk'), without),
    racksForReads: spareAt('rack'),
    zonesForReads: spareAt('zone'),
  };
}

/**
 * Returns how many domains can fail so that some node still serves all requests. `spareWithout` says how many failures
 * a node tolerates if it misses the given nodes. The site survives N failures if more than N domains have a node that
 * tolerates N, because one of these nodes remains. While links are cut, the site may survive more than that.
 * A node without a known domain is taken to remain.
 */
function spareOfSite(
  serving: readonly ServingNode[],
  spareWithout: (missed: readonly string[]) => number,
  domainOf: (node: string) => string | undefined = (node) => node,
): number {
  const best = new Map<string | undefined, number>();
  for (const alike of Map.groupBy(serving, ({ cannotReach }) => cannotReach.toSorted().join()).values()) {
    const tolerated = spareWithout(alike[0]?.cannotReach ?? []);
    for (const domain of alike.map(({ name }) => domainOf(name)))
      best.set(domain, Math.max(tolerated, best.get(domain) ?? -1));
  }
  const descending = [...best.values()].toSorted((left, right) => right - left);
  return Math.max(best.get(undefined) ?? -1, ...descending.map((tolerated, others) => Math.min(tolerated, others)));
}

function least<Item>(items: readonly Item[], spareOf: (item: Item) => number): number {
  return items.reduce((fewest, item) => Math.min(fewest, spareOf(item)), Number.MAX_SAFE_INTEGER);
}

function distinct(copysets: readonly Copyset[]): Copyset[] {
  return [...new Map(copysets.map((copyset) => [copyset.toSorted().join(), copyset])).values()];
}

/** Returns how many nodes can fail so that writes to the copyset succeed. `working` has its volumes that answer. */
function spareForWrites(
  registry: VolumeRegistry,
  { classId, copyset, writeQuorum }: WriteTarget,
  working: Copyset,
  nodeOf: DomainOf,
): number {
  const writable = working.filter((id) => registry.get(id)?.isFull !== true);
  if (!isCodedClass(classId)) return spareNodes(writable, nodeOf, writesSucceed(registry, copyset, writeQuorum));
  const disks = settledSlots([...new Map(writable.map((id) => [registry.domainOf(id), id])).values()]);
  const needed = slotsNeeded(classId);
  // One spare disk is enough only if every volume that works gets its fragment. A full one calls for a spare node.
  if (writable.length === working.length || new Set(copyset.map(nodeOf)).size === 1)
    return spare(disks, { needed: needed + 1, domainOf: nodeOf });
  return Math.max(-1, spare(disks, { needed, domainOf: nodeOf }) - 1);
}

function writesSucceed(registry: VolumeRegistry, targets: Copyset, quorum: number): (left: Copyset) => boolean {
  const set = startWriteSet({ targets, quorum, domainOf: (id) => registry.domainOf(id), nodeOf: registry.nodeOf });
  return (left) => isQuorum(set, left);
}

/** How many nodes can fail so that the remaining copies are enough. */
function spareNodes(
  left: Copyset,
  nodeOf: (id: VolumeId) => string | undefined,
  areEnough: (left: Copyset) => boolean,
): number {
  if (!areEnough(left)) return -1;
  const nodes = new Set(left.flatMap((id) => nodeOf(id) ?? []));
  const without = (node: string) => left.filter((id) => nodeOf(id) !== node);
  return Math.min(...[...nodes].map((node) => 1 + spareNodes(without(node), nodeOf, areEnough)));
}
