/** `copyset locate` and `copyset shards` with one server, a site of nodes, and two sites. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import type { CopysetError } from '../../../src/base/errors.ts';
import { MiB } from '../../../src/base/units.ts';
import { type DataLocation, type Holder, locateDataSet } from '../../../src/cli/client/scheduling/data-set.ts';
import type { ShardPlan } from '../../../src/cli/client/scheduling/shard-plan.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { LocalityService } from '../../../src/contracts/admin/locality-service.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { policy, startRemoteStore } from '../../api/admin/remote-store.ts';
import { waiting, withEtcd } from '../../store/cluster/operated-site.ts';
import { ServedSite } from '../../store/cluster/served-site.ts';
import { S3Client } from '../../support/client.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { bytesOnDisks, remoteWithNarrowKey, startNodes } from './support.ts';

type Store = { readonly directory: string };

const clientOf = ({ server }: TestSite) => new S3Client({ ...server.credentials, endpoint: server.endpoint });
const run = ({ directory }: Store, ...args: readonly string[]) => runCommand([...args, '--dir', directory]);
const locate = async (store: Store, prefix: string) => (await run(store, 'locate', prefix)).last as DataLocation;
const bytesByName = (holders: readonly Holder[]) => Object.fromEntries(holders.map(({ name, bytes }) => [name, bytes]));

test('a data set is the current versions in a directory, one object, or the keys with a beginning', async () => {
  await using store = await TestSite.start('a');
  using client = clientOf(store);
  await client.createBucket('data');
  await client.enableVersioning('data');
  const put = (key: string, bytes: number) => client.put('data', key, Buffer.alloc(bytes));
  for (const bytes of [100, 200, 300]) await put('train/b', bytes);
  const sizes = { 'train/': 0, 'train/a': 1, 'train/b': 2, 'train/bb': 4, 'train/c': 8, 'train/d': 0, train2: 16 };
  for (const [key, bytes] of Object.entries(sizes)) await put(key, bytes);
  await client.delete('data', 'train/c');

  for (const limit of [1, 2, 3]) {
    const inPages: LocalityService = { locateObjects: (query) => store.admin.locateObjects({ ...query, limit }) };
    const progress: number[] = [];
    const location = await locateDataSet(
      inPages,
      { bucket: 'data', key: 'train' },
      { onProgress: (files) => progress.push(files) },
    );
    expect(location).toMatchObject({ files: 4, bytes: 7 });
    expect(progress.length).toBeGreaterThan(2);
  }
  expect(await locate(store, 's3://data/train')).toMatchObject({ files: 4, bytes: 7, nodes: [{ bytes: 7 }] });
  expect(await locate(store, 's3://data/train/b')).toMatchObject({ files: 1, bytes: 2 });
  expect(await locate(store, 's3://data/tr')).toMatchObject({ files: 5, bytes: 23 });
  expect((await run(store, 'locate', 's3://data/train/c')).err).toContain('there are no objects');
  const pastDeleted = await store.admin.locateObjects({ bucket: 'data', prefix: '', after: 'train/bb', limit: 1 });
  expect(pastDeleted.next, 'the name of a deleted object is not shown').toBe('train/d');
  const outside = store.admin.locateObjects({ bucket: 'data', prefix: 'train2', after: 'a' });
  await expect(outside).rejects.toMatchObject({ code: 'request.invalid' });

  const file = join(store.directory, 'workers.yaml');
  await writeFile(file, '[{ name: a }, { name: b, weight: 0 }]');
  for (const [args, message] of [
    [[], '--workers must be a number'],
    [['--workers', '0'], '--workers must be a number'],
    [['--workers', file], '1.weight'],
    [['--workers', '2', '--previous', file], `cannot read ${file}`],
  ] as const) {
    const refused = await run(store, 'shards', 's3://data', ...args);
    expect(refused).toMatchObject({ code: 2, err: expect.stringContaining(message) });
  }
});

test('a key locates only the objects that it may list', async () => {
  await using store = await startRemoteStore();
  using client = new S3Client({ ...store.server.credentials, endpoint: store.server.endpoint });
  for (const bucket of ['data', 'closed']) {
    await client.createBucket(bucket);
    for (const key of ['secret/0', 'train/0']) await client.put(bucket, key, Buffer.from('sample'));
  }
  const denial = policy({ Effect: 'Deny', Principal: '*', Action: 's3:ListBucket', Resource: 'arn:aws:s3:::closed' });
  await client.ask({ method: 'PUT', target: '/closed?policy', body: Buffer.from(denial) });
  const [locating, listing] = [{ Action: 'admin:locateObjects' }, { Action: 's3:ListBucket' }];
  const onlyTrain = { ...listing, Condition: { StringLike: { 's3:prefix': 'train/*' } } };
  const onlyOther = { Resource: 'arn:aws:s3:::other' };

  for (const [statements, bucket, key, expected] of [
    [[locating, listing], 'data', '', 2],
    [[locating, onlyTrain], 'data', 'train', 1],
    [[locating, onlyTrain], 'data', '', 'access.denied'],
    [[locating, listing], 'closed', '', 'access.denied'],
    [[{ Action: 'admin:ReadOnly' }], 'data', '', 'access.denied'],
    [[listing], 'data', '', 'access.denied'],
    [[locating, { ...listing, ...onlyOther }], 'data', '', 'access.denied'],
    [[{ ...locating, ...onlyOther }, listing], 'missing', '', 'access.denied'],
  ] as const) {
    const result = locateDataSet(store.connect(await store.keyWith(...statements)), { bucket, key });
    const outcome = await result.then(
      ({ files }) => files,
      ({ code }: CopysetError) => code,
    );
    expect(outcome, JSON.stringify([statements, bucket, key])).toBe(expected);
  }
});

test('a site holds the versions that it has confirmed', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  using client = clientOf(sites.a);
  await client.createBucket('data');
  await client.put('data', 'early', randomBytes(100));
  await sites.a.admin.replicateBucket({ bucket: 'data', sites: ['b'] });
  const sitesAt = async (site: TestSite) => bytesByName((await locate(site, 's3://data')).sites ?? []);
  for (const site of [sites.a, sites.b]) await expect.poll(() => sitesAt(site)).toEqual({ a: 100, b: 100 });
  await sites.b.stop();
  await client.put('data', 'late', randomBytes(50));
  expect(await sitesAt(sites.a)).toEqual({ a: 150, b: 100 });
});

const missing = whyNoEtcd();

describe.skipIf(missing !== undefined)(`a site of nodes${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('has its data where the commands say', async () => {
    await using site = await ServedSite.create(catalog('locate'));
    const [east, west] = [
      ['--zone', 'east'],
      ['--zone', 'west'],
    ];
    const [a, , c] = await startNodes(site, { a: [...east, '--machine', 'gpu-a'], b: east, c: west });
    const admin = connectAdmin(a.directory);
    await admin.createBucket({ bucket: 'data', copies: 2, writeQuorum: 2, blockBytes: MiB });
    const keys = Array.from({ length: 30 }, (_, at) => `small/${at}`);
    await mapBounded(keys, 8, (key) => a.client.put('data', key, randomBytes(1_000)));
    // An object with this many blocks has a manifest.
    await a.client.putParts('data', 'large', [randomBytes(17 * MiB), randomBytes(1_000)]);

    const remote = await remoteWithNarrowKey(a);
    const { nodes, zones } = (await runCommand(['locate', 's3://data'], remote)).last as DataLocation;
    expect(bytesByName(nodes)).toEqual(await bytesOnDisks(admin, 'data', [...keys, 'large'], 'node'));
    expect(bytesByName(zones)).toEqual(await bytesOnDisks(admin, 'data', [...keys, 'large'], 'zone'));
    const { out } = await runWithText(['locate', 's3://data', '--dir', a.directory]);
    expect(out).toMatch(/^31 files, 17 MiB\n\nNODE .*\nwest +17 MiB +100 %\n$/s);

    const [workersFile, planFile] = [join(site.folder, 'workers.yaml'), join(site.folder, 'plan.json')];
    await writeFile(workersFile, '[{ name: 0, machine: gpu-a }, { name: 1, machine: b }, { name: 2, zone: west }]');
    const plan = (await runCommand(['shards', 's3://data/small', '--workers', workersFile], remote)).last as ShardPlan;
    expect(plan.workers.map(({ endpoint }) => endpoint)).toEqual(nodes.map(({ endpoint }) => endpoint));
    for (const { node, files, bytes, bytesOnNode } of plan.workers.slice(0, 2)) {
      const onDisks = await bytesOnDisks(
        admin,
        'data',
        files.map(({ key }) => key),
        'node',
      );
      expect([bytes, bytesOnNode]).toEqual([10_000, onDisks[node ?? '']]);
    }
    await writeFile(planFile, JSON.stringify(plan));
    const next = await run(a, 'shards', 's3://data/small', '--workers', '2', '--previous', planFile);
    expect(next).toMatchObject({
      last: { movedFiles: 10, maxFill: 1 },
      err: expect.stringContaining('10 files moved'),
    });

    await c?.stop();
    const zonesNow = async () => Object.keys(bytesByName((await locate(a, 's3://data/small')).zones));
    await expect.poll(zonesNow, waiting).toEqual(['east']);
  });
});
