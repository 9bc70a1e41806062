/** One machine of a bucket's home keeps answering the replica, although it has a wrong clock or is cut off. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { dayMs, KiB, MiB } from '../../../src/base/units.ts';
import { patiently } from '../../store/cluster/machines/site.ts';
import { joinGroup } from '../../support/linked-sites.ts';
import { clientOf, machinesOf, type SitePlan, startSite, untilInSync } from '../../support/machine-sites.ts';
import { untilSafe } from '../../support/until-safe.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

async function startSites(network: VirtualNetwork, plan: Omit<SitePlan, 'name'>) {
  const [home, replica] = [await startSite(network, { name: 'a', ...plan }), await startSite(network, { name: 'b' })];
  await joinGroup(home, replica);
  if (home.nodes.length > 1) await untilSafe(home);
  await clientOf(home).createBucket('runs');
  await home.nodes[0].admin.replicateBucket({ bucket: 'runs', sites: ['b'] });
  await untilInSync([replica], 'runs');
  return { home, replica, watermarkMs: async () => (await replica.nodes[0].link('runs', replica))?.watermarkMs ?? 0 };
}

test.each(['has a wrong clock', 'is cut off'] as const)('a replica leaves a node that %s', async (fault) => {
  await using network = new VirtualNetwork();
  const { home, replica, watermarkMs } = await startSites(network, { catalog: 'etcd', nodes: 3 });
  const write = () => clientOf(replica).put('runs', 'key', randomBytes(200 * KiB));
  for (const machine of machinesOf(home)) {
    const others = machinesOf(home).filter((each) => each !== machine);
    if (fault === 'is cut off') await network.cut([machine], others);
    else machine.setClock?.(365 * dayMs);
    await expect.poll(write, { timeout: 60_000, interval: 1_000 }).toBeDefined();
    await untilInSync([replica], 'runs');
    expect(await watermarkMs()).toBeLessThanOrEqual(Date.now());
    machine.setClock?.(0);
    await network.heal();
    await untilSafe(home);
  }
});

test('a watermark passes no missing write after the clock was set back during an outage', async () => {
  await using network = new VirtualNetwork();
  const { home, replica, watermarkMs } = await startSites(network, {});
  const [{ machine, admin, client }] = home.nodes;
  await admin.limitSite({ name: 'b', bytesPerSecond: 16 * KiB });
  machine.setClock?.(30_000);
  await expect.poll(async () => (await watermarkMs()) > Date.now(), patiently).toBe(true);
  await network.removeRoutes([machine], machinesOf(replica));
  await client.put('runs', 'first', randomBytes(2 * MiB));
  machine.setClock?.(0);
  await client.put('runs', 'second', randomBytes(1));
  const writtenMs = Date.now();
  await sleep(10_000);
  await network.heal();
  const contactMs = async () => (await replica.nodes[0].link('runs', replica))?.lastContactMs;
  await expect.poll(contactMs, patiently).toBeGreaterThan(writtenMs + 45_000);
  expect(await clientOf(replica).list('runs')).toEqual([]);
  expect(await watermarkMs()).toBeLessThanOrEqual(writtenMs);
  await admin.limitSite({ name: 'b', bytesPerSecond: 100 * MiB });
  await untilInSync([replica], 'runs');
});
