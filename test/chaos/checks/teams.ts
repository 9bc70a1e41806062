/** After all faults, a team's limit must still hold in every site, and must delay requests instead of refusing them. */
import { pick, type Random } from '../../../src/base/random.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { limitedTeam } from '../deployment/tenants.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { insist, sessionAt } from './reader.ts';

/** The requests of one second may start at once, so the rest of this burst needs 1.5 seconds. */
const burst = 2.5 * limitedTeam.requests;
const leastMs = 1_000;

export async function checkTeamLimits(world: World, random: Random, patienceMs: number): Promise<void> {
  const { plan, sites } = world.deployment;
  if (!plan.hasLimits || world.timeline.hasGivenUp) return;
  await Promise.all(sites.map(({ nodes }) => checkNode(world, pick(random, nodes), patienceMs)));
}

async function checkNode(world: World, node: Node, patienceMs: number): Promise<void> {
  const { name } = limitedTeam;
  const tenant = world.tenants.find((each) => each.name === name);
  const session = sessionAt(world, node, localBucketOf(node.site), tenant);
  const tookMs = await insist(patienceMs, async () => {
    const startedMs = now();
    const answers = await Promise.all(
      Array.from({ length: burst }, () => session.s3('GET', `?list-type=2&prefix=${name}%2Fnothing`)),
    );
    return answers.every(({ status }) => status === 200) ? now() - startedMs : undefined;
  });
  world.timeline.count('check: the limit of a team');
  if (tookMs === undefined)
    world.timeline.report('isolation', `${node.name} refuses a short burst of ${name}: ${session.lastFailure}`);
  else if (tookMs < leastMs)
    world.timeline.report(
      'isolation',
      `${node.name} served ${burst} requests of ${name} faster than its limit allows.`,
    );
}
