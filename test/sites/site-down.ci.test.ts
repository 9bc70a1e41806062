/** Follows the numbered steps of docs/operating/site-down.md. failover-pages.long.test.ts covers the other sections. */
import { expect, test } from 'vitest';
import { OperatedSites, patiently, readCommands } from './operated-sites.ts';

const unreplicated = 'step-13000/.metadata';

test('an operator loses a site, fails over, brings the site back and fails back', { timeout: 120_000 }, async () => {
  const runbook = await readCommands('site-down.md');
  await using sites = await OperatedSites.start();
  const follow = (step: number) => sites.runAll([...runbook].find(([title]) => title.startsWith(`${step}.`))?.[1]);
  await sites.put('east', 'early');
  await expect.poll(() => sites.has('west', 'early'), patiently).toBe(true);
  await sites.kill('west');
  await sites.put('east', unreplicated);
  await sites.kill('east');
  await sites.start('west');

  expect(await follow(1)).toContain('s3://runs: primary-replica, home east');
  const dryRun = await follow(2);
  expect(dryRun).toMatch(/Safe: everything that site east acknowledged before.*\n.*\n {2}Unknown: /);
  const refusal = await sites.run({ site: 'west', line: 'failover --from east' });
  expect(refusal).toEqual({ code: 3, text: expect.stringContaining('  copyset failover --from east --force\n') });
  expect(await sites.bucket('west')).toMatchObject({ home: 'east' });
  const partly = await sites.run({ site: 'west', line: 'failover missing runs --dry-run --json' });
  expect(partly.code).toBe(3);
  expect(JSON.parse(partly.text.split('\n')[0] ?? '').buckets).toMatchObject([
    { bucket: 'missing', result: 'failed' },
    { bucket: 'runs', result: 'previewed', kind: 'forced', isLossless: false },
  ]);

  expect(await follow(3)).toContain('copyset bucket rejoin runs');
  await sites.put('west', 'late');
  await sites.runAll([{ site: 'west', line: 'site invite north' }]);

  await expect.poll(() => sites.bucket('west'), patiently).toMatchObject({ links: [{ state: 'unreachable' }] });

  await sites.start('east');
  await sites.until('east', 'stopped');
  expect(await follow(5)).toContain('`copyset unreplicated`');
  expect(await sites.has('east', unreplicated)).toBe(false);
  const metrics = async () => (await fetch(`${sites.addresses('east').metrics}/metrics`)).text();
  await expect.poll(metrics, patiently).toContain('copyset_unreplicated_versions{bucket="runs.unreplicated"} 1\n');
  expect(await follow(6)).toContain(unreplicated);
  expect(await follow(7)).toContain('No write was lost');

  await sites.put('east', 'last');
  for (const key of ['early', unreplicated, 'late', 'last'])
    await expect.poll(() => Promise.all([sites.has('east', key), sites.has('west', key)])).toEqual([true, true]);
  await expect.poll(() => sites.run({ site: 'east', line: 'status' }), patiently).toMatchObject({ code: 0 });
  expect(await sites.bucket('west')).toMatchObject({ home: 'east' });
});
