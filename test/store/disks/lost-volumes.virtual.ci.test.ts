/** More disks are lost at the same time than a block has copies to spare. */

import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { loseVolumes } from './lose-volumes.ts';
import { StoredObjects } from './stored-objects.ts';
import { withFolder } from './with-folder.ts';

test('a volume with the only copy of a block is not given up or forgotten, and its objects return with it', () =>
  withFolder(async (folder) => {
    await using dev = await startDev(folder, '--volumes', '5', '--replicas', '2', '--lost-after', '1s');
    const objects = new StoredObjects();
    await objects.write(dev, 60);
    // Two of the three journals of the catalog remain.
    const [first, second] = ['v3', 'v4'].map((name) => join(folder, 'volumes', name)) as [string, string];
    for (const path of [first, second]) await rename(path, `${path}-away`);
    const kept = async () => (await dev.status()).volumes.filter(({ reason }) => reason?.includes('The store waits'));
    await expect.poll(kept, { timeout: 60_000, interval: 250 }).toHaveLength(2);
    const waiting = await runHere('volume', 'retire', first, '--dir', folder);
    expect([waiting.code, waiting.out + waiting.err]).toEqual([3, expect.stringContaining(`waits for ${second}`)]);
    await runHere('volume', 'retire', second, '--dir', folder);

    const refused = await runHere('volume', 'forget', first, '--dir', folder);
    expect(refused).toMatchObject({ code: 3, out: expect.stringContaining('may have its only copy on volume') });

    await rename(`${first}-away`, first);
    expect(await runHere('volume', 'add', first, '--dir', folder)).toMatchObject({ code: 0 });
    expect(await runHere('volume', 'forget', second, '--dir', folder)).toMatchObject({ code: 0 });

    await expect
      .poll(() => dev.status(), { timeout: 60_000, interval: 250 })
      .toMatchObject({ problems: [], underReplicatedBlocks: 0 });
    await loseVolumes(dev, [first]);
    await objects.verify(dev); // not earlier: a read repairs what it misses
  }));

test('a new disk at the path of a lost one: the store starts again, and the old volume can be forgotten', () =>
  withFolder(async (folder) => {
    const dev = await startDev(folder, '--volumes', '4', '--lost-after', '1s');
    const objects = new StoredObjects();
    await objects.write(dev, 20);
    const path = join(folder, 'volumes', 'v1');
    await loseVolumes(dev, [path]);
    expect(await runHere('volume', 'add', path, '--dir', folder)).toMatchObject({ code: 0 });
    await dev.end();

    await using again = await startDev(folder);
    expect((await again.status()).volumes.filter((volume) => volume.path === path)).toHaveLength(2);
    await followAdvice('volume.lost', folder);
    const { volumes, problems: left } = await again.status();
    expect([volumes.filter((volume) => volume.path === path).length, left]).toEqual([1, []]);
    await objects.verify(again);
  }));

test('a lost volume is taken back when it returns, also after a restart, unless an operator has retired it', () =>
  withFolder(async (folder) => {
    const start = () => startDev(folder, '--volumes', '6', '--lost-after', '1s');
    const [returning, retired] = ['v5', 'v6'].map((name) => join(folder, 'volumes', name)) as [string, string];
    const objects = new StoredObjects();
    await using first = await start();
    await objects.write(first, 20);
    await loseVolumes(first, [returning, retired]);
    expect(await runHere('volume', 'retire', retired, '--dir', folder)).toMatchObject({ code: 0 });
    await objects.write(first, 20);
    await first.end();

    await using second = await start();
    for (const path of [retired, returning]) await rename(`${path}-away`, path);
    await expect.poll(() => second.err, { timeout: 60_000, interval: 250 }).toContain('Lost volume has returned');
    await expect
      .poll(() => second.status(), { timeout: 60_000, interval: 250 })
      .toMatchObject({ problems: [], underReplicatedBlocks: 0 });
    expect((await second.status()).volumes.filter(({ state }) => state !== 'active')).toMatchObject([
      { path: retired },
    ]);
    await loseVolumes(
      second,
      ['v1', 'v4'].map((name) => join(folder, 'volumes', name)),
    );
    await objects.verify(second);
  }));
