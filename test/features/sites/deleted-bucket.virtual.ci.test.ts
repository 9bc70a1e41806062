/** `copyset undo` brings back a bucket that was deleted in both sites of a protected pair. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { SiteNode } from '../../support/machine-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { VirtualNetwork } from '../../virtual/stories/network.ts';
import { ofEast, ofWest, patiently, rolesAt, startLocalPair, startPair, statusOf } from './protected-pair.ts';

async function copyset({ dir }: SiteNode, line: string): Promise<string> {
  const { out, err } = await runWithText(line.split(' '), { COPYSET_DIR: dir });
  return (out + err).replaceAll(/\s+/g, ' ');
}

/** Each object has its key as its content. */
async function fill({ client }: SiteNode, bucket: string, keys: readonly string[]): Promise<void> {
  await client.createBucket(bucket);
  await mapBounded(keys, 16, (key) => client.put(bucket, key, Buffer.from(key)));
}

const keysIn = async ({ client }: SiteNode, bucket: string) => (await client.list(bucket)).map(({ key }) => key);

/** Makes the requests of `aws s3 rb --force`. */
async function removeWithForce(node: SiteNode, bucket: string): Promise<void> {
  await mapBounded(await keysIn(node, bucket), 16, (key) => node.client.delete(bucket, key));
  expect(await statusOf(node, 'DELETE', bucket)).toBe(204);
}

async function configure({ client }: SiteNode, target: string, text: string): Promise<void> {
  const { status, body } = await client.ask({ method: 'PUT', target, body: Buffer.from(text) });
  expect(status, String(body)).toBeLessThan(300);
}

const read = async ({ client }: SiteNode, target: string) => String((await client.ask({ method: 'GET', target })).body);
const deletedAt = async ({ admin }: SiteNode) => (await admin.status({})).deletedBuckets;

const denial = (bucket: string) => ({
  Effect: 'Deny',
  Principal: '*',
  Action: 's3:GetObject',
  Resource: [`arn:aws:s3:::${bucket}/secret/*`],
});
const grant = {
  Effect: 'Allow',
  Principal: '*',
  Action: 's3:GetObject',
  Resource: 'arn:aws:s3:::runs/*',
  Condition: { IpAddress: { 'aws:SourceIp': '192.0.2.1/32' } },
};
const policy = JSON.stringify({ Version: '2012-10-17', Statement: [denial('runs'), grant] });
const encryption =
  '<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType>' +
  '</BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>';

test('a bucket returns to its home with its 200 objects and its settings', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  const keys = Array.from({ length: 200 }, (_, at) => `data/${100 + at}`);
  await fill(east, 'runs', keys);
  await configure(east, '/runs?policy', policy);
  await configure(east, '/runs?encryption', encryption);
  await configure(east, '/runs?tagging', '<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>');
  await east.admin.replicateBucket({ bucket: 'runs', readsLatest: true, keepsLostStandby: true });
  const settingsAt = (node: SiteNode) =>
    Promise.all(['policy', 'encryption', 'tagging'].map((name) => read(node, `/runs?${name}`)));
  const before = await settingsAt(east);
  expect(before.join()).toMatch(/Deny.*SSE-C/s);
  await removeWithForce(east, 'runs');
  await sleep(30_000);

  expect(await copyset(west, 'undo s3://runs --since 1h --dry-run')).toContain(
    'Would bring back bucket runs. Would restore 200 versions',
  );
  expect(await copyset(east, 'undo s3://runs --since 1h')).toContain('Undo the deletes in site west');
  expect(await copyset(east, 'status')).toMatch(/Bucket runs was deleted.*in site west/);
  expect(await copyset(west, 'undo s3://runs --since 1s')).toContain('was deleted before that time');
  for (const node of [east, west])
    for (const path of ['runs', 'runs/data/100']) expect(await statusOf(node, 'GET', path)).toBe(404);

  const [, advice = ''] =
    /200 versions.*`copyset (undo s3:\/\/runs --since [^ `]+)/.exec(await copyset(west, 'status')) ?? [];
  expect(await copyset(west, advice)).toContain('Brought back bucket runs. Restored 200 versions');
  for (const node of [east, west]) {
    expect(await mapBounded(keys, 16, (key) => read(node, `/runs/${key}`))).toEqual(keys);
    expect(await settingsAt(node)).toEqual(before);
    expect(await rolesAt(node, 'runs')).toBe(ofEast);
    expect(await node.admin.listReplication()).toMatchObject([{ readsLatest: true, keepsLostStandby: true }]);
    expect(await deletedAt(node)).toEqual([]);
  }
  expect(await copyset(west, advice)).toContain('An earlier undo has restored 200 objects');
  expect((await west.admin.status({})).kept).toMatchObject([{ bucket: 'runs', versions: 200 }]);
});

