/** The writes that a rejoin has set aside are listed and discarded. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import type { UnreplicatedRequest } from '../../../src/contracts/admin/unreplicated-service.ts';
import { setAsideBucketName } from '../../../src/features/sites/protocol/holding-buckets.ts';
import { changeBucket } from '../../../src/store/catalog/buckets.ts';
import { bodyOf } from '../../support/bodies.ts';
import { type RolesStory, tellRoles } from './roles-story.ts';
import { bucket } from './world.ts';

const two = { replicas: ['b'] };
const holder = `${bucket}.unreplicated`;
const everything = { prefix: '', delimiter: '', after: undefined, limit: 1000 };

type Step = () => Promise<unknown>;

/** Site a acknowledges `lost` while it is cut off. Site b takes over and does `since`, and then site a rejoins. */
async function failOver(sites: RolesStory, lost: Step, since?: Step): Promise<void> {
  await sites.settled('a', 'b');
  sites.cutOff('a');
  await sites.clock.sleep(2_000);
  await lost();
  await sites.replication('b').takeOver(bucket, { force: true });
  await since?.();
  sites.heal();
  await sites.stoppedIn('a');
  await sites.replication('a').rejoin(bucket);
}

async function write(sites: RolesStory, site: string, ...keys: readonly string[]): Promise<void> {
  for (const key of keys) await sites.write(site, key, `from ${site}`);
}

/** Returns `outcome key` for each write, with a minus before the key of a delete. */
async function handle(sites: RolesStory, action: UnreplicatedRequest['action'], more: object = {}): Promise<string[]> {
  const writes = await Array.fromAsync(sites.replication('a').undo.handleUnreplicated({ action, ...more }));
  return writes.map(({ outcome, isDelete, key }) => `${outcome} ${isDelete ? '-' : ''}${key}`);
}

const kvOf = (sites: RolesStory, site: string) => present(sites.site(site).running, 'a running site').context.kv;
const hasHolder = async (sites: RolesStory) =>
  (await sites.store('a').listBuckets()).some(({ name }) => name === holder);

test.for([{}, { isMultiPrimary: true }])('the list has the writes and deletes that the home lacks (%o)', (roles) =>
  tellRoles({ ...two, roles }, async (sites) => {
    await write(sites, 'a', 'deleted', 'replicated');
    const lost = async () => {
      await write(sites, 'a', 'new', 'both');
      await sites.client('a').delete(bucket, 'deleted');
    };
    await failOver(sites, lost, () => write(sites, 'b', 'both'));
    expect(await handle(sites, 'list')).toEqual(['waiting both', 'waiting -deleted', 'waiting new']);
    await handle(sites, 'discard', { force: true });
    expect([await hasHolder(sites), await handle(sites, 'list', { bucket: holder })]).toEqual([false, []]);
  }),
);

test('discarding needs force, and spares a locked write', () =>
  tellRoles(two, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled', objectLock: {} });
    await failOver(sites, async () => {
      await write(sites, 'a', 'locked', 'plain');
      await sites.client('a').changeObject(bucket, 'locked', { lock: { hasLegalHold: true } });
    });
    await expect(handle(sites, 'discard')).rejects.toThrow('the only copy of 2 writes to s3://runs');
    expect(await handle(sites, 'discard', { force: true })).toEqual(['skipped locked', 'discarded plain']);
    expect(await handle(sites, 'list')).toEqual(['waiting locked']);
  }));

test.each(['a rejoin', 'a backup'])('a holder from %s does not belong to a new bucket of the same name', (origin) =>
  tellRoles(two, async (sites) => {
    await failOver(sites, () => write(sites, 'a', 'secret'));
    if (origin === 'a backup')
      await changeBucket(kvOf(sites, 'a'), holder, (old) => ({ ...old, setAsideFrom: undefined }));
    await sites.replication('a').stopReplicating(bucket, { force: true });
    await sites.store('a').deleteBucket(bucket);
    await sites.store('a').createBucket(bucket);
    const writes = sites.replication('a').undo.handleUnreplicated({ action: 'list', bucket });
    expect(await Array.fromAsync(writes)).toMatchObject([{ bucket: holder, key: 'secret' }]);
  }),
);

test("a bucket that is named after the holder of another bucket does not get that bucket's writes", () =>
  tellRoles(two, async (sites) => {
    const victim = 'v'.repeat(60);
    const thief = setAsideBucketName(victim).replace('.unreplicated', '');
    const names = [thief, victim];
    const keysIn = async (site: string, name: string) =>
      (await sites.store(site).listVersions(name, everything)).versions.map(({ key }) => key);
    for (const name of names) {
      await sites.store('a').createBucket(name);
      await sites.replication('a').replicate(name, { sites: ['a', 'b'] });
    }
    await sites.clock.sleep(20_000);
    sites.cutOff('a');
    for (const name of names) {
      await sites.client('a').put(name, name, { headers: { metadata: {} }, body: bodyOf(Buffer.from('secret')) });
      await sites.replication('b').takeOver(name, { force: true });
    }
    sites.heal();
    await sites.clock.sleep(20_000);
    await sites.replication('a').rejoin(thief);
    const held = await keysIn('a', (await sites.replication('a').rejoin(victim)).setAsideIn);
    const listed = await handle(sites, 'list', { bucket: victim });
    expect([held, listed]).toEqual([[victim], [`waiting ${victim}`]]);
  }));

test('the holder gets the default encryption of its bucket', () =>
  tellRoles(two, async (sites) => {
    const encryption = { kind: 'sse-s3' } as const;
    // These sites have no master key, so the setting is stored directly, after the last write.
    const encrypt = async () => {
      for (const site of ['a', 'b']) await changeBucket(kvOf(sites, site), bucket, (old) => ({ ...old, encryption }));
    };
    await failOver(sites, () => write(sites, 'a', 'lost'), encrypt);
    expect(await sites.store('a').headBucket(holder)).toMatchObject({ encryption });
  }));
