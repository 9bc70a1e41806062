/** How soon `status` at both ends of a link says that the other end is gone. */
import { expect, test } from 'vitest';
import type { TestSite } from '../../support/joined-sites.ts';
import { startBehindProxy } from '../../support/proxied-site.ts';

const bucket = 'runs';
const patiently = { timeout: 30_000, interval: 250 };

async function verdictOf(site: TestSite): Promise<string> {
  const { safety, replication = [] } = await site.admin.status({});
  return `${safety}, ${replication[0]?.links[0]?.state}`;
}

test('a site that has stopped is reported at once, and a black hole within ten seconds', async () => {
  await using running = new AsyncDisposableStack();
  const [a, b] = [await startBehindProxy(running, 'a'), await startBehindProxy(running, 'b')];
  const verdicts = () => Promise.all([a.site, b.site].map(verdictOf));
  const [healthy, cut] = ['safe, in-sync', 'degraded, unreachable'];
  await a.site.admit(b.site);
  await a.site.client().createBucket({ Bucket: bucket });
  await a.site.admin.replicateBucket({ bucket, sites: ['b'], standby: 'b' });
  await expect.poll(verdicts, patiently).toEqual([healthy, healthy]);

  await b.site.stop();
  expect(await verdictOf(a.site)).toBe(cut);
  expect((await a.site.admin.status({})).problems[0]).toContain('Writes to s3://runs fail, because it is the standby');
  await b.site.start();
  await expect.poll(verdicts, patiently).toEqual([healthy, healthy]);

  await a.site.stop();
  expect(await verdictOf(b.site)).toBe(cut);
  await a.site.start();
  await expect.poll(verdicts, patiently).toEqual([healthy, healthy]);

  for (const { proxy } of [a, b]) proxy.blackhole();
  await expect.poll(verdicts, { ...patiently, timeout: 10_000 }).toEqual([cut, cut]);
});
