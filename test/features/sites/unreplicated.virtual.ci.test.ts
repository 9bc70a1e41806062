/** `copyset unreplicated` with whole servers. test/simulation/sites/unreplicated.ci.test.ts covers its rules. */
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { download, keysIn } from '../../support/test-edge.ts';

/** These names are equal as far as they fit into the name of a bucket that holds writes. */
const buckets = ['ann', 'bob'].map((tenant) => `${'long-'.repeat(11)}${tenant}`);
const Key = 'step-1/weights';

async function describeObject(site: TestSite, Bucket: string) {
  const s3 = site.client();
  const head = await s3.headObject({ Bucket, Key, ChecksumMode: 'ENABLED' });
  const { ETag, Metadata, ContentType, ChecksumSHA256, ServerSideEncryption } = head;
  const { TagSet } = await s3.getObjectTagging({ Bucket, Key });
  const text = String(await download(s3, Bucket, Key));
  return { ETag, Metadata, ContentType, ChecksumSHA256, ServerSideEncryption, TagSet, text };
}

test('one command lists the writes of all buckets, discards some, and restores the rest as they were', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  const run = (...args: string[]) => runWithText(['unreplicated', ...args, '--dir', east.directory], {}, true);
  const states = async (site: TestSite) => (await site.admin.listReplication()).map(({ links }) => links[0]?.state);
  for (const Bucket of buckets) {
    await east.client().createBucket({ Bucket });
    await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
  }
  await expect.poll(() => states(west)).toEqual(['in-sync', 'in-sync']);
  await west.stop();
  const details = {
    Metadata: { step: '1' },
    ContentType: 'model/x',
    Tagging: 'a=b',
    ChecksumAlgorithm: 'SHA256',
  } as const;
  for (const Bucket of buckets) {
    await east.client().putObject({ Bucket, Key, Body: Bucket, ServerSideEncryption: 'AES256', ...details });
    await east.client().putObject({ Bucket, Key: 'tmp/scratch', Body: 'x' });
  }
  const before = await Promise.all(buckets.map((Bucket) => describeObject(east, Bucket)));
  await east.stop();
  await west.start();
  for (const bucket of buckets) await west.admin.takeOverBucket({ bucket, force: true });
  await east.start();
  const homes = async () => (await east.admin.listReplication()).map(({ home }) => home);
  await expect.poll(homes).toEqual(['west', 'west']);
  for (const bucket of buckets) await Array.fromAsync(east.admin.rejoinBucket({ bucket }));

  const listed = await run();
  for (const bucket of buckets) expect(listed.out).toContain(`s3://${bucket}/${Key}\n`);
  expect(listed.out).toContain('A restore would bring back 4 writes');
  const scratch = `s3://${buckets[0]}/tmp/`;
  expect(await run(scratch, '--discard')).toMatchObject({
    code: 2,
    err: expect.stringContaining('only copy of 1 write'),
  });
  expect(await run(scratch, '--discard', '--force')).toMatchObject({ code: 0, out: 'Discarded 1 write (1 B).\n' });
  await followAdvice('replication.set_aside', east.directory);

  // Only east has the master key, so the objects are read there after they have come back through west.
  expect(await Promise.all(buckets.map((Bucket) => describeObject(east, Bucket)))).toEqual(before);
  expect(await Promise.all(buckets.map((Bucket) => keysIn(west.client(), Bucket)))).toEqual([
    [Key],
    [Key, 'tmp/scratch'],
  ]);
  expect((await east.client().listBuckets({})).Buckets?.map(({ Name }) => Name)).toEqual(buckets);
});
