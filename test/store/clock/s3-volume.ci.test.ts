/** A server that was started with a wrong date keeps that date in its steady clock, also after the correction. */
import { expect, onTestFinished, test } from 'vitest';
import { systemClock, withWallClock } from '../../../src/base/clock.ts';
import { systemRandom as random } from '../../../src/base/random.ts';
import { dayMs } from '../../../src/base/units.ts';
import { newId, type StoreId, type VolumeId } from '../../../src/contracts/storage/ids.ts';
import { openS3Location } from '../../../src/store/startup/volumes/s3-location.ts';
import { driverOf } from '../../../src/store/startup/volumes/volume-drivers.ts';
import { deletesFolder, pathIn } from '../../../src/store/volume/s3/place.ts';
import { newS3RepositoryUrl } from '../../support/repository-files.ts';
import { startTestS3Api, testKey } from '../../support/s3-api.ts';

test('a volume in S3 keeps the marker of a late delete, although the steady clock is a year ahead', async () => {
  const { server } = await startTestS3Api();
  onTestFinished(() => server.abort());
  const url = await newS3RepositoryUrl({
    ...testKey,
    endpoint: `http://127.0.0.1:${server.address.port}`,
    bucket: 'bucket',
  });
  const clock = withWallClock(systemClock, () => Date.now() + 365 * dayMs);
  const given = { storeId: newId<StoreId>(random), volumeId: newId<VolumeId>(random), clock, random };
  await driverOf(url).create(url, given);
  const { place } = await openS3Location(url);
  onTestFinished(() => place.client.close());
  const marker = pathIn(place, `${deletesFolder}block-1`);
  await place.client.put(marker, []);

  const volume = await driverOf(url).open(url, { ...given, onDamage: () => undefined, onProblem: () => undefined });
  await volume.close();
  expect(await place.client.getBytes(marker, { maxBytes: 1 })).toHaveLength(0);
});
