/**
 * How long reads and writes wait for a volume on another node. Giving up early helps against one slow disk. But when
 * the links between the nodes are the limit, every large block is slow, and giving up adds traffic: a hedged read sends
 * the block twice, and the repair of an abandoned copy sends it at least twice more. So large blocks get a time that is
 * relative to what other volumes need.
 */
import { KiB, MiB } from '../../../base/units.ts';
import { slowFactor } from './speed.ts';

/** Smaller blocks spend little of their time on a link. */
const minLargeBytes = 256 * KiB;
/** No volume is waited for longer, however slow the others are. */
export const maxPatienceMs = 10_000;

/**
 * Returns how long a read from another node, or among busy disks, runs before it is hedged. `otherMs` is what the next
 * volume needs for such a read at present. Returns 0 for a small read, which has no delay of its own.
 */
export function remoteHedgeMs(bytes: number, otherMs: number): number {
  return bytes < minLargeBytes ? 0 : Math.min(maxPatienceMs, slowFactor * otherMs);
}

type LateCopy = {
  readonly bytes: number;
  /** How long the write took to reach its quorum. */
  readonly quorumMs: number;
  /** The size of all unfinished writes to the late volume, including this one. */
  readonly pendingBytes: number;
};

/**
 * Returns how long a write that has its quorum waits for a copy on another node. That is long enough for a volume that
 * is not slow to finish all its pending writes. The wait slows clients down to the rate at which all copies arrive.
 * Returns 0 for a small block.
 */
export function remoteStragglerMs({ bytes, quorumMs, pendingBytes }: LateCopy): number {
  if (bytes < minLargeBytes) return 0;
  const blocksInQueue = Math.max(1, pendingBytes / Math.max(bytes, MiB));
  return Math.min(maxPatienceMs, slowFactor * quorumMs * blocksInQueue);
}
