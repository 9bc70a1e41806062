/** The audit log of a running server records what operators do through the admin API, and what clients may not do. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { S3ServiceException } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { startDev } from '../support/dev-process.ts';
import { TestSite } from '../support/joined-sites.ts';

test('changes and refused calls of the admin API are recorded, without secrets', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-audit-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  await using dev = await startDev(folder);
  const admin = connectAdmin(folder);
  const policy = JSON.stringify({ Statement: { Effect: 'Allow', Action: 's3:*', Resource: '*' } });
  const { accessKeyId, secretAccessKey } = await admin.createKey({ name: 'ann', policy });
  await admin.listKeys({});
  await admin.setKey({ accessKeyId, enabled: false });
  await Array.fromAsync(admin.scrub({}));
  await Array.fromAsync(admin.drainVolume({ volume: 'none' }));
  await admin.replaceRootKey({ secretAccessKey: 'top-secret-of-the-root-key' });
  await expect(admin.addVolume({ path: 'ftp://ann:top-secret@127.0.0.1:1/a' })).rejects.toThrow();
  expect((await fetch(new URL('/v1/listKeys', dev.ready.admin), { method: 'POST' })).ok).toBe(false);

  const operator = { who: 'operator', source: 'socket' };
  await expect
    .poll(() => dev.audit)
    .toMatchObject([
      { ...operator, action: 'admin:createKey', input: { name: 'ann', policy }, created: accessKeyId, result: 'ok' },
      { ...operator, action: 'admin:setKey', input: { accessKeyId, enabled: false }, result: 'ok' },
      { ...operator, action: 'admin:scrub', result: 'started' },
      { ...operator, action: 'admin:scrub', result: 'ok' },
      { ...operator, action: 'admin:drainVolume', result: 'started' },
      { ...operator, action: 'admin:drainVolume', result: 'failed' },
      { ...operator, action: 'admin:replaceRootKey', result: 'ok' },
      { ...operator, action: 'admin:addVolume', result: 'refused' },
      { who: 'anonymous', source: '127.0.0.1', action: 'admin:listKeys', result: 'refused' },
    ]);
  for (const secret of [secretAccessKey, 'top-secret']) expect(JSON.stringify(dev.audit)).not.toContain(secret);
});

test('the line of a refused copy names its source and the missing permission', async () => {
  await using site = await TestSite.start('main');
  const root = site.client();
  await root.createBucket({ Bucket: 'own' });
  await root.createBucket({ Bucket: 'with-acls' });
  await root.deletePublicAccessBlock({ Bucket: 'with-acls' });
  await root.createBucket({ Bucket: 'no-acls', ObjectOwnership: 'BucketOwnerEnforced' });
  for (const Bucket of ['with-acls', 'no-acls']) await root.putObject({ Bucket, Key: 'secret', Body: 'secret' });
  const Statement = { Effect: 'Allow', Action: ['s3:PutObject', 's3:GetObject'], Resource: 'arn:aws:s3:::own/*' };
  const s3 = site.client(await site.admin.createKey({ name: 'ann', policy: JSON.stringify({ Statement }) }));
  const refusalOf = async (source: string) => {
    const copying = s3.copyObject({ Bucket: 'own', Key: 'copy', CopySource: source });
    const error = await copying.then(
      () => undefined,
      (thrown: S3ServiceException) => thrown,
    );
    const find = () =>
      site.log.find((line) => line.includes('"audit"') && line.includes(`${error?.$metadata.requestId}`));
    await expect.poll(find).toBeDefined();
    const line = JSON.parse(find() ?? '') as { reason: string };
    expect(line).toMatchObject({ resource: '/own/copy', copy_source: `/${source}`, result: 'refused' });
    return { reason: line.reason, message: error?.message };
  };
  for (const source of ['with-acls/secret', 'with-acls/missing', 'no-acls/secret'])
    expect((await refusalOf(source)).reason).toContain(`do not allow s3:GetObject for s3://${source}`);
  expect((await refusalOf('own/missing')).reason).toContain('does not exist');
  // The client must not learn which objects exist.
  expect((await refusalOf('with-acls/secret')).message).toBe((await refusalOf('with-acls/missing')).message);
});
