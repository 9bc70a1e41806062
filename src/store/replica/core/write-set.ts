/**
 * Decides when a block counts as written, without I/O. It needs W durable copies in W different failure domains. In a
 * site of several nodes, they must also be on W nodes, or on all nodes of a copyset that has fewer.
 *
 * A coded block is never acknowledged without a spare fragment:
 *
 * 1. It is durable when k fragments would remain without any one node. On a single node, read "disk" for "node".
 * 2. If the volumes that have not failed could never meet rule 1, it is durable when all of them have their fragment,
 *    on at least k+1 disks. A volume that is slow, busy or full has not failed, so load never weakens the rule.
 */

import { type CopysetError, isCopysetError } from '../../../base/errors.ts';
import { type ErasureCode, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import type { Copyset } from '../../layout/layout.ts';
import { settledSlots, spare } from './spare.ts';

type CodedRule = { readonly code: ErasureCode; readonly isOffline: (volume: VolumeId) => boolean };

export type WriteRule = {
  readonly targets: Copyset;
  /** For a coded block, k+m or more asks for all fragments, and any smaller number for the rules above. */
  readonly quorum: number;
  /** Only the rule of a coded block has this. */
  readonly coded?: CodedRule | undefined;
  /** The failure domain that a copy on this volume counts for. */
  readonly domainOf: (volume: VolumeId) => string;
  /** The node that a copy on this volume counts for. Undefined for a store on one machine. */
  readonly nodeOf?: ((volume: VolumeId) => string) | undefined;
};

export type WriteEvent =
  | { readonly kind: 'stored' | 'present'; readonly volume: VolumeId }
  | { readonly kind: 'failed'; readonly volume: VolumeId; readonly error: CopysetError };

export type WriteSet = {
  readonly rule: WriteRule;
  /** The failure domain of each target. */
  readonly domains: ReadonlyMap<VolumeId, string>;
  readonly durable: ReadonlySet<VolumeId>;
  readonly failures: ReadonlyMap<VolumeId, CopysetError>;
};

/** `durable`: a write quorum has the block. `failed`: too few targets are left for a quorum. */
export type WriteDecision = 'pending' | 'durable' | 'failed';

export function startWriteSet(rule: WriteRule): WriteSet {
  const domains = new Map(rule.targets.map((volume) => [volume, rule.domainOf(volume)]));
  return { rule, domains, durable: new Set(), failures: new Map() };
}

export function onWriteEvent(set: WriteSet, event: WriteEvent): WriteSet {
  if (event.kind === 'failed') return { ...set, failures: new Map([...set.failures, [event.volume, event.error]]) };
  return { ...set, durable: new Set([...set.durable, event.volume]) };
}

export function decideWrite(set: WriteSet): WriteDecision {
  const { rule, durable, failures } = set;
  if (durable.size >= (rule.coded?.code.data ?? rule.quorum) && isQuorum(set, durable)) return 'durable';
  const reachable = rule.targets.filter((volume) => !failures.has(volume));
  return isQuorum(set, reachable) ? 'pending' : 'failed';
}

/** Targets that have no durable copy yet and need a repair. */
export function missingTargets(set: WriteSet): VolumeId[] {
  return set.rule.targets.filter((volume) => !set.durable.has(volume));
}

/** Whether durable copies on these targets would be enough. */
export function isQuorum(set: WriteSet, volumes: readonly VolumeId[] | ReadonlySet<VolumeId>): boolean {
  const { domains, rule } = set;
  if (rule.coded !== undefined) return areEnoughFragments(set, rule.coded, [...volumes]);
  const { quorum, targets, nodeOf } = rule;
  if (countDifferent(volumes, (volume) => domains.get(volume)) < quorum) return false;
  return nodeOf === undefined || countDifferent(volumes, nodeOf) >= Math.min(quorum, countDifferent(targets, nodeOf));
}

function areEnoughFragments(set: WriteSet, { code, isOffline }: CodedRule, volumes: readonly VolumeId[]): boolean {
  const { quorum, targets, nodeOf } = set.rule;
  if (quorum >= fragmentCount(code) && volumes.length < fragmentCount(code)) return false;
  const diskOf = (volume: VolumeId) => set.domains.get(volume);
  const domainOf = nodeOf !== undefined && countDifferent(targets, nodeOf) > 1 ? nodeOf : diskOf;
  const survivesNode = (ids: readonly VolumeId[]) => spare(settledSlots(ids), { needed: code.data, domainOf }) >= 1;
  if (survivesNode(volumes)) return true;
  const hasFailed = (volume: VolumeId) => isOffline(volume) || isBroken(set.failures.get(volume));
  // If every other target has failed, then the volumes that have not failed cannot meet rule 1 either.
  const areAllThatWork = targets.every((volume) => volumes.includes(volume) || hasFailed(volume));
  return areAllThatWork && countDifferent(volumes, diskOf) > code.data;
}

function isBroken(error: CopysetError | undefined): boolean {
  return isCopysetError(error, 'disk.io', 'volume.gone', 'volume.retired', 'node.unreachable', 'closed');
}

function countDifferent(volumes: Iterable<VolumeId>, groupOf: (volume: VolumeId) => string | undefined): number {
  const groups = new Set<string | undefined>();
  for (const volume of volumes) groups.add(groupOf(volume));
  return groups.size;
}
