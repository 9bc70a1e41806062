/** `copyset unreplicated` with whole servers. test/simulation/sites/unreplicated.ci.test.ts has rarer cases. */
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { download, keysIn } from '../../support/test-edge.ts';

const Bucket = 'runs';

type Writes = { readonly lost: () => Promise<unknown>; readonly since?: () => Promise<unknown> };

/** East acknowledges `lost` while west is stopped. West takes over and does `since`, and then east rejoins. */
async function failOver(east: TestSite, west: TestSite, { lost, since }: Writes): Promise<void> {
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
  await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
  await west.stop();
  await lost();
  await east.stop();
  await west.start();
  await west.admin.takeOverBucket({ bucket: Bucket, force: true });
  await since?.();
  await east.start();
  await expect.poll(async () => (await east.admin.listReplication())[0]?.home).toBe('west');
  await Array.fromAsync(east.admin.rejoinBucket({ bucket: Bucket }));
}

/** The shell's endpoint is that of another store, which the command must ignore. */
function run({ directory }: TestSite, ...args: string[]) {
  return runWithText(['unreplicated', ...args], { COPYSET_DIR: directory, AWS_ENDPOINT_URL: 'http://[::1]:1' }, true);
}

test('the old home copies objects to an empty prefix of their bucket, and a deleted lock file stays away', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  const put = (site: TestSite, Key: string, more = {}) =>
    site.client().putObject({ Bucket, Key, Body: site.name, ...more });
  await east.client().createBucket({ Bucket });
  await put(east, 'old');
  const details = { Metadata: { step: '1' }, ContentType: 'model/x', Tagging: 'a=b' };
  await failOver(east, west, {
    lost: async () => {
      for (const Key of ['both', 'job.lock', 'tmp/scratch']) await put(east, Key);
      await put(east, 'weights', details);
      await east.client().deleteObject({ Bucket, Key: 'old' });
    },
    since: async () => {
      for (const Key of ['both', 'job.lock']) await put(west, Key, { IfNoneMatch: '*' });
      await west.client().deleteObject({ Bucket, Key: 'job.lock' });
    },
  });

  expect((await run(east)).out).toContain('s3://runs/weights\nFound 5 writes (16 B).');
  const refusal = (text: string) => ({ code: 2, err: expect.stringContaining(text) });
  expect(await run(east, 's3://runs/tmp/', '--discard')).toMatchObject(refusal('only copy of 1 write'));
  expect((await run(east, 's3://runs/tmp/', '--discard', '--force')).out).toBe('Discarded 1 write (4 B).\n');
  expect(await run(east, Bucket, '--copy-to', 's3://runs')).toMatchObject(refusal('a prefix of their own'));
  expect(await run(east, Bucket, '--copy-to', 's3://runs/aside')).toMatchObject({
    code: 0,
    out: expect.stringContaining('Copied 3 objects (12 B) to s3://runs/aside/.\nLeft out 1 delete and 0 older'),
  });
  expect(await run(east, Bucket, '--copy-to', 's3://runs/aside/')).toMatchObject(refusal('is not empty'));

  const s3 = west.client();
  expect(await keysIn(s3, Bucket)).toEqual(['aside/both', 'aside/job.lock', 'aside/weights', 'both', 'old']);
  for (const [Key, text] of Object.entries({ both: 'west', 'aside/both': 'east' }))
    expect(String(await download(s3, Bucket, Key))).toBe(text);
  const copy = { Bucket, Key: 'aside/weights' };
  expect(await s3.headObject(copy)).toMatchObject({ Metadata: details.Metadata, ContentType: details.ContentType });
  expect((await s3.getObjectTagging(copy)).TagSet).toEqual([{ Key: 'a', Value: 'b' }]);
  expect((await s3.getBucketVersioning({ Bucket })).Status).toBeUndefined();

  // The advice names a new bucket, because the policy of the original one may not protect other keys.
  await followAdvice('replication.set_aside', east.directory, { choose: ['create', '--copy-to', '--discard'] });
  const buckets = (await east.client().listBuckets({})).Buckets?.map(({ Name = '' }) => Name) ?? [];
  expect(buckets).toEqual([Bucket, expect.stringMatching(/^set-aside-/)]);
  expect(await keysIn(east.client(), buckets[1] ?? '')).toHaveLength(3);
  expect(await keysIn(s3, Bucket)).toHaveLength(5);
});

test('a copy takes the newest versions, goes on after a failure, and then leaves a checkpoint incomplete', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  const put = (Key: string, more = {}) => east.client().putObject({ Bucket, Key, Body: 'old', ...more });
  await east.client().createBucket({ Bucket });
  await east.client().putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  // This key is too long for a prefix before it.
  const shard = 'run/step-1/shard'.padEnd(1024, '0');
  await failOver(east, west, {
    lost: async () => {
      for (const Key of ['other', shard, 'run/step-1/.metadata', 'run/twice']) await put(Key);
      await put('run/twice', { Body: 'new', ServerSideEncryption: 'AES256' });
    },
  });

  const { code, out } = await run(east, 's3://runs/ru', '--copy-to', 's3://runs/aside/', '--json');
  const summary = { state: 'failed', copied: 1, failed: 2, deletes: 0, olderVersions: 1 };
  expect([code, JSON.parse(out.trim().split('\n').at(-1) ?? '')]).toMatchObject([3, summary]);
  expect(await keysIn(west.client(), Bucket)).toEqual(['aside/run/twice']);
  expect(String(await download(west.client(), Bucket, 'aside/run/twice'))).toBe('new');
  expect((await west.client().headObject({ Bucket, Key: 'aside/run/twice' })).ServerSideEncryption).toBe('AES256');
});
