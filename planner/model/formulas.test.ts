/** Compares the formulas with the results of an independent program, which are in `vectors.json`. */
import { expect, test } from 'vitest';
import { docObjective, domainQuorumAvailability } from './availability.ts';
import { cheLru } from './cache.ts';
import { paretoFront, recommend } from './choice.ts';
import { mttdl, repairTime } from './durability.ts';
import { evaluate, money } from './evaluate.ts';
import { quorumLatencyQuantile } from './latency.ts';
import { atLeastOnce, binomialAbove, poissonBinomialPmf, tails } from './probability.ts';
import { commCost, commitLatency, readLatency } from './protocols.ts';
import vectors from './vectors.json' with { type: 'json' };

const formulas: Readonly<Record<string, (input: never) => Readonly<Record<string, unknown>>>> = {
  cheLru,
  commCost,
  commitLatency,
  docObjective,
  domainQuorumAvailability,
  evaluate,
  money,
  mttdl,
  paretoFront,
  poissonBinomialTail,
  quorumLatencyQuantile,
  readLatency,
  recommend,
  repairTime,
  windowDurability,
};

function poissonBinomialTail({ p, k }: { readonly p: readonly number[]; readonly k: number }) {
  return tails(poissonBinomialPmf(p), k);
}

/** The vectors of this formula check `binomialAbove` and `atLeastOnce`, with which a plan calculates its risks. */
function windowDurability(input: Record<'dataShards' | 'parityShards' | 'annualFailureRate' | 'repairDays', number>) {
  const p = (input.annualFailureRate * input.repairDays) / 365;
  const windowLossProbability = binomialAbove(input.dataShards + input.parityShards, p, input.parityShards);
  const annualLossProbability = atLeastOnce(windowLossProbability, 365 / input.repairDays);
  return { windowLossProbability, annualLossProbability, nines: -Math.log10(annualLossProbability) };
}

test.each(vectors)('$id agrees with an independent program', ({ fn, input, expected, tolerance }) => {
  const result = formulas[fn]?.(input as never);
  for (const [field, wanted] of Object.entries<unknown>(expected)) {
    const actual = result?.[field];
    if (typeof wanted === 'number' && typeof actual === 'number')
      expect(Math.abs(actual - wanted), field).toBeLessThanOrEqual(tolerance.abs + tolerance.rel * Math.abs(wanted));
    else expect(actual, field).toEqual(wanted);
  }
});
