/**
 * The failures whose outcome depends on a real database, with TLS and threads. At full size, further runs have all
 * failures that real machines can have. The test prints how long clients waited; docs/design/nodes.md has the
 * results. `npm run test:long -- cluster/real-databases -t "etcd, disks, seed 2"` repeats one run.
 */
import { afterAll, describe, expect, test } from 'vitest';
import { defaultLeaseMs } from '../../../src/store/catalog/lease.ts';
import { markdownTable } from '../../../tools/docs/table.ts';
import { sized } from '../../support/size.ts';
import { etcdMembers, patroniPair } from './machines/databases.ts';
import { type FailureName, failureNames } from './machines/failures.ts';
import { Network, whyNoNetwork } from './machines/network.ts';
import { type Delay, type Outcome, surviveFailures } from './survive-failures.ts';

const runs = (['disks', 'disks', 'engine'] as const).slice(0, sized({ sample: 1, full: 3 }));
const allFailures = failureNames.filter((name) => name !== 'clock stepped');
/** A killed, paused or unanswered node can leave a transaction open. */
const ofPostgres: readonly FailureName[] = [
  'node killed',
  'all nodes killed',
  'node paused',
  'answers of the catalog to one node lost',
  'database leader paused',
  'database leader isolated with one node',
];
const ofEtcd: readonly FailureName[] = ['database leader killed', 'no catalog for 30 s'];

function report(outcomes: readonly Outcome[]): string {
  const rows = failureNames.flatMap((name) => {
    const delays = outcomes.flatMap((outcome) => outcome.delays.get(name) ?? []);
    const most = (what: keyof Delay) => Math.max(...delays.map((delay) => delay[what]));
    const seconds = (['objectMs', 'settingMs', 'recoveryMs'] as const).map((what) => (most(what) / 1_000).toFixed(1));
    return delays.length === 0 ? [] : [[name, String(delays.length), String(most('failedAttempts')), ...seconds]];
  });
  const header = ['failure', 'times', 'failed attempts', 'PUT or GET, s', 'CreateBucket, s', 'recovery, s'];
  const runs = outcomes.map(({ settings, counts }) => JSON.stringify({ ...settings, ...counts }));
  return [markdownTable(header, rows), ...runs].join('\n');
}

for (const [database, ownFailures] of [
  [patroniPair, ofPostgres],
  [etcdMembers, ofEtcd],
] as const) {
  const missing = whyNoNetwork() ?? (await database.whyMissing());
  describe.skipIf(missing !== undefined)(`a site${missing === undefined ? '' : `, skipped: ${missing}`}`, () => {
    const outcomes: Outcome[] = [];
    afterAll(() => void (outcomes.length > 0 && console.log(`${database.name}, disks\n${report(outcomes)}`)));

    for (const [at, volumes] of runs.entries()) {
      const plan = { database, volumes, seed: at + 1, tls: true, threads: 2 };
      test(`${database.name}, ${volumes}, seed ${plan.seed}`, async () => {
        await using network = await Network.create();
        const outcome = await surviveFailures(network, { ...plan, failures: at === 0 ? ownFailures : allFailures });
        if (volumes === 'engine') return;
        outcomes.push(outcome);
        // The others wait for the end of one lease. The rest of the limit allows for a busy machine.
        const { objectMs = 0, settingMs = 0 } = outcome.delays.get('node paused') ?? {};
        expect(Math.max(objectMs, settingMs)).toBeLessThan(2 * defaultLeaseMs);
      });
    }
  });
}
