/** A site of three nodes loses all its machines, and is rebuilt as docs/operating/back-up.md says. */

import { randomBytes } from 'node:crypto';
import { symlink, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { SnapshotStatus } from '../../../src/contracts/admin/backup-service.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { type Machine, ManagedSite } from '../../store/managed-etcd/managed-site.ts';
import { skipWithoutEtcd } from '../../store/managed-etcd/needs-etcd.ts';
import { whole } from '../../support/whole.ts';
import { hubClient, hubEnvironment } from '../hub/clients.ts';
import { exampleWith, shellIn } from './guide.ts';
import { backupFolder, digestOf, filesIn } from './support.ts';

skipWithoutEtcd();

/** Builds the site, and waits for its first scheduled backup. */
async function build(site: ManagedSite): Promise<readonly [Machine, Machine, Machine]> {
  const nodes = [await site.init('a'), await site.join('b'), await site.join('c')] as const;
  await site.untilVoters(3);
  const complete = { safety: whole, nodes: Array(3).fill({ state: 'up' }), volumes: Array(6).fill({}) };
  await expect.poll(() => nodes[0].status(), { timeout: 90_000, interval: 250 }).toMatchObject(complete);
  await expect.poll(async () => (await nodes[0].status()).backups?.backup.lastGoodMs).toBeDefined();
  return nodes;
}

function clientOf({ endpoint }: Machine, { accessKeyId, secretAccessKey }: AccessKey): S3 {
  const credentials = { accessKeyId, secretAccessKey };
  return new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials });
}

const locked = { Bucket: 'releases', Key: 'locked' };
const held = { Bucket: 'releases', Key: 'held' };

/** Fills the buckets `releases` and `runs`, which encrypt everything. */
async function fill(s3: S3): Promise<void> {
  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
  for (const Bucket of ['releases', 'runs'])
    await s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
  await s3.putBucketVersioning({ Bucket: 'releases', VersioningConfiguration: { Status: 'Enabled' } });
  await s3.putObjectLockConfiguration({
    Bucket: 'releases',
    ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled' },
  });
  const retention = { ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate: new Date(Date.now() + 864e5) } as const;
  for (const bytes of [100, 9 * MiB]) await s3.putObject({ ...locked, Body: randomBytes(bytes), ...retention });
  await s3.putObject({ ...held, Body: randomBytes(MiB), ObjectLockLegalHoldStatus: 'ON' });
  for (const step of [100, 200, 300])
    await s3.putObject({ Bucket: 'runs', Key: `llama/step-${step}/weights`, Body: randomBytes(MiB) });
}

/** Returns what a client sees of every version. */
async function versionsOf(s3: S3) {
  const versions = [];
  for (const Bucket of ['releases', 'runs', 'hub']) {
    for (const { Key, VersionId } of (await s3.listObjectVersions({ Bucket })).Versions ?? []) {
      const { Body, ...headers } = await s3.getObject({ Bucket, Key, VersionId });
      const digest = digestOf((await Body?.transformToByteArray()) ?? new Uint8Array());
      versions.push({ Bucket, Key, ...headers, $metadata: undefined, digest });
    }
  }
  return versions;
}

describeClient('huggingface_hub', await hubClient(), ({ python }) => {
  test('a lost site returns with its code, encryption, locks, hub and checkpoints', { timeout: 600_000 }, async () => {
    const { path } = await backupFolder();
    const shell = await shellIn(path(), { PATH: `${dirname(python)}:${process.env.PATH}` });
    await shell(`mkdir -p /mnt/backup/copyset /var/lib model
      copyset backup create-key copyset-backup.key
      copyset encryption create-master-key master.key`);
    const serve = [
      ...['--backup-url', path('mnt/backup/copyset'), '--backup-key-file', path('copyset-backup.key')],
      ...['--master-key-file', path('master.key'), '--metrics-listen', '127.0.0.1:0'],
    ];
    await using lost = await ManagedSite.create({ serve });
    const [a, b] = await build(lost);
    for (const bucket of ['releases', 'runs', 'hub']) await a.json('bucket', 'create', bucket, '--erasure', '3+3');
    const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }] });
    const key = await connectAdmin(a.directory).createKey({ name: 'team', policy });
    const asTeam = ({ endpoint }: Machine, script: string) => shell(script, awsEnvironment({ ...key, endpoint }));
    await fill(clientOf(b, key));
    for (const step of [100, 200])
      await asTeam(b, `copyset checkpoint commit s3://runs/llama/step-${step}/ --step ${step}`);
    const token = (await asTeam(b, 'eval "$(copyset hub token hub --export)"; echo "$HF_TOKEN"')).trim();
    const hf = ({ endpoint, root }: Machine, args: string) =>
      shell(`hf ${args}`, hubEnvironment({ endpoint: `${endpoint}/_hf/hub`, token, home: root }));
    await writeFile(path('model/config.json'), '{}');
    await writeFile(path('model/pytorch_model.bin'), randomBytes(12 * MiB));
    await hf(b, 'upload team/model model --private');
    const versions = await versionsOf(clientOf(b, key));
    await b.json('backup', 'create');
    await Promise.all(lost.machines.map((machine) => machine.destroy()));

    await using rebuilt = await ManagedSite.create({ serve });
    const [x, y, z] = await build(rebuilt);
    await symlink(y.directory, path('var/lib/copyset'));
    const [list = '', ...rest] = exampleWith('--series SERIES').split('\n');
    const listed = (await shell(list)).trim().split('\n');
    const snapshots = listed.map((line) => JSON.parse(line) as SnapshotStatus);
    const { series = '' } = snapshots.find((snapshot) => snapshot.versions > 0) ?? {};
    expect(snapshots.at(-1)).toMatchObject({ versions: 0, series: expect.not.stringMatching(series) });
    await shell(rest.join('\n').replace('SERIES', series.slice(0, 8)));

    const s3 = clientOf(z, key);
    expect(await versionsOf(s3)).toEqual(versions);
    const lockedVersions = versions.filter(({ Bucket }) => Bucket === 'releases');
    expect(lockedVersions.map(({ ServerSideEncryption }) => ServerSideEncryption)).toEqual(Array(3).fill('AES256'));
    for (const { Bucket, Key, VersionId } of lockedVersions)
      await expect(s3.deleteObject({ Bucket, Key, VersionId })).rejects.toThrow(/retention|legal hold/);
    const buckets = await connectAdmin(x.directory).listBuckets();
    expect(buckets.map(({ erasure }) => erasure)).toEqual(['3+3', '3+3', '3+3']);
    expect(await asTeam(z, 'copyset checkpoint latest s3://runs/llama/')).toContain('llama/step-200/');
    await hf(z, 'download team/model --local-dir downloaded');
    expect(await filesIn(path('downloaded'))).toMatchObject(await filesIn(path('model')));

    expect(await x.json('backup', 'verify')).toMatchObject({ result: { snapshot: { versions: versions.length } } });
    expect((await x.status()).issues?.map(({ code }) => code)).toEqual(['backup.other_series']);
  });
});
