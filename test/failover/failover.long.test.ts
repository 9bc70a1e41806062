/**
 * Twenty runs with each database, each with another order of failures. `npm run test:long -- test/failover -t "etcd,
 * seed 7"` repeats one. If only a share of the long tests runs, failover.test.ts replaces this one.
 */
import { afterAll, describe, expect, test } from 'vitest';
import { isFullRun } from '../../tools/long-share.ts';
import { etcdCluster, postgresPair } from './databases.ts';
import { type Outcome, surviveFailures } from './failover.conformance.ts';

const seeds = Array.from({ length: 20 }, (_, at) => at + 1);

describe.skipIf(!isFullRun).each([
  ['PostgreSQL', postgresPair],
  ['etcd', etcdCluster],
] as const)('%s', (name, start) => {
  const outcomes: Outcome[] = [];

  afterAll(() => {
    const requests = outcomes.reduce((sum, outcome) => sum + outcome.requests, 0);
    const violations = outcomes.flatMap((outcome) => outcome.violations).length;
    console.log(`${name}: ${outcomes.length} runs, ${requests} requests, ${violations} violations`);
    for (const failure of Object.keys(outcomes[0]?.downMs ?? {})) {
      const sorted = outcomes.map(({ downMs }) => downMs[failure] ?? 0).toSorted((left, right) => left - right);
      const median = sorted[Math.floor(sorted.length / 2)];
      console.log(`${name}, ${failure}: no writes for ${median} ms (median), at most ${sorted.at(-1)} ms`);
    }
  });

  test.each(seeds)(
    `${name}, seed %i`,
    async (seed) => {
      const outcome = await surviveFailures(await start(), seed);
      outcomes.push(outcome);
      const { requests, violations, downMs } = outcome;
      const counts = `${requests} requests, ${violations.length} violations`;
      console.log(`${name}, seed ${seed}: ${counts}, no writes for ms: ${JSON.stringify(downMs)}`);
      expect(violations).toEqual([]);
    },
    600_000,
  );
});
