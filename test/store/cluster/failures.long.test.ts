/**
 * Three runs with each database and local disks, and one with volumes in a storage engine. The test prints how long
 * clients waited; docs/operating/nodes.md has the results. `npm run test:long -- test/store/cluster/failures -t "etcd,
 * disks, run 2"` repeats one run. If only a share of the long tests runs, failures.ci.test.ts replaces this test.
 */
import { afterAll, describe, expect, test } from 'vitest';
import { defaultLeaseMs } from '../../../src/store/catalog/lease.ts';
import { markdownTable } from '../../../tools/docs/table.ts';
import { isFullRun } from '../../../tools/long-share.ts';
import { etcdMembers, patroniPair } from './machines/databases.ts';
import { type FailureName, failures } from './machines/failures.ts';
import { whyNoSite } from './machines/site.ts';
import { type Delay, type Outcome, surviveFailures } from './survive-failures.ts';

const inEveryRun: readonly FailureName[] = [
  'node killed',
  'node paused',
  'node isolated',
  'calls between nodes blocked in one direction',
  'clock stepped',
  'all nodes killed',
];

/** The further failures of the first, second and third run. */
const inOneRun: readonly (readonly FailureName[])[] = [
  ['database leader killed', 'node stopped', 'no catalog for 30 s'],
  ['database leader paused', 'node cut off from the other nodes'],
  ['database leader isolated with one node', 'answers of the catalog to one node lost'],
];

function report(outcomes: readonly Outcome[]): string {
  const rows = (Object.keys(failures) as FailureName[]).flatMap((name) => {
    const delays = outcomes.flatMap((outcome) => outcome.delays.get(name) ?? []);
    const most = (what: keyof Delay) => Math.max(...delays.map((delay) => delay[what]));
    const seconds = (['objectMs', 'settingMs', 'recoveryMs'] as const).map((what) => (most(what) / 1_000).toFixed(1));
    return delays.length === 0 ? [] : [[name, String(delays.length), String(most('failedAttempts')), ...seconds]];
  });
  const header = ['failure', 'times', 'failed attempts', 'PUT or GET, s', 'CreateBucket, s', 'recovery, s'];
  const runs = outcomes.map(({ settings, counts }) => JSON.stringify({ ...settings, ...counts }));
  return [markdownTable(header, rows), ...runs].join('\n');
}

for (const [database, volumes, seeds] of [
  [patroniPair, 'disks', [1, 2, 3]],
  [etcdMembers, 'disks', [4, 5, 6]],
  [patroniPair, 'engine', [7]],
  [etcdMembers, 'engine', [8]],
] as const) {
  const missing = isFullRun ? (whyNoSite() ?? database.whyMissing()) : 'only a share of the long tests runs';
  const title = `${database.name}, ${volumes}`;
  describe.skipIf(missing !== undefined)(`a site${missing === undefined ? '' : `, skipped: ${missing}`}`, () => {
    const outcomes: Outcome[] = [];
    afterAll(() => void (outcomes.length > 0 && console.log(`${title}\n${report(outcomes)}`)));

    for (const [at, seed] of seeds.entries()) {
      test(`${title}, run ${at + 1}`, async () => {
        const names = [...inEveryRun, ...(inOneRun[at] ?? [])];
        const outcome = await surviveFailures({ database, volumes, seed, failures: names });
        outcomes.push(outcome);
        if (volumes === 'engine') return;
        // The others wait for the end of one lease. The rest of the limit allows for a busy machine.
        const { objectMs, settingMs } = outcome.delays.get('node paused') as Delay;
        expect(Math.max(objectMs, settingMs)).toBeLessThan(2 * defaultLeaseMs);
      });
    }
  });
}
