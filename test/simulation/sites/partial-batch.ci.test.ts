/** A replica commits a large batch in parts. Between them, its copy matches no position of the home's log. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { readLink } from '../../../src/store/catalog/replicated.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const batchSize = 60;

function putMany(sites: RolesStory, prefix: string): Promise<unknown> {
  return Promise.all(Array.from({ length: batchSize }, (_, at) => sites.put(`${prefix}-${at}`, 2_000)));
}

/** Writes a batch in site a, and resolves as soon as site b has applied a part of it. */
async function sendPartOfBatch(sites: RolesStory, prefix: string): Promise<void> {
  const isInBatch = async () => {
    const { kv } = present(sites.site('b').running, 'site b').context;
    return ((await readLink(kv, (await findBucket(kv, bucket)).record.id, 'a', {}))?.appliedOfNext ?? 0) > 0;
  };
  sites.network.isolated.add('b');
  // The running poll of the link must end, so that all writes form one batch.
  await sites.clock.sleep(45_000);
  await putMany(sites, prefix);
  sites.network.bytesPerSecond = 20_000;
  sites.heal();
  while (!(await isInBatch())) await sites.clock.sleep(5);
}

test('a home notices its restore from a replica that has applied only a part of a forgotten batch', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    await sites.put('first');
    await sites.settled('a', 'b');
    const restore = await sites.backUp('a');
    await sendPartOfBatch(sites, 'forgotten');
    sites.site('b').crash();
    await restore();
    await sites.clock.sleep(15_000);
    await putMany(sites, 'new');
    await sites.site('b').start();
    await sites.until('site a has noticed', async () => (await sites.status('a')).hold === 'restored', 30_000);
    expect(sites.keys('b').filter((key) => key.startsWith('new'))).toEqual([]);
  }));

test('a new home that has applied a part of a batch passes it on to a replica from before that batch', () =>
  tellRoles({}, async (sites) => {
    await sites.put('first');
    await sites.settled('a', 'b', 'c');
    sites.site('c').crash();
    await sendPartOfBatch(sites, 'last');
    sites.home.crash();
    // Site b may have received the rest of the batch already, and would go on to apply it.
    sites.site('b').crash();
    await sites.site('b').start();
    await sites.site('c').start();
    await sites.replication('b').takeOver(bucket, { force: true });
    const survivors = sites.keys('b').filter((key) => key.startsWith('last'));
    expect(survivors.length).toBeGreaterThan(0);
    expect(survivors.length).toBeLessThan(batchSize);
    await sites.write('b', 'new');
    await sites.settled('b', 'c');
    expect(sites.keys('c')).toEqual(['first', ...survivors, 'new']);
  }));

test('a replica that has applied a part of a batch must rejoin a new home from before that batch', () =>
  tellRoles({}, async (sites) => {
    await sites.put('first');
    await sites.settled('a', 'b', 'c');
    sites.site('c').crash();
    await sendPartOfBatch(sites, 'last');
    sites.home.crash();
    sites.site('b').crash();
    await sites.site('c').start();
    await sites.replication('c').takeOver(bucket, { force: true });
    await sites.write('c', 'new');
    await sites.site('b').start();
    expect(await sites.stoppedIn('b')).toContain('copyset bucket rejoin runs');
    await sites.replication('b').rejoin(bucket);
    await sites.settled('b', 'c');
    expect(sites.keys('b')).toEqual(['first', 'new']);
  }));
