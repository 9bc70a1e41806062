/** A replica that cannot learn whether a bucket is still public stops serving it to strangers. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { hourMs } from '../../../src/base/units.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { startEdge, startSite, untilInSync } from '../../support/machine-sites.ts';
import { leap } from '../../virtual/scheduler.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { allow, publicPolicy } from '../hub/read-requests.ts';

async function publishAtTwoSites(network: VirtualNetwork) {
  const sites = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  const [a, b] = [sites[0].nodes[0], sites[1].nodes[0]];
  await joinGroup(...sites);
  await a.client.createBucket('bucket');
  await a.client.ask({ method: 'PUT', target: '/bucket/key', body: Buffer.from('public') });
  const body = Buffer.from(publicPolicy(allow('s3:GetObject', '*')));
  await a.client.ask({ method: 'PUT', target: '/bucket?policy=', body });
  await a.admin.replicateBucket({ bucket: 'bucket', sites: ['b'] });
  await untilInSync(sites, 'bucket');
  return { a, b };
}

function statusesOfStranger({ endpoint }: { readonly endpoint: string }): Promise<number[]> {
  const paths = ['/bucket/key', '/_hf/bucket/api/models/team/absent'];
  return Promise.all(paths.map(async (path) => (await fetch(endpoint + path)).status));
}

test('a replica that is a day behind leaves strangers to the home, and still serves access keys', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await publishAtTwoSites(network);
  const statuses = () => statusesOfStranger(b.target);
  const served = await statuses();
  expect(served).toEqual([200, 404]);
  const restartAfter = async (ms: number) => {
    await b.stop();
    leap(ms);
    await b.start();
  };
  await a.stop();

  await restartAfter(23 * hourMs);
  expect(await statuses()).toEqual(served);
  await restartAfter(2 * hourMs);
  expect(await statuses()).toEqual([503, 503]);
  expect(String((await b.client.get('bucket', 'key'))?.body)).toBe('public');

  await a.start();
  await expect.poll(statuses, { timeout: 120_000 }).toEqual(served);
});

test('an edge behind that replica refuses strangers too, although its own link works', async () => {
  await using network = new VirtualNetwork();
  const { a, b } = await publishAtTwoSites(network);
  const { token } = await b.admin.addEdge({ name: 'far', buckets: ['bucket'] });
  const edge = await startEdge(await network.add('far'), token);
  const statuses = () => statusesOfStranger(edge.target);
  const restartReplicaAfter = async (ms: number) => {
    await b.stop();
    leap(ms);
    await b.start();
    await sleep(60_000);
    expect(await edge.admin.statusAtEdge({})).toMatchObject({ state: 'connected' });
  };
  await expect.poll(statuses, { timeout: 60_000 }).toEqual([200, 404]);
  await a.stop();

  await restartReplicaAfter(23 * hourMs);
  expect(await statuses()).toEqual([200, 404]);
  await restartReplicaAfter(2 * hourMs);
  expect(await statuses()).toEqual([503, 503]);

  await a.start();
  await expect.poll(statuses, { timeout: 120_000 }).toEqual([200, 404]);
});
