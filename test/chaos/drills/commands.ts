/** Generates the drills of the commands from their cases. */
import { allCases, commandTopics } from '../operator/commands.ts';
import { manners } from '../operator/desk.ts';
import { deployments } from './deployments.ts';
import { type Drill, planDrill } from './drill.ts';

export function commandDrills(): Drill[] {
  return Object.entries(commandTopics).flatMap(([topicName, topic]) => {
    const steps = allCases
      .filter((each) => each.topic === topic)
      .flatMap(({ name, variant, isDangerous }) =>
        manners
          .filter((manner) => isDangerous || manner === 'once')
          .map((manner) => ({ kind: 'command', name, variant, manner }) as const),
      );
    return topic.drillsOn.map((kind, at) =>
      planDrill({
        name: `commands for ${topicName}: ${kind}`,
        deployment: deployments[kind],
        // To save time, only the first deployment gets all manners.
        steps: steps.filter(({ manner }) => at === 0 || manner === 'once'),
        needsRealProcesses: topic.needsRealProcesses,
      }),
    );
  });
}
