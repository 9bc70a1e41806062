import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { seededRandom, shuffled } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { sized } from '../../support/size.ts';
import { withFolder } from '../disks/with-folder.ts';
import { allocatedBytes, checkFiles, syncFiles, whySkipped, writeFiles } from './stock-tools.ts';

/** With much less data, the journals would hide the difference between the code and three copies. */
const dataBytes = sized({ sample: 64, full: 1024 }) * MiB;
const lostPairs = sized({ sample: 2, full: 15 });

describe.skipIf(whySkipped)(`six disks with 4+2${whySkipped ? `, skipped: ${whySkipped}` : ''}`, () => {
  test('take 1.5 times the data besides their journals, and after a kill any two of them may be lost', () =>
    withFolder(async (folder) => {
      const [files, store, killed] = [join(folder, 'files'), join(folder, 'store'), join(folder, 'killed')];
      await writeFiles(files, dataBytes);
      await using dev = await startDev(store, '--volumes', '6');
      expect(await runHere('bucket', 'create', 'coded', '--erasure', '4+2', '--dir', store)).toMatchObject({ code: 0 });
      await syncFiles(dev.ready, files, 'coded');
      await dev.end('SIGKILL');
      const space = (await allocatedBytes(store)) / dataBytes;
      console.log(`The store takes ${space.toFixed(3)} times its ${dataBytes} bytes of data.`);
      // The journals take the same space in a smaller run.
      expect.soft(space).toBeLessThanOrEqual(1.5 + 0.05 * Math.max(1, 2 ** 30 / dataBytes));
      const disks = dev.ready.volumes.map(({ path }) => path);
      let segmentBytes = 0;
      for (const disk of disks) segmentBytes += await allocatedBytes(join(disk, 'segments'));
      expect.soft(segmentBytes / dataBytes, 'the space without the journals and the catalog').toBeLessThanOrEqual(1.55);

      // Each pair is removed from the store as the kill has left it, so no earlier start has repaired anything.
      await cp(store, killed, { recursive: true, filter: (path) => !path.endsWith('.sock') });
      const pairs = disks.flatMap((first, at) => disks.slice(at + 1).map((second) => [first, second]));
      expect(pairs).toHaveLength(15);
      for (const pair of shuffled(seededRandom(1), pairs).slice(0, lostPairs)) {
        await rm(store, { recursive: true });
        await cp(killed, store, { recursive: true });
        for (const disk of pair) await rm(disk, { recursive: true });
        await using degraded = await startDev(store);
        await expect(checkFiles(degraded.ready, files, 'coded'), `without ${pair.join()}`).resolves.toBeUndefined();
      }
    }));
});
