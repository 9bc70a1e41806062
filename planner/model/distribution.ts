/** Delays as probability distributions. */
import { unreachable } from '../../src/base/assert.ts';
import { at, sumOf } from './math.ts';
import { normalCdf } from './probability.ts';

export type Dist =
  | { readonly type: 'const'; readonly value: number }
  | { readonly type: 'exp'; readonly mean: number }
  | { readonly type: 'shifted-exp'; readonly shift: number; readonly mean: number }
  | { readonly type: 'lognormal'; readonly mu: number; readonly sigma: number }
  | { readonly type: 'pareto'; readonly xm: number; readonly alpha: number }
  | { readonly type: 'mix'; readonly parts: readonly { readonly weight: number; readonly dist: Dist }[] }
  /** Ascending samples. */
  | { readonly type: 'empirical'; readonly samples: readonly number[] };

/** P(X <= x). */
export function cdf(dist: Dist, x: number): number {
  switch (dist.type) {
    case 'const':
      return x >= dist.value ? 1 : 0;
    case 'exp':
      return x <= 0 ? 0 : -Math.expm1(-x / dist.mean);
    case 'shifted-exp':
      return x <= dist.shift ? 0 : -Math.expm1(-(x - dist.shift) / dist.mean);
    case 'lognormal':
      return x <= 0 ? 0 : normalCdf((Math.log(x) - dist.mu) / dist.sigma);
    case 'pareto':
      return x <= dist.xm ? 0 : -Math.expm1(dist.alpha * Math.log(dist.xm / x));
    case 'mix':
      return sumOf(dist.parts, (part) => part.weight * cdf(part.dist, x)) / totalWeight(dist.parts);
    case 'empirical':
      return countUpTo(dist.samples, x) / dist.samples.length;
    default:
      return unreachable(dist);
  }
}

function totalWeight(parts: readonly { readonly weight: number }[]): number {
  return sumOf(parts, (part) => part.weight);
}

/** How many of the ascending samples are at most x. */
function countUpTo(samples: readonly number[], x: number): number {
  let low = 0;
  let high = samples.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (at(samples, middle) <= x) low = middle + 1;
    else high = middle;
  }
  return low;
}
