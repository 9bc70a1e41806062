/** The home's clock is set back, so the times that it has stored are in the future. */
import { expect, test } from 'vitest';
import { dayMs } from '../../../src/base/units.ts';
import { countRecords } from './checks.ts';
import { tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'] };

test('the watermark of a stuck replica does not pass a missing write when the wrong time arrives', () =>
  tellRoles(two, async (sites) => {
    sites.home.clockErrorMs = 30_000;
    await sites.clock.sleep(5_000);
    sites.network.bytesPerSecond = 1_000;
    await sites.put('slow', 100_000);
    await sites.clock.sleep(2_000);
    sites.home.clockErrorMs = 0;
    await sites.clock.sleep(5_000);
    await sites.put('later');
    const writtenMs = sites.clock.wallMs();
    await sites.clock.sleep(35_000);
    expect(sites.keys('b')).toEqual([]);
    // All known dates are wrong, and even the time of the correction is later than the first missing write.
    for (const site of ['a', 'b']) expect((await sites.link(site)).watermarkMs).toBeUndefined();
    await sites.until('the watermark has passed', async () => ((await sites.link('a')).watermarkMs ?? 0) > writtenMs);
    expect(sites.keys('b')).toEqual(['later', 'slow']);
  }));

test('a replica whose last contact is in the future gives way when space is needed, but not early', () =>
  tellRoles(two, async (sites) => {
    sites.home.clockErrorMs = 365 * dayMs;
    await sites.put('deleted');
    await sites.clock.sleep(5_000);
    sites.site('b').crash();
    await sites.store().delete(bucket, 'deleted');
    await sites.clock.sleep(2_000);
    sites.home.clockErrorMs = 0;
    sites.home.isSpaceNeeded = true;
    await sites.clock.sleep(20_000);
    expect(countRecords(sites.home, 'bucketLog')).toBeGreaterThan(0);
    await sites.until('the log is trimmed', () => countRecords(sites.home, 'bucketLog') === 0);
  }));

test('a wait for a working link goes on although its reports are dated in the future', () =>
  tellRoles({ ...two, roles: { isMultiPrimary: true } }, async (sites) => {
    sites.network.bytesPerSecond = 1_000;
    await sites.write('b', 'slow', Array.from({ length: 4_000 }, (_, at) => at).join());
    // This is how the reports look to a node whose clock is behind that of the node which stores them.
    const fallBehind = async () => {
      for (let step = 0; step < 100; step++) {
        sites.home.clockErrorMs -= 10_000;
        await sites.clock.sleep(100);
      }
    };
    await Promise.all([sites.replication().replicate(bucket, { isMultiPrimary: false }), fallBehind()]);
    expect(sites.keys('a')).toEqual(['slow']);
  }));

test('a standby becomes ready although its reports are dated in the future', () =>
  tellRoles(two, async (sites) => {
    // Each reading of the clock is earlier than the last one.
    let errorMs = 0;
    Object.defineProperty(sites.home, 'clockErrorMs', { get: () => (errorMs -= 20_000) });
    await sites.replication().replicate(bucket, { standby: 'b' });
    await sites.until('the standby is ready', async () => (await sites.status('a')).standby?.state === 'ready');
  }));
