/** What the volumes of a small site have of its root key. */
import { existsSync, statSync } from 'node:fs';
import { mkdtempDisposable, readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { remedyByHand } from '../../support/advice.ts';
import { ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { patience } from './recovery.ts';

skipWithoutEtcd();

const hasOtherDisk = existsSync('/dev/shm') && statSync('/dev/shm').dev !== statSync(tmpdir()).dev;
const keyFilesIn = async (volumes: readonly string[]) =>
  (await Promise.all(volumes.map((path) => readdir(path)))).flat().filter((name) => name.startsWith('root-key'));

test.skipIf(!hasOtherDisk)(
  'a volume has the whole root key only while the site has one node, and then the site is not safe',
  { timeout: 180_000 },
  async () => {
    await using disk = await mkdtempDisposable('/dev/shm/copyset-disks-');
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await site.init('a');
    const other = join(disk.path, 'v');
    await a.json('volume', 'add', other);
    await expect.poll(() => keyFilesIn([other]), patience).toEqual(['root-key.json']);
    expect((await a.status()).safety).not.toBe('safe');
    const found = await remedyByHand(
      'root_key.few_disks',
      () => a.status(),
      () => site.join('b'),
    );
    expect(found.message).toContain(`${other} reveals the root key`);
    const volumes = [...a.volumes, other, ...site.machine('b').volumes];
    await expect.poll(() => keyFilesIn(volumes), patience).toEqual(['root-key-shares.json', 'root-key-shares.json']);
    await site.machine('b').stop();
    expect(await keyFilesIn(site.machine('b').volumes)).toEqual([]);
  },
);
