/** How often enough nodes are up. Unavailability is summed directly: 1 - A would lose the digits that matter. */
import { sum } from './math.ts';
import { convolve, poissonBinomialPmf, tails } from './probability.ts';

export type Availability = { readonly availability: number; readonly unavailability: number };

/** A failure domain (site, rack): when it is down, all its nodes are; else each node is up by itself. */
export type Domain = {
  readonly up: number;
  readonly nodes?: readonly number[];
  /** Domains inside it (racks of a site). */
  readonly domains?: readonly Domain[];
};

/** P(at least k nodes are up) with common-cause failures of whole domains. The planner's default model. */
export function domainQuorumAvailability(input: {
  readonly domains: readonly Domain[];
  readonly k: number;
}): Availability {
  const { atLeast, lessThan } = tails(countUp(input.domains), input.k);
  return { availability: atLeast, unavailability: lessThan };
}

/** P(j nodes are up) over all domains. */
export function countUp(domains: readonly Domain[]): number[] {
  return domains.map(countUpIn).reduce(convolve, [1]);
}

function countUpIn(domain: Domain): number[] {
  const inside = convolve(poissonBinomialPmf(domain.nodes ?? []), countUp(domain.domains ?? []));
  return inside.map((p, count) => domain.up * p + (count === 0 ? 1 - domain.up : 0));
}

/**
 * The founding document's expression 1 - mean(P_i): the mean share of nodes that are down. Displayed, never optimised.
 */
export function docObjective(input: { readonly p: readonly number[] }) {
  return { value: 1 - sum(input.p) / input.p.length };
}
