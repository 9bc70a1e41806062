/** The writes that a rejoin has set aside are listed, restored and discarded. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import type { UnreplicatedRequest } from '../../../src/clients/admin/unreplicated-service.ts';
import { inOrder } from '../../../src/features/sites/admin/unreplicated/in-order.ts';
import { setAsideBucketName } from '../../../src/features/sites/protocol/holding-buckets.ts';
import { changeBucket, findBucket } from '../../../src/store/catalog/buckets.ts';
import { versionCodec, versionsOf } from '../../../src/store/catalog/records/version.ts';
import { firstRecord } from '../../../src/store/catalog/stored.ts';
import { bodyOf, readAll } from '../../support/bodies.ts';
import { deleteBlock } from '../../support/delete-block.ts';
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

/** Returns each version at the home as `key=content`, or as `-key` for a delete marker, the newest of a key first. */
async function history(sites: RolesStory): Promise<string[]> {
  const store = sites.store('b');
  const describe = async ({
    key,
    versionId,
    isDeleteMarker,
  }: {
    key: string;
    versionId?: string | undefined;
    isDeleteMarker?: boolean;
  }) =>
    isDeleteMarker
      ? `-${key}`
      : `${key}=${Buffer.from(await readAll(await store.get(bucket, key, { versionId }))).toString()}`;
  return Promise.all((await store.listVersions(bucket, everything)).versions.map(describe));
}

const kvOf = (sites: RolesStory, site: string) => present(sites.site(site).running, 'a running site').context.kv;
const hasHolder = async (sites: RolesStory) =>
  (await sites.store('a').listBuckets()).some(({ name }) => name === holder);

test.for([{}, { isMultiPrimary: true }])(
  'a restore replaces nothing newer, and deletes nothing, unless it is forced (%o)',
  (roles) =>
    tellRoles({ ...two, roles }, async (sites) => {
      for (const key of ['both', 'deleted', 'deleted-and-rewritten', 'twice']) await sites.write('a', key, 'old');
      const lost = async () => {
        await write(sites, 'a', 'twice', 'new', 'both', 'twice');
        for (const key of ['deleted', 'deleted-and-rewritten']) await sites.client('a').delete(bucket, key);
        // Site a is only cut off, so its write can be later than that of the new home.
        await sites.replication('b').takeOver(bucket, { force: true });
        await write(sites, 'b', 'both', 'deleted-and-rewritten', 'late');
        await sites.clock.sleep(5_000);
        await write(sites, 'a', 'late');
      };
      await failOver(sites, lost);
      const plan = ['waiting new', 'skipped both', 'waiting twice', 'skipped late', 'skipped -deleted'];
      expect(await handle(sites, 'list')).toEqual(plan);
      expect(await handle(sites, 'restore')).toEqual(plan.map((line) => line.replace('waiting', 'restored')));
      const [rewritten, restored] = ['deleted-and-rewritten=from b', ['new=from a', 'twice=from a']];
      expect(await history(sites)).toEqual(['both=from b', 'deleted=old', rewritten, 'late=from b', ...restored]);

      await handle(sites, 'restore', { bucket: holder, force: true });
      expect(await history(sites)).toEqual(['both=from a', rewritten, 'late=from a', ...restored]);
      expect([await hasHolder(sites), await handle(sites, 'restore', { bucket: holder })]).toEqual([false, []]);
    }),
);

