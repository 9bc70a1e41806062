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
    await sites.replication('b').stopReplicating(bucket);
    await putObject(sites.store('b'), 'own', contentOf('own'));
    await sites.home.start();
    await sites.until('the link has stopped', async () => (await sites.link('a')).state === 'stopped');
    expect((await sites.link('a')).problem).toContain('Site b has an independent bucket runs');
    await expect(sites.replication().replicate(bucket, { sites: ['b', 'c'] })).rejects.toThrow('add --force');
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

    await sites.replication('b').stopReplicating(bucket);
    await replicate();
    await sites.until('b has diverged', async () => (await sites.stoppedIn('b'))?.includes('rejoin') === true);
    await sites.replication('b').rejoin(bucket);
    expect(await sites.unreplicated('b')).toEqual(['newer']);
  }));
