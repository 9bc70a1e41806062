/** A replica that becomes an independent bucket may be the one that clients use from then on. */
import { expect, test } from 'vitest';
import { tellRoles } from './roles-story.ts';
import { contentOf, tell } from './story.ts';
import { putObject } from './workload.ts';
import { bucket } from './world.ts';

test('the home says that a replica has become independent, and takes it back only by force', () =>
  tell({}, async (sites) => {
    await sites.replicate('b');
    await sites.inSync('b');
    sites.home.crash();
    await sites.replication('b').stopReplicating(bucket, { force: true });
    await putObject(sites.store('b'), 'own', contentOf('own'));
    await sites.home.start();
    await sites.until('the link has stopped', async () => (await sites.link('a')).state === 'stopped');
    expect((await sites.link('a')).problem).toContain('Site b has an independent bucket runs');
    await expect(sites.replication().replicate(bucket, { sites: ['b', 'c'] })).rejects.toMatchObject({
      details: { losses: [expect.stringContaining('Site b has an independent bucket runs')] },
    });
    expect((await sites.store('b').headBucket(bucket)).replicaOf).toBeUndefined();
    expect(await sites.store('c').listBuckets()).toEqual([]);
    await sites.replication().replicate(bucket, { sites: ['b'] }, { force: true });
    await sites.until('b has noticed', async () => (await sites.link('b')).state === 'stopped');
    expect(await sites.replication('b').rejoin(bucket)).toMatchObject({ setAside: 1 });
  }));

test('a replica in the middle of a scan becomes independent only by force', () =>
  tell({}, async (sites) => {
    await sites.put('step/shard', 30_000);
    await sites.put('step/.metadata');
    sites.network.bytesPerSecond = 1_000;
    await sites.replicate('b');
    await sites.until('the last file has arrived first', () => sites.keys('b').length > 0);
    sites.home.crash();
    await expect(sites.replication('b').stopReplicating(bucket)).rejects.toThrow("a checkpoint's last file");
    await sites.replication('b').stopReplicating(bucket, { force: true });
    expect(sites.keys('b')).toEqual(['step/.metadata']);
  }));

test('a restored home becomes independent only by force, and nobody is told to delete the newer copy', () =>
  tellRoles({}, async (sites) => {
    const restore = await sites.backUp('a');
    await sites.write('a', 'newer');
    await sites.settled('a', 'b', 'c');
    await restore();
    await sites.until('site a has noticed', async () => (await sites.status('a')).hold === 'restored');
    await expect(sites.replication().stopReplicating(bucket)).rejects.toThrow('copyset failover runs --force');
    await sites.replication().stopReplicating(bucket, { force: true });
    const replicate = () => sites.replication().replicate(bucket, { sites: ['b'] }, { force: true });
    await expect(replicate()).rejects.toThrow('that copy may be newer');
    expect(await sites.stoppedIn('b')).toContain('copyset failover runs --force');

    await sites.replication('b').stopReplicating(bucket, { force: true });
    await replicate();
    await sites.until('b has diverged', async () => (await sites.stoppedIn('b'))?.includes('rejoin') === true);
    await sites.replication('b').rejoin(bucket);
    expect(await sites.unreplicated('b')).toEqual(['newer']);
  }));

test('a restored home without a complete copy points to the sites that have one', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    sites.cutOff('a');
    await sites.write('a', 'unreplicated');
    await sites.replication('b').takeOver(bucket, { force: true });
    sites.heal();
    await sites.stoppedIn('a');
    const restore = await sites.backUp('a');
    await sites.replication('a').rejoin(bucket);
    await sites.settled('a', 'b');
    await sites.replication('a').takeOver(bucket);
    await sites.settled('a', 'b');
    await restore();
    await sites.until('site a has noticed', async () => (await sites.status('a')).hold === 'restored');
    const advice = '`copyset failover runs --force`) in another site';
    await expect(sites.replication('a').takeOver(bucket, { force: true })).rejects.toThrow(advice);
    await sites.replication('b').takeOver(bucket, { force: true });
  }));

test('a replica without a complete copy points to the restored home', () =>
  tellRoles({ replicas: ['b'] }, async (sites) => {
    const restore = await sites.backUp('a');
    await sites.replication().replicate(bucket, { isMultiPrimary: true });
    await sites.settled('a', 'b');
    sites.network.isolated.add('b');
    await sites.write('b', 'unreplicated');
    await sites.replication().replicate(bucket, { isMultiPrimary: false }, { force: true });
    sites.heal();
    await sites.stoppedIn('b');
    await restore();
    await sites.until('site a has noticed', async () => (await sites.status('a')).hold === 'restored');
    const advice = '`copyset failover runs --force`) in site a';
    await expect(sites.replication('b').takeOver(bucket, { force: true })).rejects.toThrow(advice);
    await sites.replication('a').takeOver(bucket, { force: true });
  }));
