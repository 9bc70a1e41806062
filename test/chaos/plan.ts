/**
 * Everything that a seed chooses before a run starts. Each step has a seed of its own, so removing a step does not
 * change the random numbers of the others. A run uses only a few kinds of faults and commands, because that reaches
 * deeper states than a little of everything (Groce and others, "Swarm testing", 2012).
 */
import { pick, type Random, seededRandom, shuffled } from '../../src/base/random.ts';
import { chance, type DeploymentPlan, planDeployment } from './deployment/plan.ts';
import { faults } from './faults/faults.ts';
import { commandTopics } from './operator/commands.ts';

export type Step = {
  /** `advice` pastes a command from `status`, and `claim` tests what `status` says. */
  readonly kind: 'fault' | 'command' | 'advice' | 'claim';
  /** The name of the fault or the command. */
  readonly name: string;
  readonly seed: number;
  /** The position in the complete plan, from 1. */
  readonly number: number;
};

export type Plan = { readonly seed: number; readonly deployment: DeploymentPlan; readonly steps: readonly Step[] };

export function planRun(seed: number, stepCount: number): Plan {
  const random = seededRandom(seed);
  const deployment = planDeployment(random);
  const possible = Object.keys(faults).filter((name) => faults[name]?.fits?.(deployment) ?? true);
  // A fault that fits only some deployments gets a second chance in them.
  const special = possible.filter((name) => faults[name]?.fits !== undefined);
  const chosenFaults = [...shuffled(random, possible).slice(0, 3 + random.integer(3)), pick(random, special)];
  const topics = chooseTopics(random, deployment);
  const chooseStep = (at: number): Pick<Step, 'kind' | 'name'> => {
    // Even the shortest run begins with a fault and a command.
    const draw = [0, 0.5][at] ?? random.float();
    if (draw < 0.3) return { kind: 'fault', name: pick(random, chosenFaults) };
    if (draw < 0.77) return { kind: 'command', name: pick(random, Object.keys(pick(random, topics))) };
    return { kind: draw < 0.85 ? 'advice' : 'claim', name: '' };
  };
  const steps = Array.from({ length: stepCount }, (_, at) => ({
    ...chooseStep(at),
    seed: random.integer(2 ** 31),
    number: at + 1,
  }));
  return { seed, deployment, steps };
}

/** The commands that move data or responsibility are the most dangerous ones, so they are chosen most often. */
function chooseTopics(random: Random, { sites }: DeploymentPlan) {
  const { failover, sites: group, nodes: cluster, ...general } = commandTopics;
  const topics: object[] = shuffled(random, Object.values(general)).slice(0, 3);
  if (sites.length > 1 && chance(random, 0.8)) topics.push(failover, failover, failover, group);
  if (sites.some(({ nodes }) => nodes.length > 1)) topics.push(cluster);
  return topics;
}
