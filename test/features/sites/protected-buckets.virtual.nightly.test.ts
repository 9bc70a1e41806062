/** How a protected pair treats old, new and deleted buckets, and when the group's home moves. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { command, joinGroup } from '../../support/linked-sites.ts';
import { type SiteNode, startSite, watchingLogs } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { ofEast, ofWest, patiently, rolesAt, startPair, statusOf } from './protected-pair.ts';

const data = Buffer.from('data');
const afterAMinute = { ...patiently, timeout: 100_000 };

async function copyset({ dir }: SiteNode, line: string): Promise<string> {
  const { out, err } = await runWithText(line.split(' '), { COPYSET_DIR: dir });
  return (out + err).replaceAll(/\s+/g, ' ');
}

const homeAt = async ({ admin }: SiteNode) => (await admin.listSites({})).home;
const issuesAt = async ({ admin }: SiteNode) => (await admin.status({})).issues.map(({ code }) => code);

test('the buckets of both sites get a standby, unless they opt out', async () => {
  await using network = new VirtualNetwork();
  const { east, west, sites, protect } = await startPair(network, { catalog: 'etcd', nodes: 3 });
  for (const bucket of ['old', 'copied', 'scratch', 'shared', 'strict']) await east.client.createBucket(bucket);
  await west.client.createBucket('western');
  await east.admin.replicateBucket({ bucket: 'copied', sites: ['west'] });
  await east.admin.replicateBucket({ bucket: 'shared', sites: ['west'], isMultiPrimary: true });
  await east.admin.replicateBucket({ bucket: 'strict', sites: ['west'], standby: 'west' });
  await copyset(east, 'bucket replicate scratch --stop');
  expect(await copyset(west, 'site protect')).toContain('Run the command at site east');
  await protect();
  const roles = () => Promise.all(['old', 'copied', 'western', 'scratch'].map((bucket) => rolesAt(west, bucket)));
  await expect.poll(roles, patiently).toEqual([ofEast, ofEast, ofEast, undefined]);
  await expect.poll(() => rolesAt(west, 'strict'), patiently).toBe(ofEast);
  const waiting = (await east.admin.listReplication()).filter(({ keepsLostStandby }) => keepsLostStandby);
  expect(waiting.map(({ bucket }) => bucket)).toEqual(['strict']);
  for (const [at, node] of sites[0].nodes.entries()) {
    await Promise.all([node.client.createBucket(`new-${at}`), east.client.createBucket(`new-${at}`)]);
    expect(await rolesAt(node, `new-${at}`)).toBe(ofEast);
  }

  await copyset(east, 'bucket replicate copied --standby none --force');
  await sleep(10_000);
  expect(await rolesAt(east, 'copied')).toBe('home east, standby none');
  expect(await statusOf(east, 'DELETE', 'copied')).toBe(409);
  expect(await copyset(east, 'status')).toContain(
    'protect each other, except for s3://copied, s3://scratch, s3://shared',
  );
  expect(await copyset(west, 'site ls')).toMatch(/PROTECTED BY .* east \(home, active\) connected .* west /);
  await copyset(east, 'bucket replicate copied --standby west --failover automatic');
  expect((await east.admin.status({})).optedOut).toEqual(['scratch', 'shared']);

  expect(await copyset(east, 'site protect --stop')).toContain('add --force');
  await copyset(east, 'site protect --stop --force');
  await east.client.createBucket('later');
  expect([await rolesAt(east, 'later'), await rolesAt(east, 'old')]).toEqual([undefined, ofEast]);
});

test('a client deletes a protected bucket in either site, and creates it again at once', async () => {
  await using network = new VirtualNetwork();
  const { east, west, sites, protect } = await startPair(network);
  await protect();
  await watchingLogs(sites, {}, async () => {
    for (const [creator, deleter] of [
      [east, east],
      [east, west],
      [west, west],
      [east, east],
    ] as const) {
      await creator.client.createBucket('temporary');
      await expect.poll(() => rolesAt(creator, 'temporary'), patiently).toBe(ofEast);
      await deleter.client.put('temporary', 'key', data);
      expect(await statusOf(deleter, 'DELETE', 'temporary')).toBe(409);
      await deleter.client.delete('temporary', 'key');
      expect(await statusOf(deleter, 'DELETE', 'temporary')).toBe(204);
      for (const node of [east, west]) expect(await statusOf(node, 'HEAD', 'temporary')).toBe(404);
    }
    await sleep(20_000);
    for (const node of [east, west]) expect([await node.admin.listBuckets({}), await issuesAt(node)]).toEqual([[], []]);
  });
});

test('a protected bucket is not deleted before its locks have ended', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  await east.client.createBucket('locked');
  expect(await statusOf(east, 'POST', 'locked/job?copyset-lock&ttl=10')).toBe(200);
  for (const node of [east, west]) expect(await statusOf(node, 'DELETE', 'locked')).toBe(409);
  await sleep(12_000);
  expect(await statusOf(west, 'DELETE', 'locked')).toBe(204);
});

test('of a write and a deletion that race, exactly one succeeds', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  const outcomes = new Set<string>();
  for (let leadMs = -10; leadMs <= 20; leadMs++) {
    const bucket = `race-${leadMs + 10}`;
    await east.client.createBucket(bucket);
    const write = () => east.client.ask({ method: 'PUT', target: `/${bucket}/key`, body: data });
    const writing = sleep(Math.max(0, -leadMs)).then(write);
    const isDeleted = (await sleep(Math.max(0, leadMs)).then(() => statusOf(east, 'DELETE', bucket))) === 204;
    const isWritten = (await writing).status === 200;
    outcomes.add(`deleted ${isDeleted}, written ${isWritten}`);
    expect(await statusOf(west, 'GET', `${bucket}/key`)).toBe(isWritten ? 200 : 404);
  }
  expect([...outcomes].sort()).toEqual(['deleted false, written true', 'deleted true, written false']);
});

test.each(['the link is cut', 'the home is lost'])('if %s during deletions, both sites agree later', async (fault) => {
  await using network = new VirtualNetwork();
  const { east, west, sites, protect } = await startPair(network);
  await protect();
  const buckets = Array.from({ length: 24 }, (_, at) => `doomed-${at}`);
  await Promise.all(buckets.map((bucket) => east.client.createBucket(bucket)));
  await expect.poll(() => rolesAt(west, 'doomed-0'), patiently).toBe(ofEast);
  // The deletions begin one after the other, so the fault meets each step of the protocol.
  const answers: Promise<number>[] = [];
  for (const bucket of buckets) {
    answers.push(statusOf(east, 'DELETE', bucket).catch(() => 503));
    await sleep(answers.length < 3 ? 100 : 1);
  }
  await (fault === 'the link is cut' ? network.cut([east.machine], [west.machine]) : east.machine.killPrograms());
  const statuses = await Promise.all(answers);
  // The active site finishes its deletions alone.
  expect(new Set(statuses)).toEqual(new Set(fault === 'the link is cut' ? [204] : [204, 503]));
  await sleep(30_000);
  // A job goes on in west. It creates its buckets again, and writes to them.
  if (fault === 'the home is lost')
    await Promise.all(
      buckets.map((bucket) => west.client.createBucket(bucket).then(() => west.client.put(bucket, 'key', data))),
    );
  await (fault === 'the link is cut' ? network.heal() : east.start());

  await watchingLogs(sites, {}, async () => {
    const stateOf = async (bucket: string) => {
      const { status } = await east.client.ask({ method: 'PUT', target: `/${bucket}/later`, body: data });
      return `${status}: ${await rolesAt(east, bucket)}; ${await rolesAt(west, bucket)}`;
    };
    const states = async () => new Set(await Promise.all(buckets.map(stateOf)));
    const expected = fault === 'the link is cut' ? '404: undefined; undefined' : `200: ${ofWest}; ${ofWest}`;
    await expect.poll(states, { ...patiently, interval: 3_000 }).toEqual(new Set([expected]));
    for (const bucket of buckets) {
      if (fault === 'the home is lost') expect(await statusOf(east, 'GET', `${bucket}/key`)).toBe(200);
      else expect(await statusOf(west, 'HEAD', bucket)).toBe(404);
    }
  });
});

test("the group's home stays in a cut between living sites, and moves if it is lost without a bucket", async () => {
  await using network = new VirtualNetwork();
  const { east, west, arbiter, protect } = await startPair(network);
  await protect();
  await network.cut([east.machine], [west.machine]);
  await sleep(100_000);
  // West does not hear of this change, and must not mistake it for the loss of east.
  await copyset(east, 'site protect --stop --force');
  await sleep(100_000);
  expect([await homeAt(east), await homeAt(west)]).toEqual(['east', 'east']);

  await network.heal();
  await protect();
  await sleep(10_000);
  await network.cut([west.machine], [east.machine, arbiter]);
  await sleep(100_000);
  expect([await homeAt(east), await homeAt(west)]).toEqual(['east', 'east']);

  await network.heal();
  await sleep(10_000);
  await network.cut([east.machine], [west.machine, arbiter]);
  await expect.poll(() => homeAt(west), patiently).toBe('west');
  await network.heal();
  await expect.poll(() => homeAt(east), patiently).toBe('west');
});

test('no bucket is forced, the edge of such a bucket stays, and a replaced site is protected again', async () => {
  await using network = new VirtualNetwork();
  const { east, west, sites, arbiter, protect } = await startPair(network);
  await east.client.createBucket('copied');
  await east.admin.replicateBucket({ bucket: 'copied', sites: ['west'], standby: '' });
  await east.admin.addEdge({ name: 'gpu', buckets: ['copied'] });
  await protect();
  await sleep(5_000);
  await east.machine.killPrograms();
  await expect.poll(() => homeAt(west), afterAMinute).toBe('west');
  await sleep(30_000);
  expect(await rolesAt(west, 'copied')).toBe('home east, standby none');
  expect((await west.admin.status({})).edges ?? []).toEqual([]);

  const rebuilt = await startSite(network, { name: 'rebuilt', arbiter: `etcd://${arbiter.address}:2379/copyset` });
  const { invitation } = await west.admin.inviteSite({ name: 'east', replace: true, force: true });
  await command(rebuilt, 'site', 'join', invitation);
  await west.client.createBucket('later');
  await expect.poll(() => rolesAt(west, 'later'), patiently).toBe(ofWest);

  await joinGroup(sites[1], await startSite(network, { name: 'north' }));
  expect(await copyset(west, 'site protect')).toContain('Name the two sites');
  expect(await copyset(west, 'site protect west north')).toContain('Site west is paired with site east');
});

test('a site that returns finds the buckets that were created meanwhile at once', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  await east.client.createBucket('health');
  await expect.poll(() => rolesAt(west, 'health'), patiently).toBe(ofEast);
  await east.client.put('health', 'key', Buffer.from('data'));
  await east.machine.killPrograms();
  await west.client.put('health', 'key', Buffer.from('data'));
  const names = Array.from({ length: 20 }, (_, at) => `job-${at}`);
  await Promise.all(names.map((name) => west.client.createBucket(name)));
  await east.start();
  expect(await Promise.all(names.map((name) => statusOf(east, 'HEAD', name)))).toEqual(names.map(() => 200));
});

test('buckets that both sites have created at their start become one bucket, which has the data', async () => {
  await using network = new VirtualNetwork();
  const [eastern, western] = [{ buckets: 'empty,east,west' }, { buckets: 'empty,east,west,own' }];
  const { east, west, protect } = await startPair(network, { options: eastern }, western);
  await east.client.put('east', 'key', data);
  await west.client.put('west', 'key', data);
  await protect();
  for (const node of [east, west]) {
    const roles = () => Promise.all(['empty', 'east', 'west', 'own'].map((bucket) => rolesAt(node, bucket)));
    await expect.poll(roles, patiently).toEqual([ofEast, ofEast, ofEast, ofEast]);
    for (const bucket of ['east', 'west']) expect(await node.client.list(bucket)).toMatchObject([{ key: 'key' }]);
    await expect.poll(() => issuesAt(node), patiently).toEqual([]);
  }
});
