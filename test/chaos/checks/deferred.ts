/**
 * Some faults run a scenario in buckets of their own. While other faults last, a scenario checks only that nothing bad
 * happens. It checks the rest when the deployment is healthy again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { runLine } from '../operator/run-line.ts';
import { type Finding, now } from '../timeline.ts';
import type { World } from '../world.ts';

/** The store has not carried out a request or a command. */
export class Unavailable extends Error {}

/** Pass this to `catch` where faults may make any request fail. */
export function ignoreUnavailable(error: unknown): undefined {
  if (!(error instanceof Unavailable)) throw error;
}

/** Returns undefined if the store is unavailable. That is a finding in a drill, where no other fault explains it. */
export async function attempt<T>({ plan, timeline }: World, work: () => Promise<T>): Promise<T | undefined> {
  return await work().catch((error: Error) => {
    ignoreUnavailable(error);
    if (plan.drill !== undefined) timeline.report('status', `The store should be available, but ${error.message}`);
    return undefined;
  });
}

/** Returns the output of a command that must succeed. */
export async function command(world: World, node: Node, line: string): Promise<string> {
  const timeoutMs = world.plan.longMinutes === undefined ? 90_000 : 25 * 60_000;
  const { code, out, err } = await runLine(world, node, `copyset ${line}`, timeoutMs);
  if (code !== 0) throw new Unavailable(`\`copyset ${line}\` failed on ${node.name}: ${err.slice(0, 400)}`);
  return out;
}

/** Makes a call of the admin API that must succeed. */
export async function adminCall<T>(call: (options: { signal: AbortSignal }) => Promise<T>): Promise<T> {
  return await call({ signal: AbortSignal.timeout(20_000) }).catch((cause: Error) => {
    throw new Unavailable(`a call of the admin API failed: ${cause.message}`, { cause });
  });
}

/** Returns the node that a load balancer would choose. */
export async function readyNode({ name, nodes }: Site): Promise<Node> {
  for (const node of nodes) if (node.host.state === 'running' && (await node.isReady())) return node;
  throw new Unavailable(`no node of ${name} is ready.`);
}

const patienceMs = 90_000;

/** Waits until `complain` returns undefined, or else reports its last complaint. `name` is for the counts. */
export async function eventually(
  { timeline }: World,
  name: string,
  complain: () => Promise<string | undefined>,
  promise: Finding['promise'] = 'schedule',
): Promise<void> {
  const endMs = now() + patienceMs;
  while (!timeline.hasGivenUp) {
    const complaint = await complain().catch((error: Error) => ignoreUnavailable(error) ?? error.message);
    if (complaint === undefined) return timeline.count(`check: ${name}`);
    if (now() > endMs) return timeline.report(promise, `The test timed out waiting for "${name}": ${complaint}`);
    await sleep(2_000);
  }
}

/** Returns a function that tells whether the site has started from an old copy since this call. */
export function watchRollbacks({ history }: World, site: Site): () => boolean {
  const count = () =>
    history.excuses.filter(({ limit, bucket }) => limit === 'restored home' && bucket === localBucketOf(site.name))
      .length;
  const before = count();
  return () => count() > before;
}

/** The deployment must be healthy. */
export async function runDeferredChecks({ whenHealthy, timeline }: World): Promise<void> {
  for (const check of whenHealthy.splice(0)) {
    if (timeline.hasGivenUp) return;
    await check().catch((error: Error) => {
      ignoreUnavailable(error);
      timeline.report('status', `The deployment is healthy, but ${error.message}`);
    });
  }
}
