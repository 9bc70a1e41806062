/** The worst case for a protected pair. protected-buckets.virtual.nightly.test.ts has the other stories. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { ofEast, patiently, rolesAt, startPair } from './protected-pair.ts';

const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});

test('after the loss of a site, a bucket that a job has created works, and a key can be revoked', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  const { accessKeyId } = await east.admin.createKey({ name: 'job', policy });
  await east.client.createBucket('made-by-job');
  expect(await rolesAt(east, 'made-by-job')).toBe(ofEast);
  await east.client.put('made-by-job', 'key', Buffer.from('data'));
  await east.admin.addEdge({ name: 'gpu', buckets: ['made-by-job'] });
  await sleep(3_000);
  await east.machine.killPrograms();

  await expect.poll(() => rolesAt(west, 'made-by-job'), patiently).toMatch(/^home west/);
  expect((await west.client.get('made-by-job', 'key'))?.body.toString()).toBe('data');
  await expect.poll(() => west.admin.listSites({}), { ...patiently, timeout: 10_000 }).toMatchObject({ home: 'west' });
  await west.admin.createKey({ name: 'later', policy });
  const edges = async () => (await west.admin.status({})).edges?.map(({ name }) => name);
  await expect.poll(edges, { ...patiently, timeout: 90_000 }).toEqual(['gpu']);
  await expect(west.admin.removeKey({ accessKeyId })).rejects.toThrow('site east may still honor');

  await east.start();
  await expect.poll(() => rolesAt(east, 'made-by-job'), patiently).toBe('home west, standby east ready, automatic');
  expect(await east.admin.listSites({})).toMatchObject({ home: 'west', formerHome: 'east' });
  expect(await east.admin.listKeys({})).toMatchObject([{ name: 'later' }]);
});
