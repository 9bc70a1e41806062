import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { volumesIn } from '../../../../test/support/remote-volumes.ts';
import { startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { systemClock } from '../../../base/clock.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { systemRandom } from '../../../base/random.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { createVolume, placesAbove } from './volumes.ts';

const storeId = '00000000000000aa' as StoreId;
const context = { clock: systemClock, random: systemRandom, log: silentLog };

test('a volume cannot be created inside or around another one', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-nested-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const { server } = await startTestS3Api();
  onTestFinished(() => server.abort());
  const urlOf = await volumesIn({ endpoint: `http://127.0.0.1:${server.address.port}`, ...testKey }, folder);
  for (const placeOf of [(name: string) => join(folder, name), urlOf]) {
    const create = (name: string) => createVolume(placeOf(name), storeId, context);
    const { id } = await create('a/outer');
    await expect(create('a/outer/b/inner')).rejects.toThrow(`is inside volume ${id} at ${placeOf('a/outer')}`);
    await expect(create('a')).rejects.toMatchObject({ code: 'not_empty' });
    await create('a/outer2');
  }
});

test('lists the places above a place in HDFS', () => {
  const [start, end] = ['hdfs://nn1:9870,nn2:9870/', '?user=copyset'];
  expect(placesAbove(`${start}a/b/c/${end}`)).toEqual([`${start}a/b${end}`, `${start}a${end}`, start + end]);
});
