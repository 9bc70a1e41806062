/**
 * Everything that a seed chooses before a run starts. Each step has a seed of its own, so removing a step does not
 * change the random numbers of the others. A run has few steps, so they are dealt like cards: no fault comes again
 * before all others have come. The commands are too many for that, so a run keeps to a few topics (Groce and others,
 * "Swarm testing", 2012).
 */
import { type Random, seededRandom, shuffled } from '../../src/base/random.ts';
import { addCodes, hasCodes } from './deployment/codes.ts';
import { type DeploymentPlan, isManaged, planDeployment } from './deployment/plan.ts';
import { faults } from './faults/faults.ts';
import { fleetFaults } from './faults/fleet.ts';
import { commandTopics } from './operator/commands.ts';

export type Step = {
  /** `advice` pastes a command from `status`, and `assurance` tests what `status` says. */
  readonly kind: 'fault' | 'command' | 'advice' | 'assurance';
  /** The name of the fault or the command. */
  readonly name: string;
  readonly seed: number;
  /** The position in the complete plan, from 1. */
  readonly number: number;
};

export type Plan = { readonly seed: number; readonly deployment: DeploymentPlan; readonly steps: readonly Step[] };

/** How many of twenty steps have each kind. */
const mix = { fault: 7, command: 9, advice: 1, assurance: 3 } satisfies Record<Step['kind'], number>;

export function planRun(seed: number, stepCount: number): Plan {
  const random = seededRandom(seed);
  const withCopies = planDeployment(random, seed);
  const deployment = hasCodes(seed) ? addCodes(seededRandom(seed + 2 ** 29), withCopies) : withCopies;
  const kinds = Object.entries(mix).flatMap(([kind, count]) => Array<Step['kind']>(count).fill(kind as Step['kind']));
  const possibleFaults = Object.keys(faults).filter(
    (name) => !(name in fleetFaults) && (faults[name]?.fits?.(deployment) ?? true),
  );
  const topics = chooseTopics(random, deployment).map((topic) => dealer(random, Object.keys(topic)));
  const nextKind = dealer(random, kinds);
  const nextFault = dealer(random, possibleFaults);
  const nextTopic = dealer(random, topics);
  const chooseStep = (at: number): Pick<Step, 'kind' | 'name'> => {
    // Even the shortest run begins with a fault and a command.
    const kind = (['fault', 'command'] as const)[at] ?? nextKind();
    if (kind === 'fault') return { kind, name: nextFault() };
    return { kind, name: kind === 'command' ? nextTopic()() : '' };
  };
  const steps = Array.from({ length: stepCount }, (_, at) => ({
    ...chooseStep(at),
    seed: random.integer(2 ** 31),
    number: at + 1,
  }));
  const mixed = withTenantSteps(steps, seed, deployment);
  return { seed, deployment, steps: deployment.fleet === undefined ? mixed : withFleetSteps(mixed, seed) };
}

/** Every ninth step is about the rule or the limits, if the run has them. The other steps stay the same. */
function withTenantSteps(steps: readonly Step[], seed: number, deployment: DeploymentPlan): readonly Step[] {
  const names = [
    ...(deployment.checkpointBucket === undefined ? [] : Object.keys(commandTopics.checkpoints)),
    ...(deployment.hasLimits ? ['key set'] : []),
  ];
  if (names.length === 0) return steps;
  const next = dealer(seededRandom(seed + 2 ** 25), names);
  return steps.map((step) => (step.number % 9 === 0 ? { ...step, kind: 'command', name: next() } : step));
}

/** Every fifth step is about the fleet. A separate stream keeps all other steps the same. */
function withFleetSteps(steps: readonly Step[], seed: number): Step[] {
  const next = dealer<Pick<Step, 'kind' | 'name'>>(seededRandom(seed + 2 ** 27), [
    ...Object.keys(fleetFaults).map((name) => ({ kind: 'fault', name }) as const),
    ...Object.keys(commandTopics.warming).map((name) => ({ kind: 'command', name }) as const),
  ]);
  return steps.map((step) => (step.number % 5 === 0 ? { ...step, ...next() } : step));
}

/** Returns a function that deals the cards in a random order, and shuffles them again when they run out. */
function dealer<Card>(random: Random, cards: readonly Card[]): () => Card {
  const deck: Card[] = [];
  return () => {
    if (deck.length === 0) deck.push(...shuffled(random, cards));
    return deck.pop() as Card;
  };
}

/** The commands that move data or responsibility are the most dangerous ones, so they are chosen most often. */
function chooseTopics(random: Random, { sites }: DeploymentPlan) {
  const { failover, sites: group, nodes: cluster, managed, warming: _, checkpoints: __, ...general } = commandTopics;
  const topics: object[] = shuffled(random, Object.values(general)).slice(0, 3);
  if (sites.length > 1) topics.push(failover, failover, failover, group);
  if (sites.some(({ nodes }) => nodes.length > 1)) topics.push(cluster);
  if (sites.some(isManaged)) topics.push(cluster, managed);
  if (sites.some((site) => site.codes !== undefined)) topics.push(general.placement, general.volumes);
  return topics;
}
