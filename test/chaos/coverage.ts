/**
 * Steers a series of random runs towards what it has not yet covered. It only chooses among seeds, so each run still
 * follows from its seed alone.
 */
import { describeStep, type Plan, type Step } from './plan.ts';
import type { Counts } from './timeline.ts';

const candidatesPerRun = 30;

/** A step covers itself, its subject in each kind of site and bucket, and its subject after the previous fault. */
function featuresOf({ deployment }: Plan, steps: readonly Step[]): string[][] {
  const settings = [
    ...deployment.sites.map(({ catalog, hasS3Volumes, codes }) => [catalog, hasS3Volumes, codes !== undefined].join()),
    ...deployment.buckets.map(({ mode }) => mode),
  ];
  return [
    steps.map(({ name }) => name),
    steps.map(describeStep).map((text) => `step ${text}`),
    steps.flatMap(({ name }) => settings.map((setting) => `${name} with ${setting}`)),
    steps.map(({ name }, at) => `${name} after ${steps.slice(0, at).findLast(({ kind }) => kind === 'fault')?.name}`),
  ];
}

export class Coverage {
  readonly #runsByFeature = new Map<string, number>();

  /** Begins with `firstSeed`. Each further plan is the most novel one among the next few seeds. */
  *series(firstSeed: number, planOf: (seed: number) => Plan): Generator<Plan> {
    yield planOf(firstSeed);
    for (let seed = firstSeed + 1; ; seed += candidatesPerRun) {
      const plans = Array.from({ length: candidatesPerRun }, (_, at) => planOf(seed + at));
      const scores = plans.map((plan) => this.#noveltyOf(plan));
      yield plans[scores.indexOf(Math.max(...scores))] as Plan;
    }
  }

  /** A step that has had no effect counts a little, so that the series does not insist on what never works. */
  record(plan: Plan, counts: Counts): void {
    const add = (steps: readonly Step[], share: number) => {
      for (const feature of new Set(featuresOf(plan, steps).flat()))
        this.#runsByFeature.set(feature, (this.#runsByFeature.get(feature) ?? 0) + share);
    };
    const effective = plan.steps.filter(({ kind, name }) => counts[`${kind}: ${name}`]?.effective !== 0);
    add(plan.steps, 0.25);
    add(effective, 0.75);
  }

  /** Each group of features contributes its mean, so that large deployments have no advantage. */
  #noveltyOf(plan: Plan): number {
    let novelty = 0;
    for (const group of featuresOf(plan, plan.steps))
      for (const feature of new Set(group))
        novelty += (1 + (this.#runsByFeature.get(feature) ?? 0)) ** -2 / group.length;
    return novelty;
  }
}
