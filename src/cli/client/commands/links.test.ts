import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { link, linkNowMs as nowMs } from '../../../../test/support/admin-data.ts';
import { describeBuckets, describeLinks } from './links.ts';

beforeAll(() => void vi.stubEnv('TZ', 'UTC'));
afterAll(() => void vi.unstubAllEnvs());

const brief = { showsDetails: false, nowMs };

test('each link says what is durable, and never rounds the time up', () => {
  const links = [
    link('models', { watermarkMs: nowMs - 1 }),
    link('runs', { state: 'unreachable', watermarkMs: nowMs - 86_400_000, pendingChanges: 3, pendingBytes: 2048 }),
    link('new', { state: 'scanning', watermarkMs: undefined }),
  ];
  expect(describeLinks(links, brief)).toEqual([
    's3://models, a → b: in sync; everything written before 14:02:07 UTC is durable in site b',
    expect.stringContaining('unreachable, 3 changes pending (2.0 KiB); everything written before 2026-03-01 14:02:08'),
    's3://new, a → b: scanning; no complete copy is confirmed in site b',
  ]);
});

test('100 buckets share one line, which claims only what holds for all of them', () => {
  const links = Array.from({ length: 99 }, (_, at) => link(`b${at}`, {}));
  const late = link('late', { state: 'catching-up', watermarkMs: nowMs - 60_000 });
  expect(describeLinks([...links, late], brief)).toEqual([
    '100 buckets, a → b: 1 catching up, 99 in sync; everything written before 14:01:08 UTC is durable in site b',
  ]);
  expect(describeLinks([...links, link('new', { watermarkMs: undefined })], brief)[0]).not.toContain('durable');
  expect(describeLinks([...links, late], { showsDetails: true, nowMs })).toHaveLength(100);
});

test('a shared line adds up what differences have saved', () => {
  const links = Array.from({ length: 100 }, (_, at) => link(`b${at}`, at < 3 ? { savedBytes: 1024 } : {}));
  expect(describeLinks(links, brief)).toEqual([expect.stringMatching(/site b; 3.0 KiB saved by differences$/)]);
});

test('buckets with the same settings share a line, and a standby that is not ready stands out', () => {
  const plain = Array.from({ length: 4 }, (_, at) => link(`b${at}`, {}));
  const standby = { site: 'b', state: 'behind' } as const;
  expect(describeBuckets([...plain, { ...link('runs', {}), standby, failsOverAutomatically: true }], false)).toEqual([
    '4 buckets: primary-replica, home a, epoch 0',
    's3://runs: primary-replica, home a, epoch 0, standby b (NOT READY), automatic failover',
  ]);
});

test('a writer shows the links over which it receives only if they do not work', () => {
  const ends = [{}, { to: 'c' }, { from: 'b', to: 'a' }, { from: 'c', to: 'a', state: 'stopped' }] as const;
  const mesh = { ...link('m', {}), writers: ['a', 'b', 'c'], links: ends.flatMap((each) => link('m', each).links) };
  const pairs = (showsDetails: boolean) =>
    describeLinks([mesh], { showsDetails, nowMs, self: 'a' }).map((line) => /. → ./.exec(line)?.[0]);
  expect(pairs(false)).toEqual(['a → b', 'a → c', 'c → a']);
  expect(pairs(true)).toHaveLength(4);
});
