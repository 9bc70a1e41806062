import { access, mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { withFolder } from './with-folder.ts';

const otherDisk = '/dev/shm';
const hasOtherDisk = await Promise.all([stat(otherDisk), stat(tmpdir())]).then(
  ([one, other]) => one.dev !== other.dev,
  () => false,
);

test.skipIf(!hasOtherDisk)('a mount point without its disk does not become a volume on the system disk', () =>
  withFolder(async (folder) => {
    const disks = await mkdtemp(join(otherDisk, 'copyset-disks-'));
    try {
      const [first, second] = [join(disks, 'v1'), join(disks, 'v2')];
      await using _ = await startDev(join(folder, 'store'), '--volumes', `${first},${second}`);
      const unmounted = join(folder, 'disk3');
      const add = (path: string) => runHere('volume', 'add', path, '--dir', join(folder, 'store'));
      expect(await add(unmounted)).toMatchObject({ code: 2, err: expect.stringContaining('Is the new disk mounted?') });
      await expect(access(unmounted)).rejects.toThrow('ENOENT');
      expect(await add(join(disks, 'v3'))).toMatchObject({ code: 0 });
    } finally {
      await rm(disks, { recursive: true, force: true });
    }
  }),
);
