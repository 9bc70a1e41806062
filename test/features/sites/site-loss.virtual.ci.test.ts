/** How soon `status` at both ends of a link says that the other end is gone. */

import { expect, test } from 'vitest';
import { joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, startSite } from '../../support/machine-sites.ts';
import { isWhole } from '../../support/whole.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'runs';
const patiently = { timeout: 30_000, interval: 250 };

async function verdictOf(node: SiteNode): Promise<string> {
  const { safety, replication = [] } = await node.admin.status({});
  return `${isWhole(safety) ? 'whole' : safety}, ${replication[0]?.links[0]?.state}`;
}

test('a site that has stopped is reported at once, and a black hole within ten seconds', async () => {
  await using network = new VirtualNetwork();
  const sites = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  const [a, b] = [sites[0].nodes[0], sites[1].nodes[0]];
  const verdicts = () => Promise.all([a, b].map(verdictOf));
  const [healthy, cut] = ['whole, in-sync', 'degraded, unreachable'];
  await joinGroup(...sites);
  await a.client.createBucket(bucket);
  await a.admin.replicateBucket({ bucket, sites: ['b'], standby: 'b' });
  await expect.poll(verdicts, patiently).toEqual([healthy, healthy]);

  await b.stop();
  expect(await verdictOf(a)).toBe(cut);
  expect((await a.admin.status({})).problems[0]).toContain('Writes to s3://runs fail, because it is the standby');
  await b.start();
  await expect.poll(verdicts, patiently).toEqual([healthy, healthy]);

  await a.stop();
  expect(await verdictOf(b)).toBe(cut);
  await a.start();
  await expect.poll(verdicts, patiently).toEqual([healthy, healthy]);

  await network.cut([a.machine], [b.machine]);
  await expect.poll(verdicts, { ...patiently, timeout: 10_000 }).toEqual([cut, cut]);
});