test('a bucket that is deleted again during its return loses nothing, and keeps its history', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  await east.client.createBucket('runs');
  await east.client.enableVersioning('runs');
  for (const content of ['old', 'new'])
    for (const key of ['a/1', 'b/1']) await east.client.put('runs', key, Buffer.from(content));
  const remove = async () => {
    for (const version of await east.client.listVersions('runs')) {
      const [, key, id] = /<Key>([^<]*)<\/Key><VersionId>([^<]*)/.exec(version) ?? [];
      expect(await statusOf(east, 'DELETE', `runs/${key}?versionId=${id}`)).toBe(204);
    }
    expect(await statusOf(east, 'DELETE', 'runs')).toBe(204);
  };
  await remove();
  expect(await copyset(west, 'undo s3://runs/a/ --since 1h')).toContain('Restored 2 versions');
  await east.client.put('runs', 'a/1', Buffer.from('newest'));
  await remove();
  expect(await deletedAt(west)).toMatchObject([{ bucket: 'runs', versions: 7 }]);
  expect(await copyset(west, 'undo s3://runs --since 1h --dry-run')).toContain('Would restore 5 versions');
  expect(await copyset(west, 'undo s3://runs --since 1h')).toContain('Restored 5 versions');
  expect([await read(east, '/runs/a/1'), await read(east, '/runs/b/1')]).toEqual(['newest', 'new']);
  expect(await east.client.listVersions('runs')).toHaveLength(5);
});

test('a new bucket of the same name gets nothing of the deleted one', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  await fill(east, 'runs', ['model', 'secret/key']);
  await configure(east, '/runs?policy', policy);
  await removeWithForce(east, 'runs');
  await fill(east, 'runs', ['later']);
  expect(await copyset(west, 'undo s3://runs --since 1h')).toContain('--into');
  await east.client.createBucket('other');
  expect(await copyset(west, 'undo s3://runs --since 1h --into other')).toContain('Another bucket is named other');
  expect(await copyset(west, 'undo s3://runs --since 1h --into Bad_Name --dry-run')).not.toContain('Would');

  expect(await copyset(west, 'undo s3://runs --since 1h --into old-runs')).toContain('Restored 2 versions');
  expect(await copyset(west, 'undo s3://runs --since 1h --into old-runs')).toContain('has restored 2 objects');
  expect([await keysIn(east, 'runs'), await keysIn(east, 'other')]).toEqual([['later'], []]);
  expect(await keysIn(east, 'old-runs')).toEqual(['model', 'secret/key']);
  expect(JSON.parse(await read(east, '/old-runs?policy')).Statement).toEqual([denial('old-runs')]);

  // Of two deleted buckets, the one that had the name at the given time returns.
  await removeWithForce(east, 'runs');
  expect(await copyset(west, 'undo s3://runs --since 1h')).toMatch(/Restored 2 versions.*Another bucket named runs/);
  expect(await keysIn(east, 'runs')).toEqual(['model', 'secret/key']);
  expect(await copyset(west, 'undo s3://runs --forget --yes')).toContain('Gave up 3 deleted versions');
  expect(await deletedAt(west)).toEqual([]);
});

