/** On one machine, the catalog survives as many lost disks as a coded bucket does, as soon as that bucket exists. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { withFolder } from './with-folder.ts';

test(
  'a store that is killed right after it got a 4+2 bucket starts without two of its first journals',
  { timeout: 120_000 },
  () =>
    withFolder(async (folder) => {
      await using first = await startDev(folder, '--volumes', '6');
      expect(await runHere('bucket', 'create', 'coded', '--erasure', '4+2', '--dir', folder)).toMatchObject({
        code: 0,
      });
      await first.end('SIGKILL');
      for (const name of ['v1', 'v2']) await rm(join(folder, 'volumes', name), { recursive: true });

      // The numbers below change when the missing volumes are given up, which `dev` does after five seconds.
      await using second = await startDev(folder, '--lost-after', '1h');
      expect(await second.status()).toMatchObject({
        state: 'serving',
        safety: 'degraded',
        catalog: { survivesVolumes: 0 },
        classes: [{ erasure: '4+2', buckets: ['coded'], survives: { volumes: 0 } }],
      });
      const drained = await runHere('volume', 'drain', 'v6', '--dir', folder);
      expect(drained.out + drained.err).toContain('5 disks are too few for the code 4+2');
    }),
);
