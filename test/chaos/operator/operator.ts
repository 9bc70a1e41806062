/** A tired operator, who runs commands on any node, at any time, twice, and interrupts them. */
import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import { stopSpareNodes } from '../checks/survival.ts';
import type { Node } from '../deployment/node.ts';
import { chance } from '../deployment/plan.ts';
import { isRunning, untilNoticed } from '../faults/fault.ts';
import type { Disturbance, World } from '../world.ts';
import { carelessArguments } from './careless.ts';
import { choicesAt } from './choices.ts';
import { runLine } from './run-line.ts';

/** Returns the setting that the command has made, if the operator must take it back later. */
export async function runCarelessly(world: World, name: string, random: Random): Promise<Disturbance | undefined> {
  const nodes = shuffled(random, world.deployment.nodes);
  // Only the first site has the edge.
  const lacksEdge = ({ site }: Node) => Number(site !== world.deployment.sites[0]?.name);
  if (name === 'warmup') nodes.sort((left, right) => lacksEdge(left) - lacksEdge(right));
  const anyNode = pick(random, nodes);
  let node = chance(random, 0.1) ? anyNode : (nodes.find(({ host }) => isRunning(host)) ?? anyNode);
  if (name === 'node maintenance') await untilNoticed(world);
  const given = (await carelessArguments[name]?.(choicesAt(world, node, await node.status(), random))) ?? '';
  const line = `copyset ${name} ${typeof given === 'string' ? given : given.text}`;

  const manner = pick(random, ['once', 'once', 'once', 'once', 'twice', 'twice at once', 'interrupted']);
  // A simulated command needs no time to start, and often ends within milliseconds.
  const interruptMs = world.plan.backend === 'real' ? 400 + random.integer(2_000) : Math.ceil(300 ** random.float());
  const run = () => runLine(world, node, line, manner === 'interrupted' ? interruptMs : undefined);
  const results = await Promise.all(manner === 'twice at once' ? [run(), run()] : [run()]);
  if (manner === 'twice') results.push(await run());
  // After a refusal, the operator suspects the wrong site and tries another one.
  const elsewhere = nodes.find(({ site, host }) => site !== node.site && isRunning(host));
  const isAboutSites = /^(site|key|role|bucket replicate|fail)/.test(name) && typeof given === 'string';
  if (isAboutSites && elsewhere !== undefined && results.every(({ code }) => code !== 0)) {
    node = elsewhere;
    results.push(await run());
  }
  const hasSucceeded = results.some(({ code }) => code === 0);
  world.timeline.count(`command: ${name}`, hasSucceeded);
  world.timeline.count(`manner: ${manner}`, manner !== 'interrupted' || results[0]?.code === 'interrupted');
  if (typeof given === 'string') return undefined;

  if (name === 'node maintenance' && hasSucceeded) {
    const victims = nodes.filter((each) => given.text === `on ${each.name}`);
    await stopSpareNodes(world, { asked: node, victims, promise: 'writes', source: '`node maintenance`' }, random);
  }
  const undo = { node, line: `copyset ${name} ${given.undo}` };
  const end = async () => {
    if ((await runLine(world, node, undo.line)).code !== 0) world.unfinished.push(undo);
  };
  return results.every(({ code }) => code === 2) ? undefined : { end };
}
