/** A real server overwrites objects on a disk that is 85 % live. A disk of 128 GiB is scaled down by 128. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { isNearlyFull } from '../../../src/store/replica/nearly-full.ts';
import type { VolumeUsage } from '../../../src/store/volume/volume.ts';
import { S3Client } from '../../support/client.ts';
import { launchDev, whenReady } from '../../support/dev-process.ts';
import { plantProgram } from '../../support/planted-program.ts';
import { whyNoPrivateDisks, withDisks } from '../../support/private-disks.ts';

const diskBytes = 1024 * MiB;
const objectBytes = 200 * KiB;
const objects = Math.floor((0.85 * diskBytes) / objectBytes);
const smallSegments = {
  file: 'src/store/volume/file/open-file-volume.ts',
  original: 'Math.min(256 * MiB,',
  planted: 'Math.min(2 * MiB,',
};

async function start(stack: AsyncDisposableStack) {
  const folder = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-busy-')), (path) => rm(path, { recursive: true }));
  const root = await plantProgram(join(folder, 'program'), smallSegments);
  const disk = { path: join(folder, 'disk'), mebibytes: diskBytes / MiB };
  const args = ['--volumes', join(disk.path, 'v'), '--replicas', '1', '--keep-deleted', '2s'];
  const program = launchDev(join(folder, 'store'), args, { root, under: withDisks([disk]) });
  stack.defer(async () => {
    program.signal('SIGKILL');
    await program.ended;
  });
  return whenReady(program);
}

test.skipIf(whyNoPrivateDisks !== undefined)(
  'no write is refused, and the disk is never so full that a protection is given up',
  async () => {
    await using stack = new AsyncDisposableStack();
    const dev = await start(stack);
    const client = stack.use(new S3Client(dev.ready));
    await client.createBucket('models');
    const putAll = (keys: number[]) =>
      mapBounded(keys, 16, (key) => client.put('models', `${key}`, randomBytes(objectBytes)));
    const usage = async () => (await dev.status()).volumes[0] as VolumeUsage;
    await putAll(Array.from({ length: objects }, (_, key) => key));
    const random = seededRandom(1);
    for (let burst = 0; burst < 6; burst++) {
      await putAll(Array.from({ length: objects / 24 }, () => random.integer(objects)));
      expect(await usage()).not.toSatisfy(isNearlyFull);
      // The normal period of garbage collection is ten minutes.
      await vi.waitUntil(async () => (await usage()).blocks <= objects, { timeout: 120_000, interval: 500 });
    }
    expect((await dev.status()).problems).toEqual([]);
  },
  900_000,
);
