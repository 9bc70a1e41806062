/**
 * Decides when a block counts as written, without I/O. It needs W durable copies in W different failure domains. In a
 * site of several nodes, they must also be on W nodes, or on all nodes of a copyset that has fewer.
 */
import type { CopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../base/ids.ts';
import type { Copyset } from '../../layout/layout.ts';

export type WriteRule = {
  readonly targets: Copyset;
  readonly quorum: number;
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
  if (durable.size >= rule.quorum && isQuorum(set, durable)) return 'durable';
  const reachable = rule.targets.filter((volume) => !failures.has(volume));
  return isQuorum(set, reachable) ? 'pending' : 'failed';
}

/** Targets that have no durable copy yet and need a repair. */
export function missingTargets(set: WriteSet): VolumeId[] {
  return set.rule.targets.filter((volume) => !set.durable.has(volume));
}

/** Whether durable copies on these targets would be enough. */
export function isQuorum({ domains, rule }: WriteSet, volumes: readonly VolumeId[] | ReadonlySet<VolumeId>): boolean {
  const { quorum, targets, nodeOf } = rule;
  if (countDifferent(volumes, (volume) => domains.get(volume)) < quorum) return false;
  return nodeOf === undefined || countDifferent(volumes, nodeOf) >= Math.min(quorum, countDifferent(targets, nodeOf));
}

function countDifferent(volumes: Iterable<VolumeId>, groupOf: (volume: VolumeId) => string | undefined): number {
  const groups = new Set<string | undefined>();
  for (const volume of volumes) groups.add(groupOf(volume));
  return groups.size;
}
