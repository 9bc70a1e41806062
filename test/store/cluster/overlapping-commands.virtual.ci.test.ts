/** Commands that run at once, or are interrupted and repeated. Time is virtual, so the delays choose the overlap. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { startVirtualNodes, type VirtualNode } from './virtual-nodes.ts';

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

test('commands for one node through different servers leave it in maintenance only if one succeeds', async () => {
  await using site = await startVirtualNodes(3);
  const [first, second, third] = site.nodes;
  await first.s3.createBucket('models');
  const turnOn = ({ admin }: VirtualNode, node: string, call = {}) =>
    admin.setMaintenance({ node, isOn: true }, call).then(() => 'on', String);
  const marked = async () => {
    await sleep(3_000); // An interrupted command ends unobserved.
    return (await third.admin.status()).nodes?.flatMap(({ name, isInMaintenance }) => (isInMaintenance ? name : []));
  };
  for (const ms of [1, 3, 6, 16]) {
    await first.admin.setMaintenance({ isOn: false });
    const interrupted = turnOn(first, 'node1', { signal: AbortSignal.timeout(ms) });
    expect(await turnOn(second, 'node1')).toBe('on');
    await interrupted;
    expect.soft(await marked(), `one was interrupted after ${ms} ms`).toEqual(['node1']);

    await first.admin.setMaintenance({ isOn: false });
    expect(await Promise.all(site.nodes.map((server) => turnOn(server, 'node1')))).toEqual(['on', 'on', 'on']);
    const refused = await Promise.all([turnOn(first, 'node2'), sleep(ms).then(() => turnOn(second, 'node2'))]);
    expect(refused).not.toContain('on');
    expect.soft(await marked(), `both were refused within ${ms} ms`).toEqual(['node1']);

    await Promise.all([turnOn(first, 'node2'), sleep(ms).then(() => second.admin.setMaintenance({ isOn: true }))]);
    expect.soft(await marked(), `the whole site followed after ${ms} ms`).toEqual(['node1', 'node2', 'node3']);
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
