/** A site that cannot show that it is current grants no lock. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { fenceOf, locksAt } from '../../clients/locks/support.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, startSite, untilInSync } from '../../support/machine-sites.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const bucket = 'models';

async function increment(node: SiteNode): Promise<void> {
  await using lock = await locksAt(node.target).acquire(bucket, 'counter', { waitMs: 300_000 });
  const body = Buffer.from(String(Number((await node.client.get(bucket, 'counter'))?.body ?? 0) + 1));
  const put = { method: 'PUT', target: `/${bucket}/counter`, headers: fenceOf(lock), body };
  expect((await node.client.ask(put)).status).toBe(200);
}

test('a replica grants no lock while a checkpoint fills its link, and does not keep it from others', async () => {
  await using network = new VirtualNetwork();
  const sites = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  const [a, b] = [sites[0].nodes[0], sites[1].nodes[0]];
  await joinGroup(...sites);
  await a.client.createBucket(bucket);
  await a.admin.replicateBucket({ bucket, sites: ['b'] });
  await untilInSync(sites, bucket);
  await a.admin.limitSite({ name: 'b', bytesPerSecond: 32 * KiB });
  await sleep(2_000);
  await a.client.ask({ method: 'PUT', target: `/${bucket}/step-1`, body: randomBytes(2 * MiB) });
  await increment(a);

  const ask = (node: SiteNode, name: string) =>
    node.client.ask({ method: 'POST', target: `/${bucket}/${name}?copyset-lock=` });
  const refusal = await ask(b, 'first');
  expect([refusal.status, String(refusal.body)]).toEqual([503, expect.stringContaining('has yet to catch up')]);
  expect([(await ask(b, 'second')).status, (await ask(a, 'second')).status]).toEqual([503, 200]);

  await increment(b);
  expect(String((await a.client.get(bucket, 'counter'))?.body)).toBe('2');
});

test('a replica with --reads latest grants locks during its scan, and behind a full link', async () => {
  await using network = new VirtualNetwork();
  const sites = await Promise.all([startSite(network, { name: 'a' }), startSite(network, { name: 'b' })]);
  const [a, b] = [sites[0].nodes[0], sites[1].nodes[0]];
  await joinGroup(...sites);
  await a.client.createBucket(bucket);
  await a.admin.limitSite({ name: 'b', bytesPerSecond: 32 * KiB });
  await sleep(2_000);
  const fillLink = (key: string) =>
    a.client.ask({ method: 'PUT', target: `/${bucket}/${key}`, body: randomBytes(MiB) });
  const ask = (name: string) => b.client.ask({ method: 'POST', target: `/${bucket}/${name}?copyset-lock=` });
  await fillLink('step-1');
  await increment(a);
  await a.admin.replicateBucket({ bucket, sites: ['b'], readsLatest: true });
  await sleep(2_000);
  expect((await ask('during-scan')).status).toBe(200);
  await increment(b);
  expect(String((await a.client.get(bucket, 'counter'))?.body)).toBe('2');

  await sleep(60_000);
  await untilInSync(sites, bucket);
  await fillLink('step-2');
  await increment(a);
  expect((await ask('behind')).status).toBe(200);
  // The read may be refused, but it must not return the old value.
  const read = await b.client.ask({ method: 'GET', target: `/${bucket}/counter` });
  expect(['3', 503]).toContain(read.status === 200 ? String(read.body) : read.status);
});
