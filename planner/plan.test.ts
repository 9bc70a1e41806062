import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { disksOf, rawBytesOf, serversOf } from './capacity.ts';
import { jsonOf } from './details.ts';
import { sumOf } from './model/math.ts';
import { fitsExistingServers, planFor } from './plan.ts';
import { questionFrom, type RawInputs } from './question.ts';
import { summaryOf } from './summary.ts';

function planOf(raw: RawInputs) {
  return planFor(questionFrom([[raw, 'given']]));
}

const hardware = fc.record({
  data: fc.integer({ min: 1, max: 500 }).map((size) => `${size}TB`),
  growth: fc.integer({ min: 0, max: 100 }).map((percent) => `${percent}%/year`),
  disk: fc.constantFrom('8TB', '20TB'),
  'disks-per-server': fc.integer({ min: 1, max: 24 }),
  copies: fc.integer({ min: 2, max: 4 }),
  survive: fc.constantFrom('disk', 'server', 'rack', 'site'),
});

const rounding = 1 + 1e-9;

test('what it recommends has space for all copies, before and after the failure of the largest part', async () => {
  await fc.assert(
    fc.property(hardware, (raw) => {
      const { design, fill, failures } = planOf(raw);
      for (const site of design.sites) {
        const { data, growth, period, disksPerServer, disk } = site.values;
        const copied = (data + growth * period) * raw.copies;
        const lostDisks = { disk: 1, server: disksPerServer, rack: Math.max(...site.racks) * disksPerServer, site: 0 };
        expect(copied).toBeLessThanOrEqual(0.85 * rawBytesOf(site) * rounding);
        expect(copied).toBeLessThanOrEqual(0.95 * (disksOf(site) - lostDisks[raw.survive]) * disk * rounding);
      }
      expect(fill.atEnd).toBeLessThanOrEqual(0.85 * rounding);
      expect(failures.find(({ level }) => level === raw.survive)?.reads).toBe('continue');
    }),
  );
});

test('the copies of a storage engine below the volumes take disks, but do not count as ours', () => {
  const usual = { data: '100TB', growth: '0%/year', disk: '8TB', copies: 2 };
  const question = questionFrom([[{ ...usual, 'engine-copies': 3 }, 'given']]);
  const plan = planFor(question);
  expect(plan.design.redundancy).toBe(2);
  expect(sumOf(plan.design.sites, rawBytesOf)).toBeGreaterThan(600e12);
  expect(plan.fill.atEnd).toBeLessThanOrEqual(0.85 * rounding);
  expect(summaryOf(plan, question, { columns: 1000, advice: [] })).toContain('2 copies of 100 TB (600 TB with');
});

test("a server's memory counts its share of the indexes, and all of etcd unless the catalog is in PostgreSQL", () => {
  const site = { growth: '0%/year', copies: 3, servers: 6, 'object-size': '1MB' };
  const { memory } = planOf({ ...site, data: '10TB' });
  expect(memory).toMatchObject({ indexBytes: 400e6, threads: 16 });
  expect(memory.etcdBytes).toBeGreaterThan(3e9);
  expect(memory.advisedBytes).toBeGreaterThan(1.5 * (memory.indexBytes + memory.etcdBytes));
  expect(planOf({ ...site, data: '20TB' }).memory).toMatchObject({ indexBytes: 800e6, etcdBytes: 0 });
  // Each of these million objects has two blocks.
  expect(planOf({ ...site, data: '10TB', 'object-size': '10MB' }).memory.indexBytes).toBe(80e6);
});

test('more data never takes fewer disks', async () => {
  const disksFor = (raw: RawInputs) => sumOf(planOf(raw).design.sites, disksOf);
  await fc.assert(
    fc.property(hardware, (raw) => {
      expect(disksFor({ ...raw, data: `${2 * Number.parseInt(raw.data, 10)}TB` })).toBeGreaterThanOrEqual(
        disksFor(raw),
      );
    }),
  );
});

test('one server fewer is not enough, in any number of racks', async () => {
  const large = fc.record({ data: fc.integer({ min: 100, max: 3000 }).map((size) => `${size}TB`) });
  await fc.assert(
    fc.property(hardware, large, (small, { data }) => {
      const raw = { ...small, data, 'disks-per-server': 12, survive: 'rack', 'min-servers-per-rack': 1 };
      const servers = sumOf(planOf(raw).design.sites, serversOf) - 1;
      for (let racks = raw.copies + 1; racks <= servers; racks++)
        expect(fitsExistingServers(questionFrom([[{ ...raw, servers, racks }, 'given']])), `${racks} racks`).toBe(
          false,
        );
    }),
    { numRuns: 20 },
  );
});

