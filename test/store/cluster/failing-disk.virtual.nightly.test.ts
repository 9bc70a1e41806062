/** A disk of one node keeps corrupting data. The site drains it, and every node says so. */

import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import type { VolumeStatus } from '../../../src/contracts/admin/contract.ts';
import { followAdvice } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { runWithText } from '../../support/run-command.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';
import { waiting } from './operated-site.ts';
import { startVirtualNodes } from './virtual-nodes.ts';

test('a disk whose errors grow is drained, and an operator can undo that', async () => {
  await using site = await startVirtualNodes(3, '--volumes', '2', '--warn-after', '1s');
  const [asked, owner] = site.nodes;
  await asked.s3.createBucket('models');
  const { volumes, metrics } = await asked.admin.status();
  const disk = volumes.find(({ node }) => node === owner.name) as VolumeStatus;
  const objects = new Map<string, Buffer>();
  const corrupted = new Set<string>();
  /** Writes objects, corrupts their copies on the disk, and lets its node find that. */
  const harm = async () => {
    const bodies = Array.from({ length: 6 }, () => randomBytes(20_000));
    await Promise.all(bodies.map((body) => asked.s3.put('models', body.toString('hex', 0, 8), body)));
    for (const body of bodies) objects.set(body.toString('hex', 0, 8), body);
    for (const [block, copy] of await copiesOn(disk.path)) {
      if (!corrupted.has(block)) await flipByte(copy, 0);
      corrupted.add(block);
    }
    await Array.fromAsync(owner.admin.healVolume({ volume: disk.id }));
  };
  const status = async () => (await runWithText(['status', '--dir', asked.directory])).out.replaceAll(/\s+/g, ' ');
  const errorState = async () => (await asked.admin.status()).diskErrors?.[0]?.state;
  const harmUntil = (state: string) => expect.poll(() => harm().then(errorState), waiting).toBe(state);

  await harmUntil('isolated');
  await expect.poll(status, waiting).toMatch(new RegExp(`Isolated disk errors .*: \\d+ on ${disk.name}`));
  await harmUntil('drained');
  const states = async () => (await asked.admin.status()).volumes.map(({ state }) => state).toSorted();
  await expect.poll(states, waiting).toEqual([...Array.from({ length: 5 }, () => 'active'), 'drained']);
  await expect.poll(status, waiting).toMatch(new RegExp(`Warnings: .*The store is taking volume ${disk.name} at `));
  const scrape = async () => (await fetch(`${metrics}/metrics`)).text();
  await expect.poll(() => scrape().then(issueCodesIn), waiting).toContain('volume.failing');
  for (const [key, body] of objects)
    await expect.poll(async () => (await asked.s3.get('models', key))?.body.equals(body), waiting).toBe(true);

  const plan = async () => (await asked.command('plan', '--live', '--json')).last;
  const advice = expect.arrayContaining([expect.stringContaining('2 of them share one disk on node3')]);
  await expect.poll(plan, waiting).toMatchObject({ sites: [{ servers: 3 }], advice });

  await followAdvice('volume.failing', asked.directory, { choose: 'add', places: { [owner.name]: owner.directory } });
  await expect.poll(states, waiting).toEqual(Array.from({ length: 6 }, () => 'active'));
  expect(await errorState()).not.toBe('drained');
});
