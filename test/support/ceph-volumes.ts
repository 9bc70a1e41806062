/** Tests of S3 volumes in a small Ceph cluster. */
import { afterAll, beforeAll, describe, test } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import type { StoreId } from '../../src/contracts/storage/ids.ts';
import { createS3Volume, openS3Volume, type S3Volume } from '../../src/store/volume/s3/open-s3-volume.ts';
import { placeVolume, type VolumePlace } from '../../src/store/volume/s3/place.ts';
import { type RunningCeph, startCeph, whyNoCeph } from '../../tools/engines/ceph.ts';

const storeId = '00000000000000aa' as StoreId;
const shared = { clock: systemClock, random: systemRandom };

export type CephVolumes = {
  /** Only while a test runs. */
  readonly ceph: () => RunningCeph;
  readonly openNew: () => Promise<{ readonly place: VolumePlace; readonly volume: S3Volume }>;
};

/** Defines tests with a cluster of their own, or skips them and says why. */
export function describeCephVolumes(suite: (volumes: CephVolumes) => void): void {
  const missing = whyNoCeph();
  if (missing !== undefined) test.skip(`Ceph: skipped: ${missing}`);
  describe.skipIf(missing !== undefined)('a volume in Ceph', () => {
    let ceph: RunningCeph;
    let volumes = 0;
    beforeAll(async () => {
      ceph = await startCeph({ monitors: 1, osds: 1 });
    });
    afterAll(() => ceph?.stop());

    const openNew = async () => {
      volumes += 1;
      const client = openS3Client({ endpoint: ceph.endpoint, credentials: ceph, ...shared });
      const place = placeVolume(client, 'copyset', `volumes/${volumes}`);
      await createS3Volume({ place, storeId, ...shared });
      return { place, volume: await openS3Volume({ place, storeId, capacityBytes: 2 ** 40, ...shared }) };
    };
    suite({ ceph: () => ceph, openNew });
  });
}
