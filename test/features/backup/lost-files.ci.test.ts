/** What an operator sees and does when files of the backups are lost. */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { openRepositoryFiles } from '../../../src/features/backup/drivers/open-files.ts';
import { followAdvice, untilReported } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { runCommand } from '../../support/run-command.ts';
import { Backups } from './in-memory.ts';
import { backup, failure, startWithBackups } from './support.ts';

async function filesOf(url: string, folder: string, start = ''): Promise<string[]> {
  const names = (await readdir(join(url, folder))).filter((name) => name.startsWith(start));
  return names.map((name) => join(url, folder, name));
}

async function commandsFor(...asked: Parameters<typeof untilReported>): Promise<string[]> {
  return (await untilReported(...asked)).commands.map(({ line }) => line.replace('copyset backup ', ''));
}

test('snapshots that share a lost catalog file are named, and the advice gives them up', async () => {
  const { site, url, path, run, create, metrics } = await startWithBackups();
  const damaged = [await create(), await create()];
  for (const file of await filesOf(url, 'catalog')) await writeFile(file, 'garbage');
  const intact = await create();
  expect(await run('verify', '--at', damaged[0] ?? '')).toMatchObject(failure(`Snapshot ${damaged[0]} cannot`));
  expect(await run('prune')).toMatchObject(
    failure(`backup rm ${url} ${damaged.join()} --backup-key-file ${path('key')} --force`),
  );
  expect(issueCodesIn(await metrics())).toContain('backup.prune_failed');
  await followAdvice('backup.prune_failed', site.directory, { choose: ['backup rm', 'backup prune'] });
  expect((await run('ls')).lines).toMatchObject([{ id: expect.stringContaining(intact) }]);
  expect((await run('verify')).code).toBe(0);
});

test('a snapshot whose own files are damaged is given up in the same way', async () => {
  const { site, url, run, create } = await startWithBackups();
  for (const file of await filesOf(url, 'snapshots', await create())) await writeFile(file, 'garbage');
  await create();
  await run('prune');
  await followAdvice('backup.prune_failed', site.directory, { choose: ['backup rm', 'backup prune'] });
  expect(await run('ls')).toMatchObject({ code: 0, lines: [{}] });
});

test('removing a snapshot needs --force and the key, but no store', async () => {
  const { site, from, create } = await startWithBackups();
  const [first, second] = [await create(), await create()];
  await site.stop();
  const remove = (...args: readonly string[]) => runCommand(['backup', 'rm', ...from, ...args]);
  const refusal = (text: string) => ({ err: expect.stringContaining(text) });
  expect(await remove(second, '--yes')).toMatchObject(refusal(`The newest would then be snapshot ${first}`));
  expect(await remove(`${second},`, '--force')).toMatchObject(refusal('first 8 digits'));
  expect(await remove('--force')).toMatchObject(refusal('Name either'));
  expect(await remove(second, '--force')).toMatchObject({ code: 0 });
  expect(await remove(first)).toMatchObject(refusal('No backup would be left'));
});

test('a drill fails if the last snapshot has disappeared', async () => {
  const { site, url, run, create } = await startWithBackups();
  await create();
  const last = await create();
  for (const file of await filesOf(url, 'snapshots', last)) await rm(file);
  expect(await run('verify')).toMatchObject(failure(`snapshot ${last}, the last one of this store, has disappeared`));
  expect(await commandsFor('backup.drill_failed', site.directory)).toEqual(['create', 'verify']);
  await followAdvice('backup.drill_failed', site.directory, { choose: ['create', 'verify'] });
});

test('a store with an old catalog must choose what it restores, and goes on with a new series', async () => {
  const { site, url, path, run, create } = await startWithBackups();
  const settings = { backupUrl: url, backupKeyFile: path('key'), backupSchedule: 'off', drillSchedule: 'off' };
  await create();
  await site.stop();
  const goBack = await site.backUp();
  await site.start(settings);
  await create();
  await site.stop();
  await goBack();
  await site.start(settings);
  expect(await run('restore', url, 's3://models', '--into', 'copy')).toMatchObject(
    failure('newer state of its catalog'),
  );
  await create();
  expect(new Set((await run('ls')).lines.map(({ series }) => series)).size).toBe(2);
  expect((await run('verify')).code).toBe(0);
});

test('a new, empty store must choose the series from which it is rebuilt', async () => {
  const { site, client, url, dir, run, create } = await startWithBackups();
  await client.putObject({ Bucket: 'models', Key: 'key', Body: 'content' });
  const series = (await backup('create', ...dir)).snapshot?.series.slice(0, 8) ?? '';
  await site.stop();
  await site.erase();
  await site.start();
  await create();
  expect(await run('restore', url)).toMatchObject(failure(`--series ${series}`));
  expect(await run('restore', url, 's3://models')).toMatchObject(failure(`--series ${series}`));
  await backup('restore', url, '--series', series, ...dir);
  await create();
  expect((await run('ls')).lines).toMatchObject([{ versions: 1 }, { versions: 0 }, { versions: 1 }]);
});

test("status offers to remove another store's series once it is older than the retention", async () => {
  const { site, url, path, run, create } = await startWithBackups();
  const lost = await Backups.start();
  const stamps = Object.create(lost.source.stamps, { nowMs: { value: () => 1e12 }, passedMs: { value: () => 1e12 } });
  const repository = lost.open({ files: await openRepositoryFiles(url), key: await readFile(path('key'), 'utf8') });
  await createSnapshot(repository, { ...lost.source, stamps }, { scope: 'store' });
  const own = await create();
  await followAdvice('backup.old_series', site.directory, { choose: ['backup rm', 'backup prune'] });
  expect((await run('ls')).lines).toMatchObject([{ id: expect.stringContaining(own) }]);
});

test('the schedule does not use a retention that has just been shortened, but the operator can', async () => {
  const { site, url, path, run, create } = await startWithBackups();
  await create();
  await site.stop();
  const short = { backupKeepAllMs: 0, backupKeepDaily: 0, backupKeepWeekly: 0, backupSchedule: '* * * * * *' };
  await site.start({ ...short, backupUrl: url, backupKeyFile: path('key'), drillSchedule: 'off' });
  const count = async () => (await site.admin.listBackups({})).snapshots.length;
  await expect.poll(count).toBeGreaterThan(3);
  await run('prune');
  await expect.poll(count).toBe(1);
});
