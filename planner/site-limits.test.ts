import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { maxNodes } from '../src/contracts/storage/ids.ts';
import { inRacks } from './capacity.ts';
import { planFor } from './plan.ts';
import { questionFrom, type RawInputs } from './question.ts';
import { maxServersInSite, siteLimitsOf } from './site-limits.ts';
import { summaryOf } from './summary.ts';

function shortcomingsOf(raw: RawInputs): string {
  return planFor(questionFrom([[raw, 'given']])).shortcomings.join('. ');
}

test('a site that needs more nodes than Copyset allows is reported', () => {
  expect(maxServersInSite).toBe(maxNodes);
  expect(shortcomingsOf({ data: '5PB', 'disks-per-server': 2 })).toContain('a site has at most 256');
});

test('a site that is larger than the simulated ones gets a warning', () => {
  expect(shortcomingsOf({ data: '1PB', servers: 100 })).toBe('');
  expect(shortcomingsOf({ data: '1PB', servers: 110 })).toContain('110 servers are untried');
});

test('the summary says when a catalog has more objects than were ever run', () => {
  const summaryFor = (objectSize: string) => {
    const question = questionFrom([[{ data: '100TB', 'object-size': objectSize }, 'given']]);
    return summaryOf(planFor(question), question, { columns: 200, advice: [] });
  };
  expect(summaryFor('1GB')).not.toContain('untried');
  expect(summaryFor('1MB')).toContain('objects are untried; the largest catalog that was run on PostgreSQL had 30');
});

test('many small writes overload the catalog, although disks and networks are idle', () => {
  const load = { data: '50TB', write: '1GB/s' };
  expect(shortcomingsOf(load)).toBe('');
  expect(shortcomingsOf({ ...load, 'object-size': '32KB' })).toContain('of the lock for commits');
});

test('fast disks and networks do not let one server write more than its main thread can', () => {
  const fast = { data: '10TB', servers: 1, 'disks-per-server': 12, 'disk-speed': '5GB/s', network: '400Gbit/s' };
  expect(shortcomingsOf({ ...fast, write: '500MB/s' })).toBe('');
  expect(shortcomingsOf({ ...fast, write: '3GB/s' })).toContain('overloaded: 3.0 times');
});

test('the design page has the numbers that the planner calculates', async () => {
  const text = await readFile(new URL('../docs/design/nodes.md', import.meta.url), 'utf8');
  const limitsAt = (nodes: number) => {
    const raw = { data: `${50 * nodes}TB`, read: `${nodes}GB/s`, write: `${250 * nodes}MB/s`, 'commit-latency': '2ms' };
    const [{ values }] = questionFrom([[raw, 'given']]).sites;
    return siteLimitsOf({ name: '', values, racks: inRacks(nodes, nodes / 10) }, 'PostgreSQL', values.data);
  };
  const sites = [10, 100, 1000].map(limitsAt);
  for (const [at, { what }] of limitsAt(10).entries()) {
    const cells = sites.map((limits) => `${(100 * (limits[at]?.share ?? 0)).toFixed(1)} %`);
    expect.soft(text.replaceAll('*', '')).toContain(`| ${what} | ${cells.join(' | ')} |`);
  }
});
