/** Counts of independent events, and the special functions behind them (Press et al., Numerical Recipes, ch. 6). */
import { range, sum } from './math.ts';

/** P(j of the independent events happen), j = 0..n; by adding one event at a time, positive terms only. */
export function poissonBinomialPmf(probabilities: readonly number[]): number[] {
  return probabilities.reduce<number[]>((pmf, p) => convolve(pmf, [1 - p, p]), [1]);
}

/** The distribution of a sum of two independent counts. */
export function convolve(left: readonly number[], right: readonly number[]): number[] {
  const pmf = new Array<number>(left.length + right.length - 1).fill(0);
  left.forEach((p, i) => {
    right.forEach((q, j) => {
      pmf[i + j] = (pmf[i + j] as number) + p * q;
    });
  });
  return pmf;
}

/** P(at least k) and P(fewer than k). Each is summed directly, because one minus the other loses precision. */
export function tails(pmf: readonly number[], k: number): { atLeast: number; lessThan: number } {
  return { atLeast: sum(pmf.slice(Math.max(k, 0))), lessThan: sum(pmf.slice(0, Math.max(k, 0))) };
}

/** P(Binomial(n, p) = j). */
function binomialProbability(n: number, p: number, j: number): number {
  if (p <= 0 || p >= 1) return j === (p <= 0 ? 0 : n) ? 1 : 0;
  return Math.exp(lnChoose(n, j) + j * Math.log(p) + (n - j) * Math.log1p(-p));
}

/** P(more than `limit` of Binomial(n, p)). */
export function binomialAbove(n: number, p: number, limit: number): number {
  return sum(range(n - limit).map((index) => binomialProbability(n, p, limit + 1 + index)));
}

/** 1 - (1 - p)^n without cancellation. */
export function atLeastOnce(p: number, n: number): number {
  return p >= 1 ? 1 : -Math.expm1(n * Math.log1p(-p));
}

const lanczos = [
  0.99999999999980993, 676.5203681218851, -1259.1392167224028, 771.32342877765313, -176.61502916214059,
  12.507343278686905, -0.13857109526572012, 9.9843695780195716e-6, 1.5056327351493116e-7,
] as const;
const epsilon = 1e-16;
const maxTerms = 10_000;

/** ln of the gamma function, x > 0 (Lanczos, g = 7). */
function lnGamma(x: number): number {
  if (x < 0.5) return Math.log(Math.PI / Math.sin(Math.PI * x)) - lnGamma(1 - x);
  const series = lanczos.reduce(
    (total, coefficient, index) => total + (index ? coefficient / (x - 1 + index) : coefficient),
    0,
  );
  const base = x + 6.5;
  return 0.5 * Math.log(2 * Math.PI) + (x - 0.5) * Math.log(base) - base + Math.log(series);
}

const exactTerms = 1000;

/**
 * ln C(n, k); -Infinity where the coefficient is zero. A product of quotients for small k, so that large n lose no
 * digits.
 */
export function lnChoose(n: number, k: number): number {
  if (k < 0 || k > n) return Number.NEGATIVE_INFINITY;
  const terms = Math.min(k, n - k);
  if (terms > exactTerms) return lnGamma(n + 1) - lnGamma(terms + 1) - lnGamma(n - terms + 1);
  let total = 0;
  for (let term = 1; term <= terms; term++) total += Math.log((n - terms + term) / term);
  return total;
}

/** C(n, k) as a real number; n may be fractional. */
export function choose(n: number, k: number): number {
  let product = 1;
  for (let term = 1; term <= k; term++) product *= (n - k + term) / term;
  return k < 0 ? 0 : product;
}

/** Regularised lower incomplete gamma P(a, x): the CDF of Gamma(a, 1). */
function lowerGamma(a: number, x: number): number {
  if (x <= 0) return 0;
  return x < a + 1 ? gammaSeries(a, x) : 1 - gammaFraction(a, x);
}

function gammaSeries(a: number, x: number): number {
  let term = 1 / a;
  let total = term;
  for (let n = 1; n < maxTerms && Math.abs(term) > Math.abs(total) * epsilon; n++) {
    term *= x / (a + n);
    total += term;
  }
  return total * Math.exp(a * Math.log(x) - x - lnGamma(a));
}

function gammaFraction(a: number, x: number): number {
  let b = x + 1 - a;
  let c = 1 / Number.MIN_VALUE;
  let d = 1 / b;
  let fraction = d;
  for (let n = 1; n < maxTerms; n++) {
    const numerator = -n * (n - a);
    b += 2;
    d = 1 / nonZero(numerator * d + b);
    c = nonZero(b + numerator / c);
    fraction *= c * d;
    if (Math.abs(c * d - 1) < epsilon) break;
  }
  return fraction * Math.exp(a * Math.log(x) - x - lnGamma(a));
}

function nonZero(value: number): number {
  return Math.abs(value) < 1e-300 ? 1e-300 : value;
}

/** The standard normal CDF, by the incomplete gamma of one half. */
export function normalCdf(z: number): number {
  const half = lowerGamma(0.5, (z * z) / 2) / 2;
  return z >= 0 ? 0.5 + half : upperNormal(-z);
}

/** P(Z > z) for z >= 0, without cancellation far out. */
function upperNormal(z: number): number {
  const x = (z * z) / 2;
  return x < 1.5 ? 0.5 - lowerGamma(0.5, x) / 2 : gammaFraction(0.5, x) / 2;
}