test('the summary says how many servers it takes in fewer and in more racks', () => {
  const question = questionFrom([[{ data: '800TB', copies: 3 }, 'given']]);
  const summary = summaryOf(planFor(question), question, { columns: 1000, advice: [] });
  expect(summary).toMatch(/^You need 18 servers in 6 racks.* 20 servers in 4 racks or 16 servers in 16 racks/s);
});

test('every number is finite: what is overloaded or too small says how much', async () => {
  const existing = fc.record({ servers: fc.integer({ min: 10, max: 100 }), racks: fc.integer({ min: 1, max: 10 }) });
  await fc.assert(
    fc.property(hardware, existing, fc.integer({ min: 1, max: 100 }), (raw, there, load) => {
      const question = questionFrom([[{ ...raw, ...there, read: `${load}GB/s` }, 'given']]);
      const json = JSON.stringify(jsonOf(planFor(question), question, {}), (key, value: unknown) =>
        key !== 'reachedInSec' && typeof value === 'number' && !Number.isFinite(value) ? `not finite: ${key}` : value,
      );
      expect(json).not.toContain('not finite');
    }),
    { numRuns: 30 },
  );
});

/** docs/planner/questions.md calculates these by hand. */
test.each<[string, RawInputs, object]>([
  [
    '3 PB of checkpoints',
    { data: '3PB', growth: '2TB/day', disk: '20TB', 'disks-per-server': 12, copies: 3 },
    { servers: 64, racks: 7, today: 0.59, atEnd: 0.73 },
  ],
  [
    'a workstation',
    { data: '6TB', growth: '5GB/day', disk: '8TB', 'disks-per-server': 4, servers: 1 },
    { servers: 1, racks: 1, today: 0.38, atEnd: 0.49 },
  ],
  [
    'a lab',
    { data: '120TB', growth: '100GB/day', disk: '16TB', 'disks-per-server': 8, servers: 5, copies: 3 },
    { servers: 5, racks: 1, today: 0.56, atEnd: 0.74 },
  ],
  [
    'two regions',
    { data: '80TB', growth: '100GB/day', disk: '7.5TB', 'disks-per-server': 4, sites: 2, racks: 3 },
    { servers: 30, racks: 6, today: 0.36, atEnd: 0.53 },
  ],
])('answers as calculated by hand: %s', (_, raw, expected) => {
  const { design, fill, shortcomings } = planOf(raw);
  const rounded = (share: number) => Math.round(100 * share) / 100;
  expect(shortcomings).toEqual([]);
  expect({
    servers: sumOf(design.sites, serversOf),
    racks: sumOf(design.sites, ({ racks }) => racks.length),
    today: rounded(fill.today),
    atEnd: rounded(fill.atEnd),
  }).toEqual(expected);
});

test('says what hardware that is there lacks', () => {
  const site = { disk: '20TB', 'disks-per-server': 12 };
  const lacking = (raw: RawInputs) => planOf({ ...site, ...raw }).shortcomings.join();
  expect(lacking({ data: '3PB', servers: 24, copies: 2 })).toMatch(/^2 copies of 3.9 PB do not fit on 24 servers/);
  expect(lacking({ data: '100TB', servers: 5, read: '100GB/s' })).toBe(
    'overloaded: 12.8 times the capacity of 5 servers',
  );
  expect(lacking({ data: '9TB', servers: 5, copies: 3, survive: 'rack' })).toBe(
    '5 servers in 1 rack cannot keep 3 copies apart',
  );
});

test('the summary compares with a design that is as safe, and with one that is less safe', () => {
  const summaryWith = (copies: number) => {
    const question = questionFrom([[{ data: '500TB', copies }, 'given']]);
    return summaryOf(planFor(question), question, { columns: 1000, advice: [] });
  };
  expect(summaryWith(5)).toMatch(/ 4 cost \d+ % less and are about as safe\./);
  expect(summaryWith(3)).toMatch(/ 2 cost \d+ % less, but lose data once in \d+ years\./);
});
