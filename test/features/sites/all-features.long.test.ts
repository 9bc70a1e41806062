/**
 * Our worst bugs were two features that each worked alone. Here a narrow key uploads in parts to a versioned bucket,
 * over TLS, in a site of three nodes and in a site on one machine, while the bucket goes through all its roles.
 * A second run adds default encryption and object lock.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { createMasterKeys } from '../../../src/store/storage/master-key-file.ts';
import { isFullRun } from '../../../tools/long-share.ts';
import { S3Client } from '../../support/client.ts';
import { patiently, startDevSite } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { createKey } from './raw-site.ts';

const bucket = 'runs';
const key = 'narrow/model';
const statements = [
  {
    Effect: 'Allow',
    Action: ['s3:PutObject', 's3:GetObject', 's3:DeleteObjectVersion'],
    Resource: `arn:aws:s3:::${bucket}/narrow/*`,
  },
  { Effect: 'Allow', Action: 's3:ListBucketVersions', Resource: `arn:aws:s3:::${bucket}` },
];

const protections = {
  encryption:
    '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>' +
    '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>',
  'object-lock':
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>' +
    '<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>',
};

const title = 'TLS, nodes, versions, parts and a narrow key work in every role of a bucket (protected: %s)';

test.skipIf(!isFullRun).each([false, true])(title, async (isProtected) => {
  await using running = new AsyncDisposableStack();
  const files = running.adopt(await mkdtemp(join(tmpdir(), 'copyset-tls-')), (path) => rm(path, { recursive: true }));
  const [tlsCert, tlsKey] = [join(files, 'cert'), join(files, 'key')];
  await Promise.all([writeFile(tlsCert, testCertificate.cert), writeFile(tlsKey, testCertificate.key)]);
  const masterKeyFile = join(files, 'master-key');
  await createMasterKeys(masterKeyFile);
  const a = running.use(await TestSite.start('a', { tlsCert, tlsKey, masterKeyFile }));
  const b = running.use(
    await startDevSite('--tls-cert', tlsCert, '--tls-key', tlsKey, '--master-key-file', masterKeyFile),
  );
  const { admin } = b.nodes[0];
  await admin.joinSite({ invitation: (await a.admin.inviteSite({ name: 'b', as: 'a' })).invitation });
  const connect = (credentials: { accessKeyId: string; secretAccessKey: string }) =>
    running.use(new S3Client({ ...credentials, endpoint: a.server.endpoint, ca: testCertificate.cert }));
  const root = connect(a.server.credentials);
  await root.createBucket(bucket);
  await root.enableVersioning(bucket);
  for (const [setting, document] of isProtected ? Object.entries(protections) : []) {
    const request = { method: 'PUT', target: `/${bucket}?${setting}=`, body: Buffer.from(document) };
    expect((await root.ask(request)).status).toBe(200);
  }
  const narrow = await createKey(a, 'narrow', statements);
  const inB = b.nodes.map((node) => node.clientWith(narrow));
  let clients = [connect(narrow), ...inB];
  let uploads = 0;

  /** Every client uploads a version. All clients then read the last one, and list the same versions. */
  async function uploadEverywhere(): Promise<void> {
    for (const client of clients) {
      const parts = [Buffer.alloc(5 * MiB, ++uploads), Buffer.from('end')];
      const whole = Buffer.concat(parts);
      await client.putParts(bucket, key, parts);
      await expect(client.put(bucket, 'other', whole.subarray(0, 1))).rejects.toThrow('403');
      for (const reader of clients) {
        const hasArrived = async () => whole.equals((await reader.get(bucket, key))?.body ?? Buffer.alloc(0));
        await expect.poll(hasArrived, patiently).toBe(true);
      }
      if (isProtected) await expectProtected(client);
    }
    const [first, ...others] = await Promise.all(clients.map((client) => client.listVersions(bucket)));
    expect(first).toHaveLength(uploads);
    for (const other of others) expect(other).toEqual(first);
    if (clients === inB) return;
    const last = (await Array.fromAsync(admin.verifySites({}))).at(-1);
    expect(last).toMatchObject({ state: 'equal', versions: uploads });
  }
  const status = async () => (await admin.listReplication({}))[0];

  await a.admin.replicateBucket({ bucket, sites: ['b'] });
  for (const client of inB) await expect.poll(() => client.listVersions(bucket), patiently).toEqual([]);
  await uploadEverywhere();

  await a.admin.replicateBucket({ bucket, isMultiPrimary: true });
  await expect.poll(async () => (await status())?.writers, patiently).toHaveLength(2);
  await uploadEverywhere();

  await a.admin.replicateBucket({ bucket, isMultiPrimary: false });
  await a.admin.replicateBucket({ bucket, standby: 'b', readsLatest: true });
  await expect.poll(async () => (await status())?.standby?.state, patiently).toBe('ready');
  expect(await admin.takeOverBucket({ bucket })).toMatchObject({ kind: 'planned' });
  await uploadEverywhere();

  await a.admin.takeOverBucket({ bucket });
  await uploadEverywhere();
  await a.stop();
  expect(await admin.takeOverBucket({ bucket, force: true })).toMatchObject({ kind: 'forced', isLossless: true });
  clients = inB;
  await uploadEverywhere();
});

async function expectProtected(client: S3Client): Promise<void> {
  const { headers } = await client.ask({ method: 'HEAD', target: `/${bucket}/${key}` });
  expect(headers['x-amz-server-side-encryption']).toBe('AES256');
  const target = `/${bucket}/${key}?versionId=${String(headers['x-amz-version-id'])}`;
  const { status, body } = await client.ask({ method: 'DELETE', target });
  expect([status, body.toString()]).toEqual([403, expect.stringContaining('compliance retention')]);
}
