import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { readLink } from '../../../src/store/catalog/replicated.ts';
import { tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

test('a home notices its restore from a replica that has applied only a part of a forgotten batch', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    const putMany = (prefix: string) =>
      Promise.all(Array.from({ length: 60 }, (_, at) => sites.put(`${prefix}-${at}`, 2_000)));
    const isInBatch = async () => {
      const { kv } = present(sites.site('b').running, 'site b').context;
      return ((await readLink(kv, (await findBucket(kv, bucket)).record.id, 'a', {}))?.appliedOfNext ?? 0) > 0;
    };
    await sites.put('first');
    await sites.settled('a', 'b');
    const restore = await sites.backUp('a');
    sites.network.isolated.add('b');
    // The running poll of the link must end, so that all writes form one batch.
    await sites.clock.sleep(45_000);
    await putMany('forgotten');
    sites.network.bytesPerSecond = 20_000;
    sites.heal();
    while (!(await isInBatch())) await sites.clock.sleep(5);
    sites.site('b').crash();
    await restore();
    await sites.clock.sleep(15_000);
    await putMany('new');
    await sites.site('b').start();
    await sites.until('site a has noticed', async () => (await sites.status('a')).hold === 'restored', 30_000);
    expect(sites.keys('b').filter((key) => key.startsWith('new'))).toEqual([]);
  }));
