/**
 * The program that simulates a site of one size, and sends the result of each scenario to its parent. The scenarios
 * of one task share the site, because starting it costs more than most of them.
 */
import { LargeSite } from '../../test/simulation/nodes/large/large-site.ts';
import { Writers } from '../../test/simulation/nodes/large/writers.ts';
import type { Machine } from '../../test/simulation/nodes/site/machine.ts';
import { countsOf, type Result, type Scenario, writesPerNodePerSecond } from './results.ts';

export type Task = {
  readonly nodes: number;
  /** Either `start` alone, or any of the others. */
  readonly scenarios: readonly Scenario[];
  /** How long the site is idle, and how long clients write. */
  readonly steadyMs: number;
  /** The program ends when it has used this much CPU time. The time on the clock would depend on other programs. */
  readonly cpuSeconds: number;
};

/** A real site waits ten minutes, in which it does little more than an idle one. */
const nodeLostAfterMs = 1_000;
/** Lets the effects of one scenario end before the next one begins. */
const pauseMs = 1_000;

async function runScenarios(site: LargeSite, { nodes, scenarios, steadyMs }: Task): Promise<void> {
  const { world } = site;
  const run = async (scenario: Scenario, work: () => Promise<void>) => {
    const result: Result = { nodes, scenario, counts: countsOf(await site.measure(work)) };
    if (scenarios.includes(scenario)) process.send?.(result);
    if (scenario !== scenarios.at(-1)) await world.clock.sleep(pauseMs);
  };
  const writers = new Writers(site);
  const write = async () => {
    const endMs = world.nowMs + steadyMs;
    const isOver = () => world.nowMs >= endMs;
    world.watch(writers.write({ perNodePerSecond: writesPerNodePerSecond, isOver }));
    await world.clock.sleep(steadyMs);
  };
  const lose = (machines: readonly Machine[]) => {
    for (const machine of machines) machine.crash({ cutsPower: true });
    return site.untilReplaced(machines);
  };
  await site.installInRacks();
  if (scenarios.includes('start')) return await run('start', () => site.bootAll());
  await site.bootQuietly();
  await world.clock.sleep(pauseMs);
  if (scenarios.includes('idle')) await run('idle', () => world.clock.sleep(steadyMs));
  if (scenarios.every((scenario) => scenario === 'idle')) return;
  await writers.createBucket();
  await run('writes', write);
  // The lost node is in the rack that is lost next, so that at most a quarter of the nodes are down.
  if (scenarios.includes('node')) await run('node', () => lose(site.rack(2).slice(-1)));
  if (scenarios.includes('rack')) await run('rack', () => lose(site.rack(2)));
  if (writers.failures.length > 0) throw new AggregateError(writers.failures, 'writes have failed');
  if (world.tally.faults > 0) throw new Error('a healthy node was expelled');
}

const task = JSON.parse(process.argv[2] ?? '') as Task;
const watch = setInterval(() => {
  const { user, system } = process.cpuUsage();
  if ((user + system) / 1e6 > task.cpuSeconds || !process.connected) process.exit(0);
}, 500);
// Nodes join one after the other, and the last ones must not be given up meanwhile.
const site = new LargeSite({ nodes: task.nodes, ...(!task.scenarios.includes('start') && { nodeLostAfterMs }) });
await site.run(() => runScenarios(site, task));
clearInterval(watch);
