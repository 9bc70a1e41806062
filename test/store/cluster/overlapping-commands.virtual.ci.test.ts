/** Commands that run at once, or are interrupted and repeated. Time is virtual, so the delays choose the overlap. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { startVirtualNodes } from './virtual-nodes.ts';

const delaysMs = [1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64];

test('exactly one of two nodes gets into maintenance, even if commands are repeated', async () => {
  await using site = await startVirtualNodes(3);
  const [first, second] = site.nodes;
  await first.s3.createBucket('models');
  const { admin } = first;
  const turnOn = (node: string, call = {}) => admin.setMaintenance({ node, isOn: true }, call).then(() => 'on', String);
  for (const ms of delaysMs) {
    await admin.setMaintenance({ isOn: false });
    const results = await Promise.allSettled(
      [first, second].map(({ admin, name }) => admin.setMaintenance({ node: name, isOn: true })),
    );
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);

    await admin.setMaintenance({ isOn: false });
    await turnOn('node1', { signal: AbortSignal.timeout(ms) });
    expect(await turnOn('node1')).toBe('on');
    const others = await Promise.all([turnOn('node2'), sleep(ms).then(() => turnOn('node2'))]);
    expect.soft(others, `interrupted after ${ms} ms`).not.toContain('on');
    expect.soft(await turnOn('node1'), `refused twice within ${ms} ms`).toBe('on');
  }
});

test('an interrupted `volume add` can be repeated at once', async () => {
  await using site = await startVirtualNodes(3);
  const [{ admin, directory }] = site.nodes;
  for (const ms of delaysMs) {
    const volume = { path: `${directory}/added-${ms}`, allowUnbalanced: true };
    const add = (call = {}) => admin.addVolume(volume, call).then(() => 'added', String);
    await add({ signal: AbortSignal.timeout(ms) });
    expect.soft(await add(), `after ${ms} ms`).toMatch(/^added$|is already volume/);
  }
});
