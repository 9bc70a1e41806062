/** Counts the catalog calls of an idle site, and checks that resting jobs notice the changes of other nodes in time. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { locksAt } from '../../clients/locks/support.ts';
import { Channel } from '../../virtual/etcd/channel.ts';
import { startVirtualNodes } from './virtual-nodes.ts';

/** By then, the work of the start has ended, and the jobs are in step. */
const settleMs = 40_000;

test('three idle nodes make few calls of their catalog', async () => {
  await using site = await startVirtualNodes(3);
  await site.nodes[0].s3.createBucket('models');
  // Garbage collection and some other jobs have their first round after a minute.
  await sleep(2 * settleMs);
  using calls = vi.spyOn(Channel.prototype, 'start');
  const seconds = 60;
  await sleep(seconds * 1_000);
  // Leases and heartbeats need 11 of these calls.
  expect(calls.mock.calls.length / seconds).toBeLessThan(17.5);
});

test('the first lock of a site ends on time, although another node than the coordinator has granted it', async () => {
  await using site = await startVirtualNodes(3);
  await site.nodes[0].s3.createBucket('models');
  const ttlMs = 5_000;
  for (const node of site.nodes) {
    await sleep(settleMs);
    const locks = locksAt({ endpoint: node.endpoint, ...site.key });
    await locks.acquire('models', 'leader', { ttlMs });
    locks.close();
    await sleep(ttlMs + 1_200);
    expect((await node.admin.status()).heldLocks).toBe(0);
  }
});

test('all nodes listen for an edge within a second, whichever node has added it', async () => {
  await using site = await startVirtualNodes(3);
  const [, second] = site.nodes;
  await second.s3.createBucket('models');
  await sleep(settleMs);
  const beganMs = performance.now();
  // This call waits up to three seconds for the other nodes to listen.
  await second.admin.addEdge({ name: 'gpu', buckets: ['models'] });
  expect(performance.now() - beganMs).toBeLessThan(1_300);
});
