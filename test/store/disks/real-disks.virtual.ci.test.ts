/** A place counts as a new disk only if it is on one. */
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { untilReported } from '../../support/advice.ts';
import { startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { runHere } from '../../support/run-command.ts';
import { mountDisk } from '../../virtual/files/disk.ts';
import { withEtcd } from '../cluster/operated-site.ts';
import { ServedSite } from '../cluster/served-site.ts';
import { StoredObjects } from './stored-objects.ts';
import { withFolder } from './with-folder.ts';

describe('a node', () => {
  const catalog = withEtcd();

  test('knows at its first request that six directories are two disks', async () => {
    const disks = ['/mnt/first', '/mnt/second'];
    for (const disk of disks) mountDisk(disk, 1000);
    const volumes = disks.flatMap((disk) => ['a', 'b', 'c'].map((name) => join(disk, name)));
    await using site = await ServedSite.create(catalog('two-disks'));
    const node = await site.start('a', { args: ['--volumes', volumes.join()] });
    const creating = connectAdmin(node.directory).createBucket({ bucket: 'coded', erasure: '4+2' });
    await expect(creating).rejects.toThrow('needs 6 disks, but this store has 2');
  });
});

test('a lost volume is replaced neither by an active one, nor by a directory on its disk', async () => {
  const folder = '/mnt/replaced';
  const volume = (number: number) => join(folder, `disk${number}`, 'copyset');
  for (const number of [1, 2, 3, 4, 5]) mountDisk(join(folder, `disk${number}`), 1000);
  const store = join(folder, 'store');
  await using dev = await startDev(store, '--volumes', [1, 2, 3, 4].map(volume).join(), '--lost-after', '1s');
  const objects = new StoredObjects();
  await objects.write(dev, 10);
  await rm(volume(4), { recursive: true });
  await untilReported('volume.lost', store);
  await cp(volume(1), join(folder, 'copy'), { recursive: true });
  const replace = (...words: string[]) => runHere('volume', 'replace', volume(4), ...words, '--dir', store);
  const paths = async () => (await dev.status()).volumes.map(({ path }) => path).toSorted();

  for (const path of [volume(1), join(folder, 'copy')])
    expect(JSON.stringify(await replace(path, '--force'))).toContain('is already volume');
  expect(JSON.stringify(await replace(`${volume(1)}-new`))).toContain('so it adds no disk');
  expect(await paths()).toEqual([1, 2, 3, 4].map(volume));
  await untilReported('volume.lost', store);

  expect(await replace(volume(5))).toMatchObject({ code: 0 });
  expect(await paths()).toEqual([1, 2, 3, 5].map(volume));
  await objects.verify(dev);
});

test('a store does not become a trial by losing one of its two disks', async () => {
  const [store, kept, lost] = ['/mnt/pair/store', '/mnt/pair/kept', '/mnt/pair/lost'];
  for (const disk of [kept, lost]) mountDisk(disk, 1000);
  const args = ['--volumes', `${kept}/v,${lost}/v`, '--lost-after', '1s'];
  await (await startDev(store, ...args)).end();
  await rm(`${lost}/v`, { recursive: true });
  expect(await runHere('catalog', 'accept-loss', '--yes', '--dir', store)).toMatchObject({ code: 0 });
  await using _ = await startDev(store, ...args);
  const replace = (...flags: string[]) =>
    runHere('volume', 'replace', `${lost}/v`, `${kept}/w`, '--dir', store, ...flags);
  expect(JSON.stringify(await replace())).toContain('so it adds no disk');
  expect(await replace('--force')).toMatchObject({ code: 0 });
});

test('a bucket of the store itself is not accepted as a volume, also at the second attempt', () =>
  withFolder(async (folder) => {
    const store = join(folder, 'store');
    await using dev = await startDev(store, '--volumes', '1');
    const path = (await volumesIn(dev.ready, folder))('v1');
    for (let attempt = 0; attempt < 2; attempt++)
      await expect(connectAdmin(store).addVolume({ path })).rejects.toThrow('is in a bucket of this store');
    expect(await dev.status()).toMatchObject({ copies: 1, volumes: [{ state: 'active' }] });
  }));
