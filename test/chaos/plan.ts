/**
 * Everything that a seed chooses before a run starts. Each step has a seed of its own, so removing a step does not
 * change the random numbers of the others. A run has few steps, so they are dealt like cards: no fault comes again
 * before all others have come. The commands are too many for that, so a run keeps to a few topics (Groce and others,
 * "Swarm testing", 2012).
 */

import { pick, type Random, seededRandom, shuffled } from '../../src/base/random.ts';
import type { Backend } from './backends/backend.ts';
import { addCodes } from './deployment/codes.ts';
import { chance, type DeploymentPlan, isManaged, planDeployment } from './deployment/plan.ts';
import type { Fault } from './faults/fault.ts';
import { faults } from './faults/faults.ts';
import { type Moment, moments } from './faults/moments.ts';
import { anyNodes, type Place, placesIn } from './faults/places.ts';
import { carelessTopics } from './operator/careless.ts';
import { allCases, sitesFor } from './operator/commands.ts';
import { type Manner, manners } from './operator/desk.ts';

export type Step = {
  /** `advice` pastes a command from `status`, and `assurance` stops the nodes that `status` calls spare. */
  readonly kind: 'fault' | 'command' | 'advice' | 'assurance';
  /** The name of the fault or the command. */
  readonly name: string;
  /** A variant of the fault, or a case of the command. A command without a case gets careless arguments. */
  readonly variant?: string;
  readonly manner?: Manner;
  readonly place?: Place;
  readonly moment?: Moment;
  /**
   * In a drill, a fault lasts until the jobs that it affects have run, unless it is `brief`. Before it ends, the
   * operator may follow the advice of `status`, or the nodes that `status` still calls spare may fail.
   */
  readonly course?: 'brief' | 'advised' | 'with a second failure';
  /** Which of several remedies the operator of a drill chooses afterwards, from 0. */
  readonly remedy?: number;
  readonly seed: number;
  /** The position in the complete plan, from 1. */
  readonly number: number;
};

export type Plan = {
  readonly seed: number;
  readonly backend: Backend;
  readonly deployment: DeploymentPlan;
  /** Light traffic has fewer requests and smaller objects. */
  readonly traffic: 'light' | 'heavy';
  readonly steps: readonly Step[];
  /** The name, if the plan is a drill. */
  readonly drill?: string;
  /** The value of `--seed` from which the seeds of a drill are derived. */
  readonly drillSeed?: number;
  /** For how long the steps repeat, if the plan is that of the long run. */
  readonly longMinutes?: number;
  /** The rate of the long run's steady load, in percent of the usual one. */
  readonly loadPercent?: number;
  /** How full the disks are when that load begins. */
  readonly fillPercent?: number;
};

/** How many of twenty steps have each kind. */
const mix = { fault: 8, command: 8, advice: 2, assurance: 2 } satisfies Record<Step['kind'], number>;

export function planRun(seed: number, stepCount: number, backend: Backend = 'real'): Plan {
  const random = seededRandom(seed);
  const withCopies = planDeployment(random, backend);
  const deployment = chance(random, 0.5) ? addCodes(random, withCopies) : withCopies;
  const traffic = backend === 'real' || chance(random, 0.1) ? 'heavy' : 'light';
  const kinds = Object.entries(mix).flatMap(([kind, count]) => Array<Step['kind']>(count).fill(kind as Step['kind']));
  const possibleFaults = Object.entries(faults)
    .filter(([, fault]) => fault.fits?.(deployment) ?? true)
    .filter(([, fault]) => (backend === 'real' ? fault.needsVirtualTime : fault.needsRealProcesses) === undefined);
  const topics = chooseTopics(random, deployment).map((topic) => dealer(random, Object.keys(topic)));
  const nextKind = dealer(random, kinds);
  const nextFault = dealer(random, possibleFaults);
  const nextTopic = dealer(random, topics);
  const nextCase = dealer(random, chooseCases(random, deployment, backend));
  const chooseStep = (at: number): Omit<Step, 'seed' | 'number'> => {
    // Even the shortest run begins with a fault and a command.
    const kind = (['fault', 'command'] as const)[at] ?? nextKind();
    if (kind === 'command' && chance(random, 0.5)) {
      const { name, variant, isDangerous } = nextCase();
      return { kind, name, variant, manner: isDangerous ? pick(random, manners) : 'once' };
    }
    if (kind !== 'fault') return { kind, name: kind === 'command' ? nextTopic()() : '' };
    const [name, fault] = nextFault();
    return { kind, name, ...chooseCircumstances(random, fault, deployment) };
  };
  const steps = Array.from({ length: stepCount }, (_, at) => ({
    ...chooseStep(at),
    seed: random.integer(2 ** 31),
    number: at + 1,
  }));
  return { seed, backend, deployment, traffic, steps };
}

function chooseCircumstances(random: Random, { variants, places, isSudden }: Fault, deployment: DeploymentPlan) {
  const weighted = placesIn(deployment, places).flatMap((place) => (anyNodes.includes(place) ? [place, place] : place));
  return {
    ...(variants && { variant: pick(random, variants) }),
    ...(places && { place: pick(random, weighted) }),
    ...(isSudden && { moment: chance(random, 0.6) ? 'requests' : pick(random, Object.keys(moments) as Moment[]) }),
  };
}

export function describeStep({ kind, name, variant, manner, place, moment, course, remedy }: Step): string {
  const parts = [
    name || kind,
    variant,
    manner,
    place,
    moment && `during ${moment}`,
    course,
    remedy && `remedy ${remedy + 1}`,
  ];
  return parts.filter(Boolean).join(', ');
}

/** Returns a function that deals the cards in a random order, and shuffles them again when they run out. */
function dealer<Card>(random: Random, cards: readonly Card[]): () => Card {
  const deck: Card[] = [];
  return () => {
    if (deck.length === 0) deck.push(...shuffled(random, cards));
    return deck.pop() as Card;
  };
}

/** A case that needs a healthy store ends all faults, so only some runs have such cases. */
function chooseCases(random: Random, deployment: DeploymentPlan, backend: Backend) {
  const mayEndFaults = chance(random, 0.4);
  return allCases
    .filter(({ isOnlyForDrills, topic }) => !isOnlyForDrills && sitesFor(topic, deployment).length > 0)
    .filter(({ topic }) => (mayEndFaults || !topic.needsHealth) && (backend === 'real' || !topic.needsRealProcesses));
}

/** The commands that move data or responsibility are the most dangerous ones, so they are chosen most often. */
function chooseTopics(random: Random, { sites, fleet, checkpointBucket }: DeploymentPlan) {
  const { failover, sites: group, nodes: cluster, managed, warming, checkpoints, ...general } = carelessTopics;
  const topics: object[] = shuffled(random, Object.values(general)).slice(0, 3);
  if (sites.length > 1) topics.push(failover, failover, failover, group);
  if (sites.some(({ nodes }) => nodes.length > 1)) topics.push(cluster);
  if (sites.some(isManaged)) topics.push(cluster, managed);
  if (sites.some((site) => site.codes !== undefined)) topics.push(general.placement, general.volumes);
  if (fleet !== undefined) topics.push(warming);
  if (checkpointBucket !== undefined) topics.push(checkpoints);
  return topics;
}
