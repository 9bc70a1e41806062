/** What an operator sees and does when files of the backups are lost. */
import { readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { followAdvice, untilReported } from '../../support/advice.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { failure, startWithBackups } from './support.ts';

async function filesOf(url: string, folder: string, start = ''): Promise<string[]> {
  const names = (await readdir(join(url, folder))).filter((name) => name.startsWith(start));
  return names.map((name) => join(url, folder, name));
}

async function commandsFor(...asked: Parameters<typeof untilReported>): Promise<string[]> {
  return (await untilReported(...asked)).commands.map(({ line }) => line.replace('copyset backup ', ''));
}

test('snapshots that share a lost catalog file are named, and the advice gives them up', async () => {
  const { site, url, run, create, metrics } = await startWithBackups();
  const damaged = [await create(), await create()];
  for (const file of await filesOf(url, 'catalog')) await writeFile(file, 'garbage');
  const intact = await create();
  expect(await run('verify', '--at', damaged[0] ?? '')).toMatchObject(failure(`Snapshot ${damaged[0]} cannot`));
  expect(await run('prune')).toMatchObject(failure(`copyset backup rm ${damaged.join()} --force`));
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

test('removing a snapshot needs --force, and status then stops counting it', async () => {
  const { site, run, create } = await startWithBackups();
  const [first, second] = [await create(), await create()];
  const lastGoodMs = async () => (await site.admin.status()).backups?.backup.lastGoodMs;
  expect(await run('rm', second)).toMatchObject(failure(`The newest would then be snapshot ${first}`));
  expect(await run('rm', second, '--yes')).toMatchObject(failure('This would give up'));
  expect(await run('rm', `${second},`, '--force')).toMatchObject(failure('first 8 digits'));
  const { snapshots } = await site.admin.listBackups({});
  expect(snapshots).toHaveLength(2);
  await run('rm', second, '--force');
  expect([await lastGoodMs(), (await run('verify')).code]).toEqual([snapshots[0]?.atMs, 0]);
  expect(await run('rm', first)).toMatchObject(failure('No backup would be left'));
  await run('rm', first, '--force');
  expect(await lastGoodMs()).toBeUndefined();
  await create();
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

test('nothing is pruned while all snapshots are away, and a new beginning needs no --force', async () => {
  const { client, url, run, create } = await startWithBackups();
  await client.putObject({ Bucket: 'models', Key: 'key', Body: 'content' });
  await create();
  await rm(join(url, 'snapshots'), { recursive: true });
  expect(await run('prune')).toMatchObject(failure('have disappeared'));
  expect(await filesOf(url, 'packs')).toHaveLength(1);
  expect((await run('create', '--adopt')).code).toBe(0);
});

test('a drill does not pass with the snapshot of another copy of the store', async () => {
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
  expect(await run('verify')).toMatchObject(failure('has taken over the backups'));
  expect(await commandsFor('backup.drill_failed', site.directory)).toEqual(['create', 'verify']);
  expect(await run('create')).toMatchObject(failure('another copy'));
  expect(await commandsFor('backup.failed', site.directory)).toEqual(['create', 'ls']);
  await run('create', '--adopt', '--force');
  expect((await run('verify')).code).toBe(0);
});

test('status advises an empty store to restore the backups, and only then to adopt them', async () => {
  const { site, client, url, run, create } = await startWithBackups();
  await client.putObject({ Bucket: 'models', Key: 'key', Body: 'content' });
  await create();
  await site.stop();
  await site.erase();
  await site.start();
  await run('create');
  expect(await commandsFor('backup.failed', site.directory)).toEqual([`restore ${url}`, 'create']);
  await run('restore', url);
  await run('create');
  await followAdvice('backup.failed', site.directory, { choose: '--adopt --force' });
  expect((await run('ls')).lines).toMatchObject([{ versions: 1 }, { versions: 1 }]);
});
