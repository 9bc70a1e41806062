/** A target stores no encrypted object as plain text unless its operator accepts that. */
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { targetCodec, targetKey } from '../../../src/store/catalog/records/attachment.ts';
import { readRecord } from '../../../src/store/catalog/stored.ts';
import { testFolder } from '../../store/encryption/support.ts';
import { followAdvice } from '../../support/advice.ts';
import { bodyOf } from '../../support/bodies.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';
import { bucket, MemorySource } from './memory-source.ts';
import { readDirectory } from './support.ts';

async function startWithSecret(): Promise<MemorySource> {
  const source = await MemorySource.start();
  const body = bodyOf(Buffer.from('secret'));
  await source.storage.store.put(bucket, 'secret', { headers: { metadata: {} }, body, encryption: { kind: 'sse-s3' } });
  await source.put('plain', 'plain');
  return source;
}

test('a service is asked to encrypt the copy', async () => {
  await using source = await startWithSecret();
  await using place = await CommandSandbox.start();
  await source.add({
    url: `s3://bucket/home?endpoint=${place.proxy.endpoint}&credentials=${await place.credentialsFile()}`,
  });
  await source.caughtUp();
  const copies = await Promise.all(['secret', 'plain'].map((name) => place.client.head(place.object(name))));
  expect(copies.map(({ encryption }) => encryption)).toEqual(['AES256', undefined]);
}, 60_000);

test('a directory gets the file only with --plain-text, and only its owner can read it', async () => {
  await using source = await startWithSecret();
  const url = (await testFolder())('nas');
  await source.add({ url });
  await source.caughtUp(1);
  expect(await source.uncopied()).toEqual({ secret: expect.stringContaining('--plain-text') as unknown });
  expect(await readDirectory(url)).toEqual({ plain: 'plain' });
  await source.add({ url, plainText: true });
  await source.caughtUp();
  expect(await readDirectory(url)).toEqual({ plain: 'plain', secret: 'secret' });
  const modes = await Promise.all([url, join(url, 'secret')].map(async (path) => (await stat(path)).mode & 0o777));
  expect(modes).toEqual([0o700, 0o600]);
}, 60_000);

test('a target of an older release goes on decrypting, and status names it', async () => {
  await using site = await TestSite.start('a');
  const target = { name: 'copy', bucket, url: (await testFolder())('nas') };
  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
  await site.client().createBucket({ Bucket: bucket });
  await site.admin.addTarget(target);
  await site.client().putBucketEncryption({ Bucket: bucket, ServerSideEncryptionConfiguration: { Rules } });
  await expect(site.admin.addTarget(target)).rejects.toThrow('files would hold plain text');
  await site.stop();
  await withCatalog(site.directory, async (kv) => {
    const key = targetKey('copy');
    const { record } = present(await readRecord(kv, targetCodec, key), 'the target');
    await kv.commit({ put: [{ key, value: targetCodec.encode({ ...record, encrypted: undefined }) }] });
  });
  await site.start();
  await site.client().putObject({ Bucket: bucket, Key: 'secret', Body: 'secret' });
  await expect.poll(() => readDirectory(target.url), { timeout: 30_000 }).toEqual({ secret: 'secret' });
  await followAdvice('target.plain_text', site.directory, { choose: '--plain-text' });
}, 60_000);
