/**
 * Decides which copies a read requests, without I/O. It starts with the best candidate and requests the next one when
 * the previous one fails or does not respond within the hedge delay. The first valid response wins. The read fails
 * only if all candidates fail.
 */

import type { Random } from '../../../base/random.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { slowFactor } from './speed.ts';

export type ReadRace = { readonly waiting: readonly VolumeId[]; readonly asked: ReadonlySet<VolumeId> };
export type ReadEvent =
  | { readonly kind: 'begin' }
  | { readonly kind: 'hedge-due'; readonly after: VolumeId }
  | { readonly kind: 'failed'; readonly volume: VolumeId };
export type ReadEffect =
  | { readonly kind: 'ask'; readonly volume: VolumeId }
  | { readonly kind: 'arm-hedge'; readonly after: VolumeId }
  | { readonly kind: 'give-up' };
export type ReadStep = { readonly race: ReadRace; readonly effects: readonly ReadEffect[] };

export function startReadRace(order: readonly VolumeId[]): ReadRace {
  return { waiting: order, asked: new Set() };
}

export function onReadEvent(race: ReadRace, event: ReadEvent): ReadStep {
  // The volume failed before its delay ended, so the next one was already requested.
  if (event.kind === 'hedge-due' && !race.asked.has(event.after)) return { race, effects: [] };
  const asked =
    event.kind === 'failed' ? new Set([...race.asked].filter((volume) => volume !== event.volume)) : race.asked;
  const [next, ...waiting] = race.waiting;
  if (next === undefined) return { race: { waiting, asked }, effects: asked.size === 0 ? [{ kind: 'give-up' }] : [] };
  const effects: ReadEffect[] = [{ kind: 'ask', volume: next }];
  if (waiting.length > 0) effects.push({ kind: 'arm-hedge', after: next });
  return { race: { waiting, asked: new Set([...asked, next]) }, effects };
}

export type Candidate = {
  readonly volume: VolumeId;
  /** The volume is not expected to have the block, so it is tried after all other volumes. */
  readonly isLastResort: boolean;
  /** The volume failed or hung recently, so it is tried after the healthy volumes. */
  readonly isUnreliable: boolean;
  /** Reading the volume takes a network hop, so it is tried after this node's volumes, unless those are slow. */
  readonly isOnOtherNode?: boolean;
  readonly inFlight: number;
  /** The expected latency for a read of this size, or 0 if it is unknown. */
  readonly latencyMs: number;
};

/** A local copy is preferred even if it is this much slower, because only local copies can be sent with sendfile. */
const localAdvantageMs = 5;

/**
 * Sorts the candidates from best to worst. Volumes that should have the block come first. Ties are broken by health,
 * then by whether the volume is on this node and not slow, then by the shortest expected wait, then by the number of
 * running reads, and then randomly. A volume whose latency is unknown counts as fast, so that it gets measured.
 */
export function orderCandidates(candidates: readonly Candidate[], random: Random): VolumeId[] {
  const first = candidates.length > 1 ? random.integer(candidates.length) : 0;
  const remote = candidates.filter((each) => each.isOnOtherNode === true && !each.isLastResort && !each.isUnreliable);
  const localLimitMs = slowFactor * Math.min(...remote.map(({ latencyMs }) => latencyMs)) + localAdvantageMs;
  const isPreferred = ({ isOnOtherNode, latencyMs }: Candidate) => isOnOtherNode !== true && latencyMs <= localLimitMs;
  return [...candidates.slice(first), ...candidates.slice(0, first)]
    .sort(
      (left, right) =>
        Number(left.isLastResort) - Number(right.isLastResort) ||
        Number(left.isUnreliable) - Number(right.isUnreliable) ||
        Number(isPreferred(right)) - Number(isPreferred(left)) ||
        left.latencyMs * (left.inFlight + 1) - right.latencyMs * (right.inFlight + 1) ||
        left.inFlight - right.inFlight,
    )
    .map(({ volume }) => volume);
}
