/** What an operator does with the backups of one machine. The servers are real processes. */
import { randomBytes } from 'node:crypto';
import { readFile, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { untilReported } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { runCommand, runHere, runWithText } from '../../support/run-command.ts';
import { wordsOf } from '../../support/shell-words.ts';
import { backup, backupFolder, digestOf, failure, filesIn, objectsIn } from './support.ts';

async function fill(client: S3Client, keys: readonly string[]): Promise<void> {
  await Promise.all(keys.map((key) => client.put('models', key, randomBytes(50_000))));
}

test('a deleted prefix and an overwritten one return as they were at an earlier backup', async () => {
  const { path, manual, url, from } = await backupFolder();
  const dir = ['--dir', path('store')];
  await using dev = await startDev(path('store'), ...manual, '--backup-keep-all', '0s');
  using client = new S3Client(dev.ready);
  await client.createBucket('models');
  await fill(client, ['a/1', 'a/2', 'b/1', 'b/2', 'c/1']);
  const before = await objectsIn(client, 'models');
  const { snapshot } = await backup('create', ...dir);
  for (const key of ['a/1', 'a/2']) await client.delete('models', key);
  await fill(client, ['b/1', 'b/2', 'c/1']);
  const after = await objectsIn(client, 'models');
  await backup('create', ...dir);

  const at = ['--at', snapshot?.id.slice(0, 8) ?? ''];
  const list = async (...args: readonly string[]) => (await runCommand(['backup', 'ls', ...from, ...args])).lines;
  expect(await list(...at)).toEqual([{ bucket: 'models', objects: 5, bytes: 250_000 }]);
  const listed = ['a/1', 'a/2'].map((key) => ({ key, bytes: 50_000, modifiedAtMs: expect.any(Number) }));
  expect([await list('s3://models/a/', ...at), await list('s3://models/a/')]).toEqual([listed, []]);

  for (const [prefix, time] of [
    ['a/', ['--at', new Date(snapshot?.atMs ?? 0).toISOString()]],
    ['b/', at],
  ] as const) {
    const restore = ['restore', url, `s3://models/${prefix}`, ...time, ...dir];
    const untouched = await objectsIn(client, 'models');
    const refused = await runCommand(['backup', ...restore]);
    expect(refused).toMatchObject(failure('only fills a new bucket'));
    const [, into = '', , sync = ''] = String(refused.last.error).split('`');
    await backup(...restore, ...wordsOf(into));
    expect(await objectsIn(client, 'models')).toEqual(untouched);
    expect((await runCommand([...wordsOf(sync).slice(1), ...dir])).code).toBe(0);
  }
  expect(await objectsIn(client, 'models-restored-2')).toEqual({ 'b/1': before['b/1'], 'b/2': before['b/2'] });
  expect(await objectsIn(client, 'models')).toEqual({ ...before, 'c/1': after['c/1'] });
  const tooEarly = ['backup', 'restore', url, 's3://models', '--at', '1d', ...dir];
  expect(await runCommand(tooEarly)).toMatchObject(failure('the oldest backup'));

  await Promise.all([backup('create', ...dir), backup('create', ...dir)]);
  const count = async () => (await runCommand(['backup', 'ls', ...dir])).lines.length;
  const { removed = [] } = await backup('prune', '--dry-run', ...dir);
  expect([removed.length > 0, await count()]).toEqual([true, 4]);
  await backup('prune', ...dir);
  expect(await count()).toBe(4 - removed.length);
});

test('a trial restore beside the running original changes neither it nor its backups', async () => {
  const { path, flags, manual, url, from } = await backupFolder();
  await using original = await startDev(path('store'), ...manual);
  using client = new S3Client(original.ready);
  await client.createBucket('models');
  await fill(client, ['1', '2']);
  await runCommand(['key', 'create', 'lab', '--admin', 'read-only', '--max-requests', '50', '--dir', path('store')]);
  await backup('create', '--dir', path('store'));
  const [objects, files] = [await objectsIn(client, 'models'), await filesIn(url)];

  const restore = (...args: readonly string[]) => runCommand(['backup', 'restore', ...from, ...args]);
  expect(await restore('--dir', path('store'))).toMatchObject(failure('that the backup was taken of'));
  const taken = await restore('--dir', path('trial'), '--volumes', path('store', 'volumes', 'v1'));
  expect(taken).toMatchObject({ code: 2, err: expect.stringContaining('that the backup was taken of') });
  expect(await runHere('backup', 'restore', ...from, '--dir', path('trial'), '--volumes', '1')).toMatchObject({
    code: 0,
  });

  await using trial = await startDev(path('trial'), ...flags);
  using restored = new S3Client({ ...original.ready, endpoint: trial.ready.endpoint });
  expect(await objectsIn(restored, 'models')).toEqual(objects);
  expect((await runCommand(['key', 'ls', '--dir', path('trial')])).last.limits).toEqual({ requests: 50 });
  await restored.delete('models', '1');
  expect(await filesIn(url)).toMatchObject(files);
  const [own, other] = [await original.status(), await trial.status()];
  expect([other.accountId, other.storeId === own.storeId, own.problems]).toEqual([own.accountId, false, []]);

  const { snapshot } = await backup('create', '--dir', path('trial'));
  await untilReported('backup.other_series', path('trial'));
  expect(await restore('--series', snapshot?.series ?? '', '--dir', path('store'))).toMatchObject(
    failure('has buckets'),
  );
  await backup('verify', '--dir', path('store'));
  await backup('restore', ...from, 's3://models', '--into', 'copy', '--dir', path('store'));
  expect(await objectsIn(client, 'copy')).toEqual(objects);
  const { err } = await runWithText(['backup', 'ls', ...from, 's3://models']);
  expect(err).toContain(`--series ${snapshot?.series.slice(0, 8)}`);
});

test('the schedule backs up and drills, and reports an unreachable repository, damage and a wrong key', async () => {
  const { path, flags, url, from } = await backupFolder();
  const dir = ['--dir', path('store')];
  await using dev = await startDev(path('store'), ...flags, '--backup-schedule', '0 0 1 1 *');
  const metrics = async () => (await fetch(`${dev.ready.metrics}/metrics`)).text();
  await expect.poll(metrics).toContain('copyset_backup_success_timestamp_seconds{kind="drill"}');
  expect((await runWithText(['status', ...dir])).out).toMatch(/last good backup \d+ s ago.*last good drill \d+ s ago/);

  await rename(url, path('away'));
  expect(await runCommand(['backup', 'create', ...dir])).toMatchObject(failure(url));
  expect(issueCodesIn(await metrics())).toContain('backup.failed');
  await rename(path('away'), url);

  using client = new S3Client(dev.ready);
  await client.createBucket('models');
  const small = randomBytes(1_000);
  await Promise.all([client.put('models', 'large', randomBytes(500_000)), client.put('models', 'small', small)]);
  await backup('create', ...dir);
  const pack = join(url, Object.keys(await filesIn(url)).find((name) => name.startsWith('packs/')) ?? '');
  const bytes = await readFile(pack);
  await writeFile(pack, bytes.fill(0, 250_000, 250_100));
  expect(await runCommand(['backup', 'verify', ...from])).toMatchObject(failure('restored: s3://models/large'));
  const partly = await runCommand(['backup', 'restore', url, 's3://models', '--into', 'rest', ...dir]);
  expect(partly).toMatchObject(failure('s3://models/large'));
  expect(await objectsIn(client, 'rest')).toEqual({ small: digestOf(small) });
  expect(await runCommand(['backup', 'verify', ...dir])).toMatchObject(failure('s3://models/large'));
  expect((await dev.status()).problems).toEqual([expect.stringMatching(/drill failed.*s3:\/\/models\/large/)]);
  expect(issueCodesIn(await metrics())).toContain('backup.drill_failed');
  await backup('create', ...dir);
  await expect.poll(async () => (await dev.status()).problems).toEqual([]);
  await backup('verify', ...from);

  const createKey = () => runCommand(['backup', 'create-key', path('other')]);
  expect([(await createKey()).code, (await createKey()).code, (await stat(path('other'))).mode & 0o77]).toEqual([
    0, 2, 0,
  ]);
  const wrong = await runCommand(['backup', 'ls', url, '--backup-key-file', path('other')]);
  expect(wrong).toMatchObject({ code: 2, err: expect.stringContaining('another key') });
  const keyless = await runCommand(['config', 'show', '--backup-url', url]);
  expect(keyless).toMatchObject({ code: 2, err: expect.stringContaining('create-key') });
});
