/** docs/planner/sites.md calculates these cases by hand. */
import { expect, test } from 'vitest';
import { detailsOf } from './details.ts';
import { planFor } from './plan.ts';
import { questionFrom, type RawInputs } from './question.ts';
import { summaryOf } from './summary.ts';

/** With these rates, a link carries 900 MB/s of data, and checkpoints add 250 MB/s to the steady 150 MB/s. */
const training = {
  data: '500TB',
  growth: '30MB/s',
  churn: '120MB/s',
  checkpoint: '900GB',
  link: '8Gbit/s',
  'round-trip': '100ms',
  'checkpoint-within': '30min',
  sites: 3,
};

const questionOf = (raw: RawInputs) => questionFrom([[{ ...training, ...raw }, 'given']]);
const planOf = (raw: RawInputs) => planFor(questionOf(raw));
const near = (value: number) => expect.closeTo(value, 3 - Math.floor(Math.log10(value)));

function textOf(raw: RawInputs): string {
  const [plan, question] = [planOf(raw), questionOf(raw)];
  return summaryOf(plan, question, { columns: 1000, advice: [] }) + detailsOf(plan, question, {});
}

test('a home with two replicas', () => {
  const standby = { lost: { bytes: 0, seconds: 0 }, addedWriteSec: 0.2 };
  expect(planOf({}).shortcomings).toEqual([]);
  expect(planOf({}).links).toEqual({
    topology: 'star',
    count: 2,
    rate: 1e9,
    limits: expect.arrayContaining([{ what: 'link', rate: 900e6 }]),
    averageRate: near(444.44e6),
    burstRate: near(722.22e6),
    siteRate: near(888.89e6),
    checkpointBytes: 900e9,
    times: { firstCopySec: near(1e6), catchUpSec: near(69_120), checkpointSec: expect.closeTo(1200.25) },
    failovers: [
      {
        mode: 'asynchronous',
        lost: { bytes: near(1.08e12), seconds: expect.closeTo(1200.25) },
        downSec: 900,
        addedWriteSec: 0,
      },
      { mode: 'synchronous', downSec: 900, ...standby },
      { mode: 'automatic', downSec: 8, ...standby },
    ],
  });
  expect(textOf({})).toContain('Each of the 2 links needs 3.56 Gbit/s on average, and 5.78 Gbit/s');
  expect(textOf({})).toContain('loses up to 1.08 TB, the writes of the last 20 minutes');
});

test('three sites that all write share the steady writes, and have no standby', () => {
  expect(planOf({ writers: 3 }).links).toMatchObject({
    topology: 'mesh',
    count: 3,
    averageRate: near(333.33e6),
    burstRate: near(611.11e6),
    siteRate: near(666.67e6),
    times: { firstCopySec: near(833_333), catchUpSec: near(43_200), checkpointSec: near(1059.07) },
    failovers: [{ mode: 'asynchronous', lost: { bytes: near(952.95e9) } }],
  });
  expect(planOf({ writers: 2, sites: 4 }).links?.count).toBe(5);
  expect(() => planOf({ writers: 4 })).toThrow('must not exceed the number of sites');
});

test('without checkpoints, one object is at risk', () => {
  const { links } = planOf({ checkpoint: '0B', 'object-size': '75MB' });
  expect(links?.burstRate).toBe(links?.averageRate);
  expect(links?.failovers[0]?.lost).toEqual({ bytes: near(127.5e6), seconds: near(0.35) });
});

test('the slowest link decides, and is a problem if it is too slow', () => {
  const slow = (link: string) => ({ sites: [{ name: 'a' }, { name: 'b', link }] });
  expect(planOf(slow('4Gbit/s')).shortcomings).toEqual([
    'a link of 4 Gbit/s takes 50 minutes for a checkpoint; 5.78 Gbit/s would deliver it in time',
  ]);
  expect(planOf(slow('1Gbit/s'))).toMatchObject({
    shortcomings: ['a link of 1 Gbit/s falls behind, because it needs 3.56 Gbit/s on average'],
    links: { times: undefined, failovers: [{ lost: undefined }, {}, {}] },
  });
  expect(textOf(slow('1Gbit/s'))).not.toMatch(/NaN|∞|undefined|-\d/);
});

/** Ten servers in each site have fast disks and networks, and the link is faster than all of them. */
const fast = {
  sites: 2,
  data: '100TB',
  growth: '0MB/s',
  churn: '0MB/s',
  servers: 10,
  copies: 2,
  'disk-speed': '2GB/s',
  network: '100Gbit/s',
  'server-replication': '1GB/s',
  link: '400Gbit/s',
};
const ample = { ...fast, 'memory-bytes': '1GiB', 'tcp-buffer': '32MiB' };

