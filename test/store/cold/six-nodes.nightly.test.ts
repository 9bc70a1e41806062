/** The AWS CLI sets a transition, and the objects move while clients read and overwrite them, and machines fail. */
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { describe, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { sized } from '../../support/size.ts';
import { commandOn, untilSettled, withEtcd } from '../cluster/operated-site.ts';
import { type ServedNode, ServedSite } from '../cluster/served-site.ts';
import { aws, checkFiles, syncFiles, whySkipped, writeFiles } from '../erasure/stock-tools.ts';

const dataBytes = sized({ sample: 256, full: 1024 }) * MiB;
const patiently = { timeout: sized({ sample: 180_000, full: 600_000 }), interval: 500 };
const missing = whySkipped ?? whyNoEtcd();
const Bucket = 'runs';
const args = ['--volumes', '2', '--lost-after', '2s', '--collect-period', '2s', '--keep-deleted', '10s'];
const Rules = [{ Status: 'Enabled', Filter: {}, Transitions: [{ Days: 0, StorageClass: 'STANDARD_IA' }] }];

/** Overwrites some keys, and compares them and the files with what was written, until `stop` is called. */
async function startClients(s3: S3, check: () => Promise<void>) {
  const written = new Map<string, Buffer>();
  const put = async (Key: string) => {
    const Body = randomBytes(MiB);
    await s3.putObject({ Bucket, Key, Body });
    written.set(Key, Body);
  };
  const verify = async (Key: string) => {
    const read = await (await s3.getObject({ Bucket, Key })).Body?.transformToByteArray();
    expect(written.get(Key)?.equals(read as Uint8Array), Key).toBe(true);
  };
  const keys = Array.from({ length: 16 }, (_, at) => `overwritten-${at}`);
  for (const key of keys) await put(key);
  let isRunning = true;
  const overwrite = async () => {
    for (let round = 0; isRunning; round++) {
      const key = keys[round % keys.length] as string;
      await verify(key);
      await put(key);
      await sleep(200);
    }
  };
  const read = async () => {
    while (isRunning) await check().then(() => sleep(2_000));
  };
  const running = Promise.all([overwrite(), read()]);
  running.catch(() => undefined);
  return async () => {
    isRunning = false;
    await running;
    for (const key of keys) await verify(key).then(() => s3.deleteObject({ Bucket, Key: key }));
  };
}

describe.skipIf(missing)(`six nodes with a fast and a slow disk each${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('move a bucket from three copies to 4+2 despite a killed node and a lost cold disk', {
    timeout: 900_000,
  }, async () => {
    await using site = await ServedSite.create(catalog('cold'));
    const first = await site.start('a', { args });
    const others = await Promise.all(['b', 'c', 'd', 'e', 'f'].map((name) => site.start(name, { args })));
    const [front, damaged] = others as [ServedNode, ServedNode];
    const run = async (line: string) => expect(await commandOn(front, ...line.split(' '))).toMatchObject({ code: 0 });
    await untilSettled(front, { problems: [], volumes: { length: 12 } });
    const byNode = Map.groupBy((await front.status()).volumes, ({ node }) => node);
    const slow = [...byNode.values()].map((volumes) => present(volumes[1], 'a second volume'));
    for (const { id } of slow) await run(`volume set ${id} --kind hdd`);
    await run('bucket create runs --copies 3');
    await run('bucket placement runs disk=3');
    await run('bucket placement runs hdd=6 --erasure 4+2 --cold');
    const [target, files] = [{ ...site.key, endpoint: front.endpoint }, join(site.folder, 'files')];
    await writeFiles(files, dataBytes);
    await syncFiles(target, files, `${Bucket}/files`);
    const s3 = new S3({ endpoint: front.endpoint, region: 'us-east-1', forcePathStyle: true, credentials: site.key });
    const listed = async () => (await s3.listObjectsV2({ Bucket, Prefix: 'files/' })).Contents ?? [];
    const before = await listed();
    const cold = async () => (await connectAdmin(front.directory).listBuckets({}))[0]?.cold;
    const live = async (kind: string) =>
      (await front.status()).volumes.reduce((sum, each) => sum + (each.kind === kind ? each.liveBytes : 0), 0) /
      dataBytes;
    expect([await live('disk'), await live('hdd')]).toEqual([expect.closeTo(3, 1), 0]);

    const stopClients = await startClients(s3, () => checkFiles(target, files, `${Bucket}/files`));
    const configuration = ['--lifecycle-configuration', JSON.stringify({ Rules })];
    await aws(target, 's3api', 'put-bucket-lifecycle-configuration', '--bucket', Bucket, ...configuration);
    await expect.poll(async () => (await cold())?.usedBytes, { ...patiently, interval: 50 }).toBeGreaterThan(0);
    expect((await front.status()).nodes?.find(({ isCoordinator }) => isCoordinator)?.name, 'the mover').toBe('a');
    await first.stop('SIGKILL');
    const lost = present(
      slow.find(({ node }) => node === damaged.name),
      'a cold disk',
    );
    await rm(lost.path, { recursive: true });
    expect((await cold())?.waitingBytes, 'the bytes that were left at the failures').toBeGreaterThan(0);
    const waitsFor = async () => (await front.status()).jobs.find(({ kind }) => kind === 'move')?.waitsFor;
    await expect.poll(waitsFor, patiently).toMatch(/volume/);
    await checkFiles(target, files, `${Bucket}/files`);

    await site.start('a', { args });
    const replace = await commandOn(damaged, 'volume', 'replace', lost.id, join(site.folder, 'new-disk'), '--force');
    expect(replace).toMatchObject({ code: 0 });
    await expect.poll(cold, patiently).toMatchObject({ waitingBytes: 0 });
    await stopClients();
    await expect.poll(() => live('disk'), patiently).toBe(0);
    await expect.poll(() => live('hdd'), patiently).toBeCloseTo(1.5, 1);
    await checkFiles(target, files, `${Bucket}/files`);
    expect(await listed()).toEqual(before.map((object) => ({ ...object, StorageClass: 'STANDARD_IA' })));
    await run('scrub --deep');
  });
});
