/** The steady load of the long run. It starts requests at a fixed rate, however slow the answers are. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, seededRandom } from '../../../src/base/random.ts';
import type { Past } from '../aged/aged-store.ts';
import { oldObject } from '../aged/old-objects.ts';
import type { Node } from '../deployment/node.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import type { Archive, Stock, Workload } from './stock.ts';

export type Timing = { readonly node: string; readonly ms: number; readonly isDone: boolean };

const maxKeysAtOnce = 40;
const oldReadPauseMs = 1_500;

/** Adds each request to `timings`. Resolves after `signal` has aborted and all requests have ended. */
export async function runLoad(world: World, stock: Stock, timings: Timing[], signal: AbortSignal) {
  const random = seededRandom(world.plan.seed);
  const slowdown = 100 / (world.plan.loadPercent ?? 100);
  const timed = async (name: string, nodes: readonly Node[], request: (node: Node) => Promise<boolean>) => {
    const [node, startedMs] = [pick(random, nodes), now()];
    const isDone = await request(node);
    timings.push({ node: node.name, ms: now() - startedMs, isDone });
    world.timeline.count(`request: ${name}`, isDone);
    return isDone;
  };
  const repeat = async (pauseMs: number, keys: number, visit: (key: number) => Promise<unknown>) => {
    const running = new Map<number, Promise<unknown>>();
    for (; !signal.aborted; await sleep(slowdown * pauseMs * (0.5 + random.float()))) {
      const key = random.integer(keys);
      if (running.has(key) || running.size === maxKeysAtOnce) continue;
      running.set(
        key,
        visit(key).finally(() => running.delete(key)),
      );
    }
    await Promise.all(running.values());
  };
  const overwrite = ({ set, nodes, pauseMs }: Workload) =>
    repeat(pauseMs, set.size, async (key) => {
      const verify = () => timed(`read in ${set.bucket.name}`, nodes, (node) => set.verify(node, key));
      // Overwriting a key that could not be read might hide its loss.
      if (!(await verify())) return;
      await timed(`overwrite in ${set.bucket.name}`, nodes, (node) => set.write(node, key));
      if (random.integer(5) === 0) await verify();
    });
  const read = ({ past, nodes }: Archive) =>
    repeat(oldReadPauseMs, past.count, (number) =>
      timed(`read in ${past.bucket.name}`, nodes, (node) => verifyOldObject(past, node, number)),
    );
  await Promise.all([...stock.workloads.map(overwrite), ...stock.archives.map(read)]);
}

async function verifyOldObject({ bucket, agedAtMs, contents }: Past, node: Node, number: number): Promise<boolean> {
  const { key, template, isDue } = oldObject(number, agedAtMs);
  const { status, body } = await bucket.at(node).ask('GET', key);
  if (status !== 200 && status !== 404) return false;
  const isRight = status === 404 ? isDue : body.equals(contents[template] as Buffer);
  if (!isRight)
    bucket.world.timeline.report(
      'data',
      `The old object ${bucket.name}/${key} is missing or has changed at ${node.name}.`,
    );
  return true;
}
