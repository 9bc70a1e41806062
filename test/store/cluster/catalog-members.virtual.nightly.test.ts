/** What `status`, `doctor` and the commands know about the servers of the catalog's database. */
import { describe, expect, test, vi } from 'vitest';
import { readSiteState } from '../../../src/store/catalog/nodes.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { remedyByHand } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { killEtcd, restoreSnapshot, saveSnapshot } from '../../virtual/etcd/etcd.ts';
import { type StoryMachine, VirtualNetwork } from '../../virtual/stories/network.ts';
import { etcdMembers, launchEtcd } from './machines/databases.ts';
import { commandOn, retrying, untilSettled, waiting } from './operated-site.ts';
import { ServedSite } from './served-site.ts';

describe('the members of the catalog', () => {
  test('count for every promise if they share machines with nodes, and a restored one is not used', async () => {
    await using network = new VirtualNetwork();
    const etcd = await etcdMembers.start(network);
    const [db1, db2, db3] = etcd.machines as [StoryMachine, StoryMachine, StoryMachine];
    const catalog = etcd.url;
    await using site = await ServedSite.create(catalog);
    const start = (name: string, machine: StoryMachine, url = catalog) =>
      site.start(name, { args: ['--volumes', '1'], machine, catalog: url });
    const onlyFirst = `etcd://${db1.address}:2379/copyset`;
    const [a, b, c] = await Promise.all([start('a', db1), start('b', db2), start('c', db3, onlyFirst)]);
    await untilSettled(a, { volumes: { length: 3 }, survives: { nodesForReads: 0, nodesForWrites: 0 } });
    await remedyByHand('catalog.short_url', retrying(a), async () => {
      const refused = await commandOn(a, 'node', 'maintenance', 'on', 'a');
      expect(refused.text).toContain('The option catalog of node c would lead to no member that works');
      await c.stop();
      await start('c', db3);
    });
    const members = ['a', 'b', 'c'].map((node) => ({ state: 'up', nodes: [node] }));
    await untilSettled(b, { issues: [], database: { members }, survives: { nodesForReads: 1, nodesForWrites: 1 } });
    const { text } = await commandOn(b, 'status');
    expect(text).toContain('All data stays readable if any one node fails.');
    expect(text).toContain(`db1 up ${db1.address}:2379 a`);

    killEtcd(db3.virtual);
    // If db3 was the leader, it may have swallowed a heartbeat. That node lapses until the call has timed out.
    await untilLeasesRenewed(catalog);
    await remedyByHand('catalog.member_down', retrying(b), async () => {
      await expect
        .poll(() => b.status(), waiting)
        .toMatchObject({
          safety: 'degraded',
          survives: { nodesForReads: 0, nodesForWrites: 0 },
          problems: { length: 1 },
        });
      const metrics = async () => (await fetch(`${b.metrics}/metrics`)).text();
      await expect.poll(() => metrics().then(issueCodesIn), waiting).toContain('catalog.member_down');
      for (const directory of [b.directory, `${site.folder}/stopped`])
        expect((await commandOn({ ...b, directory }, 'doctor', '--catalog', catalog)).text).toContain(
          'Member db3 of etcd',
        );
      const needed = 'member db2 of etcd is on the machine of node b, and member db3 of etcd does not work';
      for (const command of ['maintenance on b', 'drain b', 'replace b a']) {
        const refused = await commandOn(a, 'node', ...command.split(' '));
        expect(refused.text, command).toContain(needed);
        expect(refused.code).not.toBe(0);
      }
      const forced = await commandOn(a, 'node', 'maintenance', 'on', 'b', '--force');
      expect(forced.text).toContain('Without its machine: The catalog would stop');
      await commandOn(a, 'node', 'maintenance', 'off', 'b');
      expect((await commandOn(a, 'node', 'maintenance', 'on', 'c')).text).toContain('You can stop it now');
      await commandOn(a, 'node', 'maintenance', 'off', 'c');
      etcd.restart(db3);
    });

    await b.client.createBucket('models');
    await a.stop();
    await saveSnapshot(db1.virtual, `${db1.files}/snapshot`);
    killEtcd(db1.virtual);
    restoreSnapshot(`${db1.files}/snapshot`, [`--data-dir=${db1.files}/restored`]);
    launchEtcd(db1, [db1], 'restored');
    await expect.poll(() => b.client.put('models', 'later', Buffer.from('data')), waiting).toBeDefined();
    const restarted = await start('a', db1);
    expect((await restarted.client.get('models', 'later'))?.body.toString()).toBe('data');
    const { message } = await remedyByHand('catalog.foreign_member', retrying(restarted), () => {
      killEtcd(db1.virtual);
      etcd.restart(db1);
    });
    expect(message).toContain(`${db1.address}:2379`);
  });
});

/** Waits for two heartbeats of each node. The second one shows that the node has got the answer to the first. */
async function untilLeasesRenewed(catalog: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const kv = stack.adopt(await vi.waitFor(() => openCatalogAt(catalog), waiting), (opened) => opened.close());
  const revisions = async () => (await readSiteState(kv)).nodes.map(({ entries }) => entries.heartbeat?.revision ?? 0);
  for (let round = 0; round < 2; round++) {
    const newest = Math.max(...(await vi.waitFor(revisions, waiting)));
    await expect.poll(async () => Math.min(...(await revisions())), waiting).toBeGreaterThan(newest);
  }
}
