/** Checks that a store's files and log reveal no secrets, and that ended tokens stay invalid after a restart. */
import { chmod, mkdir, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Session } from '../../../src/contracts/admin/console-contract.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { HttpBrowser } from '../console/http-browser.ts';

test('a used sign-in link and a signed-out cookie stay invalid after a restart', async () => {
  await using site = await TestSite.start('a');
  const origin = async () => (await site.admin.status()).admin as string;
  const newLink = async () => (await site.admin.createConsoleLink({})).url.replace(/.*#link=/, '');
  const [used, unused] = [await newLink(), await newLink()];
  const [leaving, staying] = [new HttpBrowser(await origin()), new HttpBrowser(await origin())];
  await leaving.json('/session', { link: used });
  await staying.signIn(site.server.credentials);
  const cookies = [leaving.cookie ?? '', staying.cookie ?? ''];
  await leaving.send('/session', { method: 'DELETE' });
  await site.stop();
  await site.start();

  const now = await origin();
  const isSignedIn = async (old: string) => {
    const cookie = old.replace(/-\d+=/, `-${new URL(now).port}=`);
    return (await new HttpBrowser(now, { cookie }).json<Session>('/session')).isSignedIn;
  };
  expect(await Promise.all(cookies.map(isSignedIn))).toEqual([false, true]);
  const signIn = async (link: string) => (await new HttpBrowser(now).post('/session', { link })).status;
  expect([await signIn(used), await signIn(unused)]).toEqual([401, 200]);
});

test('a password in a refused URL reaches neither the log nor the answer', async () => {
  await using site = await TestSite.start('a', { logLevel: 'debug' });
  const { admin } = site;
  await admin.createBucket({ bucket: 'models' });
  const volume = (await admin.status()).volumes[0]?.id ?? '';
  const urls = [
    'ftp://ann:hunter2@127.0.0.1:1/a',
    'hdfs://ann:hunter2 x/y@127.0.0.1:1/a',
    's3://bucket/a?endpoint=http://ann:hunter2@127.0.0.1:1&credentials=/missing',
    's3://bucket/a?endpoint=http%3A%2F%2Fann%3Ahunter2%40127.0.0.1%3A1&credentials=/missing',
    'hdfs://127.0.0.1:1/a?password=hunter2',
    's3://bucket/a?secretAccessKey=hunter2&copies=0',
  ];
  for (const url of urls) {
    const calls = [
      admin.addVolume({ path: url }),
      admin.addTarget({ name: 'copy', bucket: 'models', url }),
      admin.listBackups({ url, secret: 'a'.repeat(64) }),
      Array.fromAsync(admin.replaceVolume({ volume, path: url })),
    ];
    const answers = await Promise.all(calls.map((call) => call.then(JSON.stringify, String)));
    expect(answers.join('\n'), url).not.toContain('hunter2');
  }
  expect(site.log.join('\n')).toContain('admin:addVolume');
  expect(site.log.join('\n')).not.toContain('hunter2');
});

test('no other user can read a file of the store, its backups or their cache', async () => {
  const before = process.umask(0);
  onTestFinished(() => void process.umask(before));
  await using site = await TestSite.start('a');
  const url = join(site.directory, 'backups');
  await mkdir(url, { mode: 0o700 });
  await site.admin.createBucket({ bucket: 'models' });
  await site.client().putObject({ Bucket: 'models', Key: 'a', Body: Buffer.alloc(100_000, 1) });
  const backUp = async () => (await Array.fromAsync(site.admin.createBackup({ url, secret: 'a'.repeat(64) }))).at(-1);
  const openFiles = async () => {
    const names = await readdir(site.directory, { recursive: true });
    const modes = await Promise.all(names.map((name) => stat(join(site.directory, name)).catch(() => undefined)));
    return names.filter((_, at) => ((modes[at]?.mode ?? 0) & 0o077) !== 0);
  };
  expect(await backUp()).toMatchObject({ state: 'done' });
  expect(await openFiles()).toEqual([]);

  // The cache was left readable, as after a copy of the directory.
  await site.stop();
  const cache = join(site.directory, 'backup-cache');
  const files = (await readdir(cache)).filter((name) => name.endsWith('.db'));
  expect(files).not.toEqual([]);
  for (const name of files) await chmod(join(cache, name), 0o644);
  await site.start();
  expect(await backUp()).toMatchObject({ state: 'done' });
  expect(await openFiles()).toEqual([]);
});