test('with versioning and a standby, the history of a key returns in order, with its markers', () =>
  tellRoles(two, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
    for (const key of ['gone-since', 'key', 'purged']) await sites.write('a', key, '0');
    const { versionId } = await sites.store('a').head(bucket, 'purged');
    const lost = async () => {
      await sites.write('a', 'key', '1');
      await sites.client('a').delete(bucket, 'key');
      await sites.write('a', 'key', '2');
      await sites.client('a').delete(bucket, 'purged', { versionId });
      await sites.write('a', 'gone-since', '1');
    };
    await failOver(sites, lost, () => sites.client('b').delete(bucket, 'gone-since'));
    await sites.replication('b').replicate(bucket, { standby: 'a' });
    await sites.settled('a', 'b');
    const plan = ['waiting key', 'waiting -key', 'waiting key', 'skipped gone-since', 'skipped -purged'];
    expect(await handle(sites, 'list')).toEqual(plan);
    await handle(sites, 'restore');
    const others = ['-gone-since', 'gone-since=0', 'key=2', '-key', 'key=1', 'key=0'];
    expect(await history(sites)).toEqual([...others, 'purged=0']);

    // The delete was about one version, so it must not hide a newer one when that version is gone.
    await sites.client('b').delete(bucket, 'purged', { versionId });
    await sites.write('b', 'purged', '1');
    await handle(sites, 'restore', { bucket, prefix: 'purged', force: true });
    expect(await history(sites)).toEqual([...others, 'purged=1']);
  }));

test('the last file of a checkpoint comes last, and waits if another one is skipped or unreadable', () =>
  tellRoles(two, async (sites) => {
    const lost = async () => {
      for (const step of ['whole', 'mixed', 'damaged']) {
        await sites.put(`${step}/shard`, 60_000);
        await write(sites, 'a', `${step}/.metadata`);
      }
    };
    await failOver(sites, lost, () => write(sites, 'b', 'mixed/shard'));
    const kv = kvOf(sites, 'a');
    const { id } = (await findBucket(kv, holder)).record;
    const { record } = present(await firstRecord(kv, versionCodec, versionsOf(id, 'damaged/shard')), 'the shard');
    const block = { name: present(record.blocks[0] ?? record.manifest, 'a block').name, classId: record.classId };
    for (const volume of sites.site('a').disks.volumes.values()) await deleteBlock(volume, { ...block, fragment: 0 });
    expect(await handle(sites, 'restore')).toEqual([
      ...['restored whole/shard', 'restored whole/.metadata', 'skipped mixed/shard', 'skipped mixed/.metadata'],
      ...['failed damaged/shard', 'skipped damaged/.metadata'],
    ]);
    const revisionOf = async (key: string) => {
      const home = kvOf(sites, 'b');
      return (await firstRecord(home, versionCodec, versionsOf((await findBucket(home, bucket)).record.id, key)))
        ?.revision;
    };
    expect(await revisionOf('whole/.metadata')).toBeGreaterThan((await revisionOf('whole/shard')) ?? Number.NaN);
    await handle(sites, 'restore', { force: true });
    expect(sites.keys('b')).toEqual(['mixed/.metadata', 'mixed/shard', 'whole/.metadata', 'whole/shard']);
  }));

test("a table's log is restored only if the prefix names it", () =>
  tellRoles(two, async (sites) => {
    const logs = ['delta/_delta_log/11.json', 'delta/_delta_log/12.json', 'ice/metadata/00012-x.metadata.json'];
    await failOver(
      sites,
      () => write(sites, 'a', ...logs),
      () => write(sites, 'b', 'delta/_delta_log/11.json'),
    );
    expect(await handle(sites, 'restore', { force: true })).toEqual(logs.map((key) => `skipped ${key}`));
    const named = { bucket, prefix: 'ice/metadata/', force: true };
    expect(await handle(sites, 'restore', named)).toEqual([`restored ${logs[2]}`]);
  }));

test('the writes of one server keep their order if its clock was set back during a save', () =>
  tellRoles(two, async (sites) => {
    const lost = async () => {
      sites.site('a').clockErrorMs = 3_600_000;
      await write(sites, 'a', 'whole/shard', 'mixed/shard');
      sites.site('a').clockErrorMs = 0;
      await write(sites, 'a', 'whole/end', 'mixed/end');
    };
    await failOver(sites, lost, () => write(sites, 'b', 'mixed/shard'));
    const outcomes = ['restored whole/shard', 'skipped mixed/shard', 'restored whole/end', 'skipped mixed/end'];
    expect(await handle(sites, 'restore')).toEqual(outcomes);
  }));

