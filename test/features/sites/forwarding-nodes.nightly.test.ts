/** Forwarding between a site on one machine and a site whose three nodes are separate processes. */
import { expect, test } from 'vitest';
import type { S3Client } from '../../support/client.ts';
import { patiently, startDevSite } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { ask } from './raw-site.ts';

test('every node forwards, and every node answers forwarded requests', async () => {
  await using a = await TestSite.start('a');
  await using b = await startDevSite();
  await b.nodes[0].admin.joinSite({ invitation: (await a.admin.inviteSite({ name: 'b', as: 'a' })).invitation });
  const clients = b.nodes.map((node) => node.clientWith(a.server.credentials));
  const [first] = clients as [S3Client];
  await ask(a, 'PUT /from-a');
  await a.admin.replicateBucket({ bucket: 'from-a', sites: ['b'] });
  await first.createBucket('from-b');
  await b.nodes[0].admin.replicateBucket({ bucket: 'from-b', sites: ['a'] });
  const states = async () =>
    (await a.admin.status()).replication?.flatMap(({ links }) => links.map(({ state }) => state));
  await expect.poll(states, patiently).toEqual(['in-sync', 'in-sync']);

  for (const [at, writer] of clients.entries()) {
    await writer.put('from-a', 'key', Buffer.from(`through node ${at}`));
    for (const reader of clients)
      expect(Buffer.from((await reader.get('from-a', 'key'))?.body ?? []).toString()).toBe(`through node ${at}`);
  }

  // Whichever node the replica is connected to, it is killed in one of these rounds.
  for (const node of b.nodes) {
    await node.kill();
    const write = async () => (await ask(a, 'PUT /from-b/key', { body: node.name })).status;
    await expect.poll(write, patiently).toBe(200);
    await expect.poll(async () => (await ask(a, 'GET /from-b/key')).text, patiently).toBe(node.name);
    await b.restartNodes();
    await b.untilSafe();
  }
});
