/** A home with a nearly full volume frees the deleted data in its logs, and replication still goes on. */
import { expect, test } from 'vitest';
import { countBlocks } from './checks.ts';
import { tellRoles } from './roles-story.ts';
import { tell } from './story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'], onCommit: () => undefined };

test('a standby that was away for a minute need not scan, during which writes would fail', () =>
  tellRoles({ ...two, roles: { standby: 'b' } }, async (sites) => {
    sites.home.isSpaceNeeded = true;
    await sites.write('a', 'key');
    sites.site('b').crash();
    await expect(sites.write('a', 'key', 'again')).rejects.toThrow('needs site b');
    await sites.clock.sleep(60_000);
    await sites.site('b').start();
    await sites.settled('a', 'b');
    expect(sites.scans).toBe(1);
  }));

test('writes that fail for want of the standby do not fill the home', () =>
  tellRoles({ ...two, roles: { standby: 'b' } }, async (sites) => {
    const overwrite = async (content: string) => {
      for (let at = 0; at < 32; at++)
        await expect(sites.write('a', 'key', `${content} ${at}`)).rejects.toThrow('needs site b');
      return countBlocks(sites.home);
    };
    sites.site('b').crash();
    const blocks = await overwrite('first');
    expect(await overwrite('second')).toBe(blocks);
    await sites.site('b').start();
    await sites.settled('a', 'b');
    await sites.write('a', 'key');
  }));

test('a long scan does not begin again, and keeps no deleted data', () =>
  tellRoles(two, async (sites) => {
    await sites.put('old');
    await sites.settled('a', 'b');
    sites.network.bytesPerSecond = 50;
    sites.home.isSpaceNeeded = true;
    await sites.put('large', 75_000);
    const blocks = countBlocks(sites.home);
    const rejoining = sites.replication('b').rejoin(bucket);
    await sites.until('the scan has begun', () => sites.scans === 2);
    await sites.clock.sleep(30_000);
    await sites.put('deleted', 10_000);
    await sites.store().delete(bucket, 'deleted');
    await sites.clock.sleep(620_000);
    await sites.collect();
    expect([countBlocks(sites.home), sites.keys('b')]).toEqual([blocks, ['old']]);
    await rejoining;
    await sites.settled('a', 'b');
    expect(sites.scans).toBe(2);
  }));

test('a first copy follows a short log before the home would free its data', () =>
  tell({ ...two, limits: { maxLogBytes: 4_000 } }, async (sites) => {
    // The bucket has far more pages than the link requests ahead.
    for (let at = 100; at < 400; at++) await sites.put(`key-${at}`, 4_000);
    sites.network.bytesPerSecond = 1_500;
    await sites.replicate('b');
    await sites.until('the copy has begun', () => sites.keys('b').length > 0);
    await sites.store().delete(bucket, 'key-100');
    await sites.until('the delete has arrived', () => !sites.keys('b').includes('key-100'), 400_000);
    expect(sites.keys('b')).not.toContain('key-399');
  }));