test('writes keep their order if the stamps of one node were ahead of those of another', () =>
  tellRoles(two, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
    const site = sites.site('a');
    const lost = async () => {
      site.clockErrorMs = 3_600_000;
      await sites.write('a', 'key', 'old');
      site.clockErrorMs = 0;
      await sites.write('a', 'key', 'new');
      await write(sites, 'a', 'mixed/shard');
      site.crash();
      site.nodeNumber = 1;
      await site.start();
      await write(sites, 'a', 'mixed/.metadata');
      // This node's next write has an earlier date, which must not pull the last file ahead of the shard.
      site.clockErrorMs = -60_000;
      await write(sites, 'a', 'next');
      site.clockErrorMs = 0;
    };
    await failOver(sites, lost, () => write(sites, 'b', 'mixed/shard'));
    await handle(sites, 'restore');
    expect(await history(sites)).toEqual(['key=new', 'key=old', 'mixed/shard=from b', 'next=from a']);
  }));

test('a restore that is interrupted again and again writes each version once', () =>
  tellRoles(two, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
    const keys = Array.from({ length: 20 }, (_, at) => `key-${(at * 3) % 7}`);
    await failOver(sites, async () => {
      for (const [at, key] of keys.entries()) await sites.write('a', key, String(at));
    });
    const { record } = await findBucket(kvOf(sites, 'a'), holder);
    const names = await Array.fromAsync(inOrder(kvOf(sites, 'a'), record, { prefix: '', window: 3 }));
    expect(names.map(({ key }) => key)).toEqual(keys);

    let interruptions = 0;
    for (let runs = 0; runs < 50 && (await hasHolder(sites)); runs++) {
      const before = (await history(sites)).length;
      const running = handle(sites, 'restore').catch(() => void interruptions++);
      await sites.until(
        'the home has more',
        async () => before === keys.length || (await history(sites)).length > before,
      );
      sites.network.lostAnswers.add('a>b');
      await running;
      sites.network.lostAnswers.clear();
      await sites.settled('a', 'b');
      if (before === keys.length) await handle(sites, 'restore');
    }
    const versions = keys.map((key, at) => `${key}=${at}`).toReversed();
    expect(await history(sites)).toEqual(
      versions.toSorted((left, right) => left.slice(0, 5).localeCompare(right.slice(0, 5))),
    );
    expect([interruptions > 0, await hasHolder(sites)]).toEqual([true, false]);
  }));

test('discarding needs force and spares a locked write, which a restore moves with its lock', () =>
  tellRoles(two, async (sites) => {
    await sites.client('a').changeBucket(bucket, { versioning: 'enabled', objectLock: {} });
    await failOver(sites, async () => {
      await write(sites, 'a', 'locked', 'plain');
      await sites.client('a').changeObject(bucket, 'locked', { lock: { hasLegalHold: true } });
    });
    await expect(handle(sites, 'discard')).rejects.toThrow('the only copy of 2 writes to s3://runs');
    expect(await handle(sites, 'discard', { force: true })).toEqual(['skipped locked', 'discarded plain']);
    await sites.replication('a').takeOver(bucket);
    expect([await handle(sites, 'restore'), await hasHolder(sites)]).toEqual([['restored locked'], false]);
    await sites.settled('a', 'b');
    expect((await sites.store('b').head(bucket, 'locked')).lock).toMatchObject({ hasLegalHold: true });
  }));