test.each([
  ['memory', 1.879e9, fast],
  ['tcp-buffer', 3.758e9, { ...fast, 'memory-bytes': '4GiB' }],
  ['servers', 7e9, ample],
  ['servers', 14e9, { ...ample, servers: 20 }],
  ['servers', 3.5e9, { ...ample, sites: 3 }],
  ['servers', 2.333e9, { ...ample, network: '8Gbit/s' }],
  ['round-trip', 4.698e9, { ...ample, 'round-trip': '400ms' }],
  ['memory', 0.9395e9, { ...fast, sites: 3, writers: 3 }],
  ['memory', 0.2684e9, { ...fast, servers: 1, data: '10TB' }],
  ['servers', 7e9, { ...fast, 'round-trip': '0ms' }],
])('the limit "%s" holds a fast link at %d bytes per second', (what, rate, raw) => {
  const { links } = planOf(raw);
  expect(links?.limits[0]).toEqual({ what, rate: near(rate) });
  expect((900e9 / rate / (links?.times?.checkpointSec ?? 0)).toFixed(1)).toBe('1.0');
});

test('sites that cannot fill their link are told all that they must change', () => {
  expect(planOf(fast).shortcomings).toEqual([]);
  expect(textOf(fast)).toContain(
    'cannot fill 400 Gbit/s, because the memory for blocks in flight limits replication to 16.7 Gbit/s; raise memory',
  );
  expect(planOf({ ...fast, 'checkpoint-within': '1min' }).shortcomings).toEqual([
    expect.stringMatching(/^the memory .* needs 133 Gbit.s to deliver a checkpoint in time; raise memory-bytes/),
    expect.stringMatching(/^the speed of the servers limits replication to 62.2 Gbit.s, .*; add servers/),
  ]);
  expect(planOf({ ...ample, churn: '8GB/s' })).toMatchObject({
    shortcomings: [expect.stringMatching(/^the speed of the servers .* on average; add servers/)],
    links: { times: undefined },
  });
});

test('all new data counts as traffic, and a single site has no links', () => {
  const usd = (raw: RawInputs) => planOf(raw).design.usdPerMonth;
  // 400 MB/s are 1,051,920 GB a month, and go to two sites.
  expect(usd({ 'traffic-cost': 0.01 }) - usd({})).toBeCloseTo(21_038.4);
  expect(planOf({ sites: 1 }).links).toBeUndefined();
});

/** This link carries 22.5 MB/s of data, and whole checkpoints would need 50 MB/s. */
const steps = {
  growth: '0MB/s',
  churn: '0MB/s',
  checkpoint: '15GB',
  'checkpoint-every': '5min',
  'checkpoint-saving': '96%',
  link: '200Mbit/s',
};

test('differences let a slow link keep up, but a failover still loses a whole checkpoint', () => {
  expect(planOf({ ...steps, 'checkpoint-saving': '0%' }).links?.times).toBeUndefined();
  expect(planOf(steps).links).toMatchObject({
    averageRate: near(2.2222e6),
    burstRate: near(2.2222e6),
    failovers: [{ lost: { bytes: 15e9 } }, {}, {}],
  });
  expect(textOf(steps)).toContain('Differences leave 600 MB of each checkpoint');
  const usd = (raw: RawInputs) => planOf({ ...steps, ...raw }).design.usdPerMonth;
  expect(usd({ 'traffic-cost': 0.01 }) - usd({})).toBeCloseTo(105.19);
});

test('differences are no faster than the encoder, and a fast link uses none', () => {
  expect(planOf(steps).links?.times).toMatchObject({ checkpointSec: near(75.25), catchUpSec: near(28_800) });
  expect(planOf({ ...steps, 'checkpoint-saving': '70%' }).links?.times?.checkpointSec).toBeCloseTo(200.25);
  expect(planOf({ ...steps, 'checkpoint-within': '1min' }).shortcomings).toEqual([
    expect.stringContaining('2.22 Gbit/s would deliver it in time'),
  ]);
  expect(planOf({ ...steps, 'checkpoint-every': '1min' }).links?.times).toBeUndefined();
  expect(planOf({ 'checkpoint-saving': '96%' }).links).toEqual(planOf({}).links);
  expect(textOf({ ...steps, link: '8Gbit/s' })).toContain('The saving is not counted');
});
