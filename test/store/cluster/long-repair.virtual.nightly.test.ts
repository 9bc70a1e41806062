import { randomBytes } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { untilSafe } from '../../support/until-safe.ts';
import { waiting } from './operated-site.ts';
import { startVirtualNodes } from './virtual-nodes.ts';

test('status sums up a long queue while a node is down, and repair empties it later', async () => {
  await using site = await startVirtualNodes(3);
  const [first, second, third] = site.nodes;
  await first.s3.createBucket('models');
  await third.kill('SIGTERM');
  const put = (key: number, body: Uint8Array) => vi.waitFor(() => first.s3.put('models', `${key}`, body), waiting);
  for (const [from, to] of [
    [0, 1_200],
    [1_200, 1_300],
  ] as const) {
    for (let at = from; at < to; at += 20)
      await Promise.all(Array.from({ length: 20 }, (_, key) => put(at + key, randomBytes(5_000))));
    const classes = [{ incompleteBlocks: expect.closeTo(to, -2) as unknown, survives: { volumes: 1 } }];
    await expect.poll(() => second.admin.status(), waiting).toMatchObject({ safety: 'degraded', classes });
  }
  await site.restartNodes();
  await untilSafe(site);
});
