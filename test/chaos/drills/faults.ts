/** Generates the drills of the faults from their table. */
import type { DeploymentPlan } from '../deployment/plan.ts';
import type { Fault } from '../faults/fault.ts';
import { faults } from '../faults/faults.ts';
import { type Moment, moments } from '../faults/moments.ts';
import { anyNodes, type Place, placesIn } from '../faults/places.ts';
import type { Step } from '../plan.ts';
import { deployments, smallestThatFits } from './deployments.ts';
import { type Drill, planDrill } from './drill.ts';

type Manner = Pick<Step, 'variant' | 'course' | 'moment' | 'place' | 'remedy'>;

export function faultDrills(): Drill[] {
  return Object.entries(faults).flatMap(([name, fault]) =>
    (fault.drillsOn ?? [smallestThatFits(fault.fits)]).map((kind, at) => {
      const deployment: DeploymentPlan = deployments[kind];
      const { variants = [''], needsRealProcesses } = fault;
      const steps = mannersOf(fault, deployment, at === 0).map(
        (manner, turn) => ({ kind: 'fault', name, variant: inTurn(variants, turn + at), ...manner }) as const,
      );
      return planDrill({ name: `${name}: ${kind}`, deployment, steps, needsRealProcesses });
    }),
  );
}

function inTurn<Card>(cards: readonly Card[], turn: number): Card {
  return cards[turn % cards.length] as Card;
}

/**
 * Every variant, place and moment gets a turn, but not every combination of them. A fault that has places deals all its
 * variants only in its first drill, which is also the one that strikes the edge.
 */
function mannersOf(fault: Fault, deployment: DeploymentPlan, isFirst: boolean): Manner[] {
  const places = placesIn(deployment, fault.places).filter(
    (each) => each !== 'any node' && (isFirst || each !== 'edge'),
  );
  const ofNodes = places.filter((place) => anyNodes.includes(place));
  const at = (list: readonly Place[], turn: number) => (list.length === 0 ? {} : { place: inTurn(list, turn) });
  const variants = isFirst || fault.places === undefined ? (fault.variants?.length ?? 1) : 1;
  const lasting = Math.max(variants, ofNodes.length);
  const isCluster = deployment.sites.some(({ nodes }) => nodes.length > 1);
  const manners = Array.from(
    { length: lasting },
    (_, turn): Manner => ({
      ...at(ofNodes, turn),
      ...(fault.isSudden && { moment: 'requests' }),
      ...(isCluster && turn === 0 && { course: 'with a second failure' }),
    }),
  );
  manners.push(...places.filter((place) => !ofNodes.includes(place)).map((place) => ({ place })));
  if (fault.isSudden) {
    const all = Object.keys(moments) as Moment[];
    manners.push(...all.map((moment, turn): Manner => ({ ...at(ofNodes, turn), moment, course: 'brief' })));
  }
  if (fault.isOutage && deployment.sites.length > 1)
    manners.push(
      ...ofNodes
        .filter((place) => place !== 'replica')
        .map((place): Manner => ({ place, variant: fault.variants?.[0] ?? '', course: 'advised' })),
    );
  // An operator who comes early gets other advice than one who comes after the repair.
  if (fault.remedies !== undefined) manners.push({ ...at(ofNodes, 0), course: 'brief' });
  for (let remedy = 1; remedy < (fault.remedies ?? 0); remedy++) manners.push({ ...at(ofNodes, remedy), remedy });
  return manners;
}
