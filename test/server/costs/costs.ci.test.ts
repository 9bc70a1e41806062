/**
 * Sends every operation in its costliest forms, and malformed input, to real servers. It bounds the longest step of
 * their main threads and the growth of their memory. The bounds are the same at every size. `--reporter verbose` prints
 * the measurements.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { pageEntries } from '../../support/costly/inputs.ts';
import { sized } from '../../support/size.ts';
import type { Case } from './case.ts';
import { cases } from './cases.ts';
import { hubCases } from './hub-cases.ts';
import { malformedCases } from './malformed-cases.ts';
import type { Cost } from './probe.ts';
import { wrongDocumentCases } from './setting-cases.ts';
import { measure, startWorld, type World } from './world.ts';

/**
 * Steps include V8's compiler and collector. Their bounds are about twice the most seen on a busy machine.
 */
function boundsOf(each: Case): Cost {
  // The largest commit is a document of 32 MiB, which is parsed whole.
  if (hubCases.includes(each)) return { stepMs: 200, heldMiB: 144, residentMiB: 192 };
  // A copy reads ahead while it writes.
  if (each.operation === 'UploadPartCopy') return { stepMs: 75, heldMiB: 64, residentMiB: 128 };
  // An upload that keeps all of its 64 MiB must fail.
  return { stepMs: 75, heldMiB: 44, residentMiB: 112 };
}

const deepKeyCount = sized({ sample: pageEntries + 1, full: 10_000 });

let world: World;
beforeAll(async () => {
  world = await startWorld(deepKeyCount);
});
afterAll(() => world?.[Symbol.asyncDispose]());

for (const each of [...wrongDocumentCases, ...malformedCases, ...cases]) {
  test(`${each.operation} ${each.variant ?? ''}`.trim(), async () => {
    const { run, confirm } = await each.prepare(world);
    const costs = await measure(world, run);
    await confirm?.();
    console.log(JSON.stringify(costs, (_, value: unknown) => (typeof value === 'number' ? Math.round(value) : value)));
    for (const cost of costs)
      for (const figure of ['stepMs', 'heldMiB', 'residentMiB'] as const)
        expect.soft(cost[figure], `${figure} of the ${cost.server}`).toBeLessThan(boundsOf(each)[figure]);
  });
}