test('only a full administrator reaches a deleted bucket, which each site then stores as before', async () => {
  await using pair = await startLocalPair({ volumes: 3 });
  const { east, west } = pair;
  const [s3, bucket] = [east.client(), 'runs'];
  const Statement = [{ Effect: 'Allow', Action: ['admin:undoDeletes', 'admin:forgetDeleted', 's3:*'], Resource: '*' }];
  const credentials = await east.admin.createKey({ name: 'ann', policy: JSON.stringify({ Statement }) });
  await s3.createBucket({ Bucket: bucket });
  for (const [at, { directory }] of [east, west].entries())
    expect(
      await runWithText(['bucket', 'placement', bucket, '--copies', `${at + 1}`, '--force', '--dir', directory]),
    ).toMatchObject({ code: 0 });
  await s3.putObject({ Bucket: bucket, Key: 'model', Body: 'secret' });
  await s3.deleteObject({ Bucket: bucket, Key: 'model' });
  await s3.deleteBucket({ Bucket: bucket });
  await sleep(10_000);
  const ann = connectAdmin({ url: (await west.admin.status()).admin ?? '', credentials });
  const request = { bucket, prefix: '', sinceMs: 0, onlyExisting: false };
  await expect(Array.fromAsync(ann.undoDeletes(request))).rejects.toThrow('does not exist');

  await s3.createBucket({ Bucket: bucket });
  expect(await Array.fromAsync(ann.undoDeletes(request))).toMatchObject([{ total: 0, notes: [] }]);
  await expect(Array.fromAsync(ann.undoDeletes({ ...request, into: 'mine' }))).rejects.toThrow('full administrator');
  expect(await ann.forgetDeleted({ bucket, prefix: '', onlyExisting: false })).toMatchObject({ versions: 0 });

  await s3.deleteBucket({ Bucket: bucket });
  expect((await Array.fromAsync(west.admin.undoDeletes(request))).at(-1)).toMatchObject({ restored: 1 });
  for (const [at, { admin }] of [east, west].entries())
    expect(await admin.listBuckets()).toMatchObject([{ name: bucket, copies: at + 1 }]);
});

test('a bucket returns in the survivor once that has taken over from the lost home', async () => {
  await using network = new VirtualNetwork();
  const { east, west, protect } = await startPair(network);
  await protect();
  await fill(east, 'runs', ['model']);
  await removeWithForce(east, 'runs');
  await sleep(10_000);
  await east.machine.killPrograms();
  expect(await copyset(west, 'undo s3://runs --since 1h')).toMatch(/Restored 1 version.*unprotected until site east/);
  await east.start();
  await expect.poll(() => rolesAt(east, 'runs'), patiently).toBe(ofWest);
  expect(await read(east, '/runs/model')).toBe('model');
});

test('the data outlasts garbage collection within the window, and is collected after it', async () => {
  await using network = new VirtualNetwork();
  const options = { 'undo-window': '4min', 'keep-deleted': '0ms', 'collect-period': '5s' };
  const { east, west, protect } = await startPair(network, { options }, options);
  await protect();
  const blocksAt = async ({ admin }: SiteNode) => (await admin.status({})).volumes[0]?.blocks;
  const content = (bucket: string) => Buffer.alloc(100_000, bucket);
  for (const bucket of ['needed', 'scratch']) {
    await east.client.createBucket(bucket);
    await east.client.put(bucket, 'model', content(bucket));
    await removeWithForce(east, bucket);
  }
  const slowly = { timeout: 400_000, interval: 5_000 };
  await expect.poll(() => blocksAt(east), slowly).toBe(0);
  expect(await copyset(west, 'undo s3://needed --since 1h')).toContain('Restored 1 version');
  expect(await blocksAt(west)).toBe(2);
  await expect.poll(() => blocksAt(west), slowly).toBe(1);
  expect([await deletedAt(east), await deletedAt(west)]).toEqual([[], []]);
  expect(await copyset(west, 'undo s3://scratch --since 1h')).toContain('does not exist');
  expect((await west.client.get('needed', 'model'))?.body).toEqual(content('needed'));
});
