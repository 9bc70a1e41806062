/** Four members of a fleet download a model, and two of them fail on the way. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { startEdge, startSite } from '../../support/machine-sites.ts';
import { sized } from '../../support/size.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { tester } from '../../virtual/scheduler.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';

const model = randomBytes(sized({ sample: 42, full: 170 }) * MiB);

test('two members finish while one is killed and one frozen, and the model crosses at most twice', async () => {
  await using network = new VirtualNetwork();
  const [site] = (await startSite(network, { name: 'main', options: { volumes: 1, replicas: 1 } })).nodes;
  await site.client.createBucket('models');
  await site.client.put('models', 'model', model);
  const { token } = await site.admin.addEdge({ name: 'gpu', buckets: ['models'] });
  using link = new SlowLink({ bytesPerSecond: 100e6, delayMs: 1 });
  const hosts = { serverHost: site.machine.address, relayHost: tester.machine.address };
  const upstream = await link.expose('near', 9200, hosts);
  const start = async (name: string) => {
    const machine = await network.add(name);
    // With a wildcard, the site would take the address of the link for that of the member.
    return startEdge(machine, token, '--upstream', upstream, '--member-listen', `${machine.address}:9006`);
  };
  const members = await Promise.all([start('killed'), start('frozen'), start('third'), start('fourth')]);
  for (const { admin } of members)
    await expect.poll(async () => (await admin.statusAtEdge({})).fleet?.members).toHaveLength(4);

  const [killed, frozen, ...survivors] = members;
  for (const { client } of [killed, frozen]) client.get('models', 'model').catch(() => undefined);
  const downloads = Promise.all(survivors.map(({ client }) => client.get('models', 'model')));
  await expect.poll(() => link.arrived.far, { interval: 5 }).toBeGreaterThan(model.length / 3);
  killed.machine.signal('SIGKILL');
  frozen.machine.signal('SIGSTOP');
  expect(link.arrived.far).toBeLessThan(model.length);
  expect((await downloads).map((answer) => answer?.body.equals(model))).toEqual([true, true]);
  expect(link.arrived.far).toBeLessThanOrEqual(2 * model.length);
});
