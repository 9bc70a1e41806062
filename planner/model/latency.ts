/** How long a request waits for a quorum. */
import { cdf, type Dist } from './distribution.ts';
import { bisectUpwards } from './math.ts';
import { poissonBinomialPmf, tails } from './probability.ts';

/** P(at least k of the answers have come by t). */
export function quorumCdf(dists: readonly Dist[], k: number, t: number): number {
  return tails(poissonBinomialPmf(dists.map((dist) => cdf(dist, t))), k).atLeast;
}

/** The q-quantile of the k-th fastest answer of nodes with different delays. */
export function quorumLatencyQuantile(input: {
  readonly dists: readonly Dist[];
  readonly k: number;
  readonly q: number;
}) {
  return { valueSec: bisectUpwards((t) => quorumCdf(input.dists, input.k, t) >= input.q) };
}
