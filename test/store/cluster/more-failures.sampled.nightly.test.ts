/**
 * Seeded runs with each database. The first run of each and failures.ci.test.ts together cause every failure once.
 * The later runs combine every failure with each database. The test prints how long clients waited;
 * docs/operating/nodes.md has the results. `npm run test:long -- cluster/more-failures -t "etcd, disks, seed 5"`
 * repeats one run.
 */
import { afterAll, describe, expect, test } from 'vitest';
import { defaultLeaseMs } from '../../../src/store/catalog/lease.ts';
import { markdownTable } from '../../../tools/docs/table.ts';
import { sized } from '../../support/size.ts';
import { etcdMembers, patroniPair } from './machines/databases.ts';
import { type FailureName, failures } from './machines/failures.ts';
import { whyNoSite } from './machines/site.ts';
import { type Delay, type Outcome, type Plan, surviveFailures } from './survive-failures.ts';

type Run = Omit<Plan, 'database'>;

const runsPerDatabase = sized({ sample: 1, full: 5 });
const timeout = sized({ sample: 600_000, full: 3_600_000 });

const common: readonly FailureName[] = [
  'node killed',
  'node paused',
  'node isolated',
  'calls between nodes blocked in one direction',
  'clock stepped',
  'all nodes killed',
];

function laterRuns(seed: number, engineSeed: number): Run[] {
  const first = [...common, 'database leader killed', 'node stopped', 'no catalog for 30 s'] as const;
  const second = [...common, 'database leader paused', 'node cut off from the other nodes'] as const;
  const third = [
    ...common,
    'database leader isolated with one node',
    'answers of the catalog to one node lost',
  ] as const;
  return [
    { volumes: 'disks', seed, failures: first },
    { volumes: 'disks', seed: seed + 1, failures: second },
    { volumes: 'disks', seed: seed + 2, failures: third },
    { volumes: 'engine', seed: engineSeed, failures: first },
  ];
}

const withPostgres: readonly Run[] = [
  {
    volumes: 'disks',
    seed: 9,
    failures: [
      'node paused',
      'node cut off from the other nodes',
      'calls between nodes blocked in one direction',
      'answers of the catalog to one node lost',
      'database leader paused',
      'database leader isolated with one node',
    ],
  },
  ...laterRuns(1, 7),
];

const withEtcd: readonly Run[] = [
  { volumes: 'engine', seed: 10, failures: ['node stopped', 'node killed', 'node isolated', 'no catalog for 30 s'] },
  ...laterRuns(4, 8),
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

for (const [database, runs] of [
  [patroniPair, withPostgres],
  [etcdMembers, withEtcd],
] as const) {
  const missing = whyNoSite() ?? database.whyMissing();
  describe.skipIf(missing !== undefined)(`a site${missing === undefined ? '' : `, skipped: ${missing}`}`, () => {
    const outcomes: Outcome[] = [];
    afterAll(() => void (outcomes.length > 0 && console.log(`${database.name}, disks\n${report(outcomes)}`)));

    for (const run of runs.slice(0, runsPerDatabase)) {
      test(`${database.name}, ${run.volumes}, seed ${run.seed}`, { timeout }, async () => {
        const outcome = await surviveFailures({ database, ...run });
        if (run.volumes === 'engine') return;
        outcomes.push(outcome);
        // The others wait for the end of one lease. The rest of the limit allows for a busy machine.
        const { objectMs, settingMs } = outcome.delays.get('node paused') as Delay;
        expect(Math.max(objectMs, settingMs)).toBeLessThan(2 * defaultLeaseMs);
      });
    }
  });
}
