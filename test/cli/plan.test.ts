import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { S3Client } from '../support/client.ts';
import { TestSite } from '../support/joined-sites.ts';
import { runHere } from '../support/run-command.ts';

let folder: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-plan-'));
});

afterAll(async () => {
  await rm(folder, { recursive: true });
});

test('answers in one command how many servers are needed, the answer first', async () => {
  const { code, out, err } = await runHere('plan', '--data', '500TB', '--copies', '3', '--survive', 'rack');
  expect([code, err]).toEqual([0, '']);
  expect(out).toMatch(/^You need 12 servers in 4 racks \(144 disks, 2.88 PB\), about [\d,]+ USD a month\.\n/);
});

test('says how much existing servers hold when no data is given', async () => {
  const { code, out } = await runHere('plan', '--servers', '4', '--disks-per-server', '24', '--disk', '16TB');
  expect(code).toBe(0);
  expect(out).toMatch(/^Your hardware holds 278 TB and what comes in 1 year: 4 servers/);
});

test('reads a file of sites, exits with 3 when their hardware is not enough, and draws', async () => {
  const path = join(folder, 'sites.yaml');
  await writeFile(path, 'data: 90TB\ndisk: 20TB\nsites:\n  - { name: a, servers: 9 }\n  - { name: b, servers: 2 }\n');
  const { code, out } = await runHere('plan', path, '--json', '--out', join(folder, 'plots'));
  const plan = JSON.parse(out) as { shortcomings: string[]; sites: { name: string; servers: number }[] };
  expect(code).toBe(3);
  expect(plan.shortcomings).toEqual([expect.stringMatching(/^b: /)]);
  expect(plan.sites).toMatchObject([{ name: 'a', servers: 9 }, { name: 'b' }]);
  expect(await readFile(join(folder, 'plots', 'fill.svg'), 'utf8')).toContain('Months from now');
});

test('plans with what a running store holds, and advises on it', async () => {
  await using site = await TestSite.start('main', { volumes: 4, replicas: 3 });
  using client = new S3Client({ ...site.server.credentials, endpoint: site.server.endpoint });
  await client.createBucket('data');
  await client.put('data', 'object', Buffer.alloc(3_000_000, 'copyset'));
  const { code, out, err } = await runHere('plan', '--live', '--json', '--dir', site.directory);
  expect([code, err]).toEqual([0, '']);
  const plan = JSON.parse(out) as { inputs: Record<string, object>; copies: number; disks: number; advice: string[] };
  expect(plan).toMatchObject({ copies: 3, disks: 4, inputs: { data: { value: '3 MB', source: 'measured' } } });
  expect(plan.advice.join()).toContain('4 of them share one disk');
});

test('compares protocols by the mathematical model', async () => {
  const { code, out } = await runHere('plan', 'model', '--set', 'N=7,M=5,D=40ms', '--json');
  expect(code).toBe(0);
  expect(JSON.parse(out)).toMatchObject({ parameters: { N: 7, M: 5, D: 0.04 }, chosen: 'quorum' });
});

test.each([
  [['plan'], /--data 500TB/],
  [['plan', '--data', 'much'], /3PB or 500GB/],
  [['plan', '--data', '1PB', '--set', 'colour=red'], /plan --details/],
  [['plan', '--data', '1TB', '--servers', '3', '--racks', '5'], /3 servers cannot fill 5 racks/],
  [['plan', 'missing.yaml'], /cannot read missing.yaml/],
])('%j is refused with a way out', async (args, message) => {
  const { code, err } = await runHere(...args);
  expect(code).toBe(2);
  expect(err).toMatch(message);
});
