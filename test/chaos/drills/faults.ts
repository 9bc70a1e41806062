/** Generates the drills of the faults from their table. */
import type { DeploymentPlan } from '../deployment/plan.ts';
import type { Fault } from '../faults/fault.ts';
import { faults } from '../faults/faults.ts';
import { type Moment, moments } from '../faults/moments.ts';
import { anyNodes, placesIn } from '../faults/places.ts';
import type { Step } from '../plan.ts';
import { deployments, smallestThatFits } from './deployments.ts';
import { type Drill, planDrill } from './drill.ts';

type Circumstances = Pick<Step, 'variant' | 'course' | 'moment' | 'place' | 'remedy'>;

export function faultDrills(): Drill[] {
  return Object.entries(faults).flatMap(([name, fault]) =>
    (fault.drillsOn ?? [smallestThatFits(fault.fits)]).map((kind, at) => {
      const deployment: DeploymentPlan = deployments[kind];
      const { variants = [''], needsRealProcesses } = fault;
      const steps = circumstancesOf(fault, deployment, at === 0).map(
        (circumstances, round) => ({ kind: 'fault', name, variant: cycle(variants, round), ...circumstances }) as const,
      );
      return planDrill({ name: `${name}: ${kind}`, deployment, steps, needsRealProcesses });
    }),
  );
}

function cycle<Card>(cards: readonly Card[], round: number): Card {
  return cards[round % cards.length] as Card;
}

/**
 * Every variant, place and moment is used, but not every combination of them. To save time, a fault that has places
 * deals all its variants and moments only in its first drill.
 */
function circumstancesOf(fault: Fault, deployment: DeploymentPlan, isFirst: boolean): Circumstances[] {
  const { variants = [''], isSudden, isOutage, remedies = 0 } = fault;
  const isCluster = deployment.sites.some(({ nodes }) => nodes.length > 1);
  const isGroup = deployment.sites.length > 1;
  // To the edge, all deployments look alike.
  const places = placesIn(deployment, fault.places).filter((place) => place !== 'edge' || (isFirst && !isCluster));
  const ofNodes = places.filter((place) => anyNodes.includes(place) && (place !== 'any node' || places.length === 1));
  const at = (round: number): Circumstances => (ofNodes.length === 0 ? {} : { place: cycle(ofNodes, round) });

  const steps: Circumstances[] = [];
  const rounds = Math.max(ofNodes.length, isFirst || fault.places === undefined ? variants.length : 1);
  for (let round = 0; round < rounds; round++) {
    const course = isCluster && round === 0 && ({ course: 'with a second failure' } as const);
    steps.push({ ...at(round), ...course, ...(isSudden && { moment: 'requests' }) });
  }
  for (const place of places) if (!anyNodes.includes(place)) steps.push({ place });
  if (isSudden) {
    const dealt = isFirst ? (Object.keys(moments) as Moment[]) : (['restart'] as const);
    for (const [round, moment] of dealt.entries()) steps.push({ ...at(round), moment, course: 'brief' });
  }
  for (const place of isOutage && isGroup ? placesIn(deployment, ['home', 'standby']) : [])
    steps.push({ place, variant: cycle(variants, 0), course: 'advised' });
  // An operator who comes early gets other advice than one who comes after the repair.
  if (remedies > 0) steps.push({ ...at(0), course: 'brief' });
  for (let remedy = 1; remedy < remedies; remedy++) steps.push({ ...at(remedy), remedy });
  return steps;
}