test.each(['a rejoin', 'a backup'])(
  'the writes in a holder from %s are not restored into a new bucket of that name',
  (origin) =>
    tellRoles(two, async (sites) => {
      await failOver(sites, () => write(sites, 'a', 'secret'));
      if (origin === 'a backup')
        await changeBucket(kvOf(sites, 'a'), holder, (old) => ({ ...old, setAsideFrom: undefined }));
      await sites.replication('a').stopReplicating(bucket, { force: true });
      await sites.store('a').deleteBucket(bucket);
      await sites.store('a').createBucket(bucket);
      expect(await handle(sites, 'restore', { bucket, force: true })).toEqual(['skipped secret']);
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
    await handle(sites, 'restore');
    for (const name of names) expect(await keysIn('b', name)).toEqual([name]);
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

test('forced deletes of a checkpoint begin with its last file, and spare the shards if that stays', () =>
  tellRoles(two, async (sites) => {
    const keys = ['step-1/shard', 'step-1/.metadata', 'step-2/shard', 'step-2/.metadata'];
    await write(sites, 'a', ...keys);
    const lost = async () => {
      for (const key of keys.toReversed()) await sites.client('a').delete(bucket, key);
    };
    await failOver(sites, lost);
    await write(sites, 'b', 'step-2/.metadata');
    expect(await handle(sites, 'restore', { force: true })).toEqual([
      ...['restored -step-1/.metadata', 'restored -step-2/.metadata'],
      ...['restored -step-1/shard', 'skipped -step-2/shard'],
    ]);
  }));

test('the files of a lost run stay out of a folder that its repetition has completed', () =>
  tellRoles(two, async (sites) => {
    await write(sites, 'a', 'old/_SUCCESS');
    await failOver(
      sites,
      () => write(sites, 'a', 'out/day=1/part-a', 'old/part-a'),
      () => write(sites, 'b', 'out/day=1/part-b', 'out/_SUCCESS'),
    );
    expect(await handle(sites, 'restore')).toEqual(['skipped out/day=1/part-a', 'restored old/part-a']);
    expect(await handle(sites, 'restore', { force: true })).toEqual(['restored out/day=1/part-a']);
  }));

test('versions do not replace each other if the failover has undone the versioning', () =>
  tellRoles(two, async (sites) => {
    await sites.write('a', 'key', '0');
    await failOver(sites, async () => {
      await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
      for (const text of ['1', '2']) await sites.write('a', 'key', text);
    });
    expect(await handle(sites, 'restore')).toEqual(['skipped key', 'skipped key']);
    await sites.client('b').changeBucket(bucket, { versioning: 'enabled' });
    await handle(sites, 'restore');
    expect(await history(sites)).toEqual(['key=2', 'key=1', 'key=0']);
  }));

test('a skipped write neither outlives its delete nor replaces its successor', () =>
  tellRoles(two, async (sites) => {
    await failOver(sites, async () => {
      await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
      for (const key of ['deleted', 'key']) await sites.write('a', key, 'old');
      await sites.client('a').delete(bucket, 'deleted');
      await sites.client('a').changeBucket(bucket, { versioning: 'suspended' });
      await sites.write('a', 'key', 'new');
    });
    await handle(sites, 'restore');
    await handle(sites, 'restore', { force: true });
    expect(await history(sites)).toEqual(['key=new']);
    expect(await handle(sites, 'restore', { bucket, prefix: 'key', force: true })).toEqual(['restored key']);
  }));

test('a skipped delete does not destroy its restored successor', () =>
  tellRoles(two, async (sites) => {
    await sites.write('a', 'key', 'old');
    await failOver(sites, async () => {
      await sites.client('a').changeBucket(bucket, { versioning: 'enabled' });
      await sites.client('a').delete(bucket, 'key');
      await sites.client('a').changeBucket(bucket, { versioning: 'suspended' });
      await sites.write('a', 'key', 'new');
    });
    await handle(sites, 'restore');
    await handle(sites, 'restore', { force: true });
    expect(await history(sites)).toEqual(['key=new']);
  }));

test('a delete that leaves no marker stays set aside as long as an earlier write does', () =>
  tellRoles(two, async (sites) => {
    await failOver(sites, async () => {
      for (const versioning of ['enabled', 'suspended', 'enabled'] as const) {
        await sites.client('a').changeBucket(bucket, { versioning });
        await sites.write('a', 'key');
      }
      await sites.client('a').delete(bucket, 'key');
    });
    await handle(sites, 'restore');
    await handle(sites, 'restore', { force: true });
    await handle(sites, 'restore', { bucket, prefix: 'key', force: true });
    expect(await history(sites)).toEqual([]);
  }));
