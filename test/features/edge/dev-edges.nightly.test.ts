/** How `copyset dev --edges` starts, loses a member, and starts again. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import type { RunningMember } from '../../../src/cli/server/dev-site/run-fleet.ts';
import { type FleetReady, startDevFleet } from '../../support/dev-fleet.ts';
import { CopysetProgram, startDev, whenReady } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { download } from '../../support/test-edge.ts';

test('the members know each other at the first line, and keep their key and cache for the next start', async () => {
  await using fleet = await startDevFleet(2, '--edge-budget', '64MiB');
  const { bucket, edge, members, directory, dev } = fleet;
  const running = { endpoint: expect.any(String), metrics: expect.any(String), pid: expect.any(Number) };
  expect(members).toEqual(['gpu1', 'gpu2'].map((name) => ({ name, dir: join(directory, 'edges', name), ...running })));
  for (const member of members)
    expect(await fleet.statusOf(member)).toMatchObject({
      edge: 'gpu',
      budgetBytes: 64 * MiB,
      fleet: { member: member.name, members: [{ state: 'up' }, { state: 'up' }] },
    });

  const [first, second] = members as [RunningMember, RunningMember];
  const Body = randomBytes(2 * MiB);
  const expectWeights = async (member: RunningMember) =>
    expect(Body.equals(await download(fleet.client(member), bucket, 'weights'))).toBe(true);
  // The members have been calling the site since their start, however long ago that was.
  const sentBefore = fleet.sentBytes();
  await fleet.client(fleet.site).putObject({ Bucket: bucket, Key: 'weights', Body });
  for (const member of members) await expectWeights(member);
  expect((fleet.sentBytes() - sentBefore) / Body.byteLength).toBeCloseTo(1, 1);

  process.kill(second.pid, 'SIGKILL');
  await expect.poll(() => dev.out, { timeout: 30_000 }).toMatch(/"event":"down","name":"gpu2".*\n/);
  const { command } = JSON.parse(dev.out.split('\n')[1] ?? '') as { readonly command: string };
  {
    // Another test may have taken the member's ports meanwhile.
    const words = command.replace(/:\d+/g, ':0').split(' ').slice(1);
    await using alone = await whenReady(new CopysetProgram(words));
    expect(alone.ready).toMatchObject({ edge: 'gpu', fleet: { member: 'gpu2' } });
  }

  for (const { pid } of [fleet.site, first]) process.kill(pid, 'SIGSTOP');
  expect(await dev.end()).toBe(0);
  await using again = await startDev(directory, ...fleet.linkOptions, '--differences', 'always');
  const ready = again.ready as FleetReady;
  expect(ready).toMatchObject({ bucket, edge, members: [{ name: 'gpu1' }, { name: 'gpu2' }] });
  await expectWeights(ready.members[0] as RunningMember);
  expect(await fleet.statusOf(first)).toMatchObject({ budgetBytes: 64 * MiB, bytesFrom: { site: 0, members: 0 } });
  process.kill(ready.pid, 'SIGKILL');
  await expect.poll(() => again.out, { timeout: 30_000 }).toContain('copyset dev --edges 0 --differences always');
}, 300_000);

test.each(['--nodes', '--sites'])('--edges is refused together with %s', async (flag) => {
  const { code, err } = await runHere('dev', '--edges', '2', flag, '2', '--listen', '127.0.0.1:0');
  expect([code, err]).toEqual([2, expect.stringContaining('copyset edge add')]);
});
