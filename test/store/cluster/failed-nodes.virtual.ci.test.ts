/** What clients and operators see while nodes of a site are down, and after they have returned. */

import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { remedyByHand } from '../../support/advice.ts';
import { refusal } from '../../support/client.ts';
import { runWithText } from '../../support/run-command.ts';
import { untilSafe } from '../../support/until-safe.ts';
import { waiting } from './operated-site.ts';
import { startVirtualNodes, type VirtualNode } from './virtual-nodes.ts';

const objects = new Map(Array.from({ length: 12 }, (_, at) => [`object-${at}`, randomBytes(20_000 * (at + 1))]));

async function metricsOf({ admin }: VirtualNode): Promise<string> {
  return (await fetch(`${(await admin.status()).metrics}/metrics`)).text();
}

async function expectAllObjects({ s3 }: VirtualNode): Promise<void> {
  for (const [key, body] of objects) expect((await s3.get('models', key))?.body.equals(body), key).toBe(true);
}

test('writes need two nodes, and nodes that return get the copies that they have missed', async () => {
  await using site = await startVirtualNodes(3, '--volumes', '3');
  const [first, second, third] = site.nodes;
  await first.s3.createBucket('models');
  const healthy = await first.command('status');
  expect(healthy.code).toBe(0);
  expect(healthy.last).toMatchObject({
    nodes: site.nodes.map(({ name, endpoint }) => ({ name, endpoint, state: 'up' })),
    survives: { nodesForReads: 2, nodesForWrites: 1, volumes: 2 },
  });

  await first.kill();
  for (const [key, body] of objects) await second.s3.put('models', key, body);
  const status = async () => (await runWithText(['status', '--dir', second.directory])).out;
  await expect.poll(status, waiting).toMatch(/node1 +down .*\nnode2 +up .* this node.*\nnode3 +up /);
  expect(await status()).toMatch(/node1 is offline.*Writes can stop if a node fails.*Node node1 is down/s);
  const metrics = () => metricsOf(third);
  await expect.poll(metrics, waiting).toContain('copyset_node_up{node="node1"} 0\ncopyset_node_up{node="node2"} 1\n');
  await expect.poll(metrics, waiting).toContain('copyset_survivable_node_failures{operation="write"} 0\n');

  // The remaining node has three disks, but copies on one node are not a quorum.
  await second.kill('SIGTERM');
  const writes = [...objects.values()].map((body, at) => third.s3.put('models', `refused-${at}`, body.subarray(1)));
  const answers = await Promise.all(
    writes.map((write) => write.then(() => 200).catch((error) => refusal(error).status)),
  );
  expect(new Set(answers)).toEqual(new Set([503]));
  expect(await third.s3.list('models')).toHaveLength(objects.size);
  await expectAllObjects(third);
  expect((await third.command('status')).last).toMatchObject({ survives: { nodesForReads: 0, nodesForWrites: -1 } });

  await remedyByHand('node.down', third.directory, () => site.restartNodes());
  await untilSafe(site);
  await Promise.all([second.kill(), third.kill()]);
  await expectAllObjects(first);
});
