import { afterAll } from 'vitest';
import { startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { volumeConformance } from '../volume.conformance.ts';
import { createS3Volume, openS3Volume } from './open-s3-volume.ts';
import { placeVolume } from './place.ts';

const storeId = '00000000000000aa' as StoreId;
const system = { clock: systemClock, random: systemRandom };
const s3Api = await startTestS3Api();
const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
let volumes = 0;

afterAll(() => s3Api.server.abort());

volumeConformance('the S3 volume over Copyset', async () => {
  const client = openS3Client({ ...system, endpoint, credentials: testKey, limits: { stallTimeoutMs: 60_000 } });
  const place = placeVolume(client, 'bucket', `volumes/${++volumes}`);
  await createS3Volume({ ...system, place, storeId });
  const volume = await openS3Volume({ ...system, place, storeId, capacityBytes: 2 ** 40 });
  return { volume, setCapacity: (bytes) => volume.setCapacity(bytes), dispose: () => volume.close() };
});
