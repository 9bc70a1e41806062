/** How often independent failures destroy data, and how long a repair takes. */
import { unreachable } from '../../src/base/assert.ts';
import { yearSec } from '../units.ts';
import { range } from './math.ts';

export type RepairOrder = 'serial' | 'parallel';

type Chain = { readonly n: number; readonly tolerate: number; readonly repair: RepairOrder };

/** 1 for serial repair, the number failed for parallel. */
export function repairsAtOnce(repair: RepairOrder, failed: number): number {
  switch (repair) {
    case 'serial':
      return Math.min(failed, 1);
    case 'parallel':
      return failed;
    default:
      return unreachable(repair);
  }
}

/**
 * Mean time to data loss: h_0 + ... + h_m with h_0 = 1 / lambda_0 and h_i = 1 / lambda_i + (mu_i / lambda_i) h_{i-1},
 * in seconds.
 */
function meanTimeToLossSec({ n, tolerate, repair }: Chain, failureRate: number, repairRate: number): number {
  let step = 0;
  let total = 0;
  for (let failed = 0; failed <= tolerate; failed++) {
    const failing = (n - failed) * failureRate;
    const repairing = repairsAtOnce(repair, failed) * repairRate;
    step = 1 / failing + (repairing / failing) * step;
    total += step;
  }
  return total;
}

export type MttdlInput = Chain & { readonly mtbfSec: number; readonly mttrSec: number };

/**
 * Mean time to data loss of one set of n that tolerates `tolerate` failures (M copies: n = M, tolerate = M - 1; k + m
 * coded: n = k + m, tolerate = m). approx = c mu^m / (lambda^(m+1) prod(n - i)), c = m! for parallel repair.
 */
export function mttdl(input: MttdlInput) {
  const { n, tolerate, mtbfSec, mttrSec, repair } = input;
  const mttdlSeconds = meanTimeToLossSec(input, 1 / mtbfSec, 1 / mttrSec);
  const orders = range(tolerate + 1);
  const ways = orders.reduce((product, i) => product * (n - i), 1);
  const repairs = repair === 'parallel' ? orders.reduce((product, i) => product * Math.max(i, 1), 1) : 1;
  const approxSec = (repairs * mtbfSec * (mtbfSec / mttrSec) ** tolerate) / ways;
  return { mttdlSeconds, mttdlYears: mttdlSeconds / yearSec, approxYears: approxSec / yearSec };
}

export type RepairInput = {
  /** V: bytes to rebuild. */
  readonly dataBytes: number;
  readonly blockBytes: number;
  /** Shards to read for each rebuilt one: 1 for copies, k for erasure coding. */
  readonly readShards: number;
  readonly sources: number;
  readonly targets: number;
  readonly nodeBps: number;
  /** Share of a node's bandwidth that repair may take. */
  readonly throttle: number;
  readonly perBlockSec: number;
  readonly concurrencyPerSource: number;
  readonly detectSec: number;
};

/**
 * Time to rebuild the data of a lost node. `totalSec` is the repair time (`mttrSec`) for `mttdl`.
 */
export function repairTime(input: RepairInput) {
  const { dataBytes, readShards, sources, targets } = input;
  const readSec = (readShards * dataBytes) / (sources * input.nodeBps * input.throttle);
  const writeSec = dataBytes / (targets * input.nodeBps * input.throttle);
  const blocks = Math.ceil(dataBytes / input.blockBytes);
  const overheadSec = (blocks * readShards * input.perBlockSec) / (sources * input.concurrencyPerSource);
  const totalSec = input.detectSec + Math.max(readSec, writeSec) + overheadSec;
  return { readSec, writeSec, overheadSec, totalSec, trafficBytes: readShards * dataBytes };
}
