/** A series of backups belongs to the machines of its store. */
import { cp, rename } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { startVirtualNodes } from '../../store/cluster/virtual-nodes.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { backup, backupFolder } from './support.ts';

test('a clone expires nothing of its original, before or after its first backup', async () => {
  const { url, path } = await backupFolder();
  const retention = { backupKeepAllMs: 0, backupKeepDaily: 0, backupKeepWeekly: 0 };
  const schedules = { backupSchedule: 'off', drillSchedule: 'off' };
  const settings = { backupUrl: url, backupKeyFile: path('key'), ...schedules, ...retention };
  await using site = await TestSite.start('a', settings);
  const dir = ['--dir', site.directory];
  const create = async () => (await backup('create', ...dir)).snapshot;
  const remaining = async () => {
    await backup('prune', '--yes', ...dir);
    return (await site.admin.listBackups({})).snapshots.map(({ id }) => id);
  };
  const history = [await create(), await create()];

  await site.stop();
  await rename(site.directory, path('original'));
  await cp(path('original'), site.directory, { recursive: true });
  await site.start(settings);
  expect(await backup('prune', '--dry-run', ...dir)).toMatchObject({ removed: [] });
  expect(await remaining()).toEqual(history.map((each) => each?.id));
  const [, ofClone] = [await create(), await create()];
  expect(await remaining()).toEqual([...history, ofClone].map((each) => each?.id));

  await site.stop();
  await rename(site.directory, path('clone'));
  await rename(path('original'), site.directory);
  await site.start(settings);
  const next = await create();
  expect(next?.series).toBe(history[0]?.series);
  expect(await remaining()).toEqual([ofClone?.id, next?.id]);
});

test('any node continues the series, also without the one that has begun it', async () => {
  const { manual } = await backupFolder();
  await using site = await startVirtualNodes(3, ...manual);
  const [first, second] = site.nodes;
  const series = (await backup('create', '--dir', first.directory)).snapshot?.series;
  await first.kill('SIGTERM');
  expect((await backup('create', '--dir', second.directory)).snapshot?.series).toBe(series);
});
