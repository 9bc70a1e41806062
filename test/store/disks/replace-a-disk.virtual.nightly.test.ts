/** Runs every command of docs/operating/replace-a-disk.md, in its order, on a store with four disks. */
import { mkdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { StoredObjects } from './stored-objects.ts';
import { withFolder } from './with-folder.ts';

const page = new URL('../../../docs/operating/replace-a-disk.md', import.meta.url);

test('every command of the page works, no object is lost, and nothing is left of the old disks', () =>
  withFolder(async (folder) => {
    const commands = [...(await readFile(page, 'utf8')).matchAll(/^ {4}copyset (.*)$/gm)].map(([, line = '']) => line);
    expect(commands.length).toBeGreaterThan(8);
    const store = join(folder, 'store');
    const disk = (number: number) => join(folder, `mnt/disk${number}/copyset`);
    for (const number of [5, 6]) await mkdir(join(folder, `mnt/disk${number}`), { recursive: true });
    const dev = await startDev(store, '--volumes', [1, 2, 3, 4].map(disk).join(), '--lost-after', '600s');
    const objects = new StoredObjects();
    await objects.write(dev, 40);
    for (const command of commands) {
      if (command.startsWith('volume replace /mnt/disk2')) await rm(disk(2), { recursive: true });
      if (command.startsWith('volume retire /mnt/disk1')) await rename(disk(1), `${disk(1)}-away`);
      if (command.startsWith('volume add /mnt/disk1')) await rename(`${disk(1)}-away`, disk(1));
      const words = command.replaceAll('/mnt', join(folder, 'mnt')).split(' ');
      expect(await runHere(...words, '--dir', store), command).toMatchObject({ code: 0 });
      await objects.verify(dev);
    }
    await dev.end();
    await using again = await startDev(store);
    const { volumes, problems } = await again.status();
    expect(problems).toEqual([]);
    expect(volumes.map(({ path }) => path).toSorted()).toEqual([1, 2, 5, 6].map(disk));
    await again.end();
    expect(again.err).toBe('');
  }));
