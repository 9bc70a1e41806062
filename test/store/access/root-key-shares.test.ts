/** What the volumes of one server keep of its root key. */
import { copyFile, cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { keyOfVolumes } from '../../../src/store/startup/directory/root-key.ts';
import { TestSite } from '../../support/joined-sites.ts';

function pathsOf({ directory }: TestSite) {
  const volume = (number: number) => join(directory, 'volumes', `v${number}`);
  return { keyFile: join(directory, 'root-key.json'), volume };
}

async function filesWithSecret(directory: string, secret: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  const paths = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
  const contents = await Promise.all(paths.map((path) => readFile(path)));
  return paths.filter((_, at) => contents[at]?.includes(secret));
}

async function keyFilesIn(volume: string): Promise<string[]> {
  return (await readdir(volume)).filter((name) => name.startsWith('root-key'));
}

test('a drained disk has nothing of the root key, and its former share fits no other disk', async () => {
  await using site = await TestSite.start('a', { volumes: 4 });
  const { keyFile, volume } = pathsOf(site);
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  const earlier = join(site.directory, '..', 'earlier');
  await cp(volume(1), earlier, { recursive: true });
  const id = (await site.admin.status({})).volumes.find(({ path }) => path === volume(1))?.id ?? '';
  await Array.fromAsync(site.admin.drainVolume({ volume: id }));
  expect(await keyFilesIn(volume(1))).toEqual([]);
  await Array.fromAsync(site.admin.forgetVolume({ volume: id }));
  await site.stop();
  expect(await filesWithSecret(site.directory, secretAccessKey)).toEqual([keyFile]);
  expect(await keyOfVolumes([earlier, volume(2)])).toBeUndefined();
  expect(await keyOfVolumes([volume(2), volume(4)])).toEqual({ accessKeyId, secretAccessKey });
  await rm(keyFile);
  await site.start();
  expect(site.server.credentials).toMatchObject({ accessKeyId, secretAccessKey });
});

test('the plain copies of an earlier release become shares, and a key that it has made up does not win', async () => {
  await using site = await TestSite.start('a', { volumes: 3 });
  const { keyFile, volume } = pathsOf(site);
  const { secretAccessKey } = site.server.credentials;
  const volumes = [1, 2, 3].map(volume);
  const restartWithPlainCopies = async () => {
    for (const path of volumes) await copyFile(keyFile, join(path, 'root-key.json'));
    await site.start();
    expect(site.server.credentials.secretAccessKey).toBe(secretAccessKey);
    await site.stop();
    for (const path of volumes) expect(await keyFilesIn(path)).toEqual(['root-key-shares.json']);
  };
  await site.stop();
  for (const path of volumes) await rm(join(path, 'root-key-shares.json'), { force: true });
  await restartWithPlainCopies();
  await writeFile(keyFile, JSON.stringify({ accessKeyId: 'MADEUP', secretAccessKey: 'made-up-by-an-old-program' }));
  await restartWithPlainCopies();
});

test('a server makes no new root key while a share is left, unless it is told to', async () => {
  await using site = await TestSite.start('a', { volumes: 2 });
  const { keyFile, volume } = pathsOf(site);
  const { secretAccessKey } = site.server.credentials;
  await site.stop();
  await rm(keyFile);
  await rm(join(volume(1), 'root-key-shares.json'), { force: true });
  await expect(site.start()).rejects.toThrow('it takes two disks');
  await rm(join(volume(2), 'root-key-shares.json'));
  await site.start();
  expect(site.server.credentials.secretAccessKey).not.toBe(secretAccessKey);
});

test('the volumes keep nothing once the root key is in the configuration', async () => {
  await using site = await TestSite.start('a', { volumes: 2 });
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  await site.stop();
  await site.start({ rootAccessKeyId: accessKeyId, rootSecretKey: secretAccessKey });
  await expect.poll(() => keyFilesIn(pathsOf(site).volume(1))).toEqual([]);
});
