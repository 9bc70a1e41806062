/** A bucket with three copies on fast disks, and a cold placement on six others. */
import { hash, randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { findText, S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { runHere } from '../../support/run-command.ts';
import { mountDisk } from '../../virtual/files/disk.ts';

const waiting = { timeout: 600_000, interval: 1_000 };
const asCold = ['x-amz-storage-class', 'STANDARD_IA'] as const;
const rules = Buffer.from(`<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
  <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition></Rule></LifecycleConfiguration>`);

async function start(name: string, coldMebibytes = 1000) {
  const directory = `/mnt/${name}/store`;
  const disk = (label: string, mebibytes: number) => {
    mountDisk(`/mnt/${name}/${label}`, mebibytes);
    return `/mnt/${name}/${label}/copyset`;
  };
  const hot = [1, 2, 3].map((number) => disk(`nvme${number}`, 1000));
  const cold = [1, 2, 3, 4, 5, 6].map((number) => disk(`hdd${number}`, coldMebibytes));
  const dev = await startDev(directory, '--volumes', hot.join(), '--lost-after', '1s');
  const admin = connectAdmin(directory);
  const command = (line: string) => runHere(...line.split(' '), '--dir', directory);
  const run = async (line: string) => expect(await command(line)).toMatchObject({ code: 0 });
  await run('bucket create runs --copies 3');
  await run('bucket placement runs disk=3');
  for (const path of cold) await run(`volume add ${path} --kind hdd`);
  const client = new S3Client(dev.ready);
  const objects = new Map<string, Buffer>();
  return {
    dev,
    cold,
    disk,
    admin,
    command,
    run,
    client,
    setRules: () =>
      client.ask({
        method: 'PUT',
        target: '/runs?lifecycle=',
        body: rules,
        headers: [['content-md5', hash('md5', rules, 'base64')]],
      }),
    async write(count: number, bytes: number) {
      for (let at = 0; at < count; at++) {
        const [key, body] = [`object-${objects.size}`, randomBytes(bytes)];
        await client.put('runs', key, body);
        objects.set(key, body);
      }
    },
    async verify() {
      for (const [key, body] of objects) expect((await client.get('runs', key))?.body.equals(body), key).toBe(true);
    },
    coldStatus: async () => (await admin.listBuckets({ prefix: 'runs' }))[0]?.cold,
    waitsFor: async () => (await dev.status()).jobs.find(({ kind }) => kind === 'move')?.waitsFor,
    async [Symbol.asyncDispose]() {
      client[Symbol.dispose]();
      await dev[Symbol.asyncDispose]();
    },
  };
}

test('uploads and copies name their class, which counts only in a bucket with a cold placement', async () => {
  await using store = await start('uploads');
  const { client, admin } = store;
  const put = (key: string, ...headers: (readonly [string, string])[]) =>
    client.ask({ method: 'PUT', target: `/runs/${key}`, body: Buffer.from(key), headers });
  const copy = (key: string, from: string, ...headers: (readonly [string, string])[]) =>
    client.ask({
      method: 'PUT',
      target: `/runs/${key}`,
      headers: [['x-amz-copy-source', `/runs/${from}`], ...headers],
    });
  await put('early', asCold);
  await store.run('bucket placement runs hdd=6 --erasure 4+2 --cold');
  await put('put', asCold);
  await put('other-class', ['x-amz-storage-class', 'GLACIER']);
  await copy('warmed', 'put');
  await put('cooled');
  await copy('cooled', 'cooled', asCold);
  const text = async (method: string, target: string, more = {}) =>
    (await client.ask({ method, target, ...more })).body.toString();
  const id = findText(await text('POST', '/runs/parts?uploads=', { headers: [asCold] }), 'UploadId');
  await text('PUT', `/runs/parts?partNumber=1&uploadId=${id}`, { body: Buffer.from('part') });
  expect(findText(await text('GET', `/runs/parts?uploadId=${id}`), 'StorageClass')).toBe('STANDARD_IA');
  const part = `<Part><PartNumber>1</PartNumber><ETag>${hash('md5', 'part')}</ETag></Part>`;
  await text('POST', `/runs/parts?uploadId=${id}`, {
    body: Buffer.from(`<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`),
  });

  const listings = [
    await text('GET', '/runs?list-type=2'),
    await text('GET', '/runs'),
    await text('GET', '/runs?versions='),
  ];
  for (const key of ['early', 'put', 'other-class', 'warmed', 'cooled', 'parts']) {
    const isCold = ['put', 'cooled', 'parts'].includes(key);
    const [block] = await Array.fromAsync(admin.objectLocations({ bucket: 'runs', key }));
    expect(
      block?.copies.map(({ kind }) => kind),
      key,
    ).toEqual(isCold ? Array(6).fill('hdd') : Array(3).fill('disk'));
    expect((await client.get('runs', key))?.headers[asCold[0]], key).toBe(isCold ? 'STANDARD_IA' : undefined);
    for (const listing of listings)
      expect(findText(listing.slice(listing.indexOf(`<Key>${key}<`)), 'StorageClass')).toBe(
        isCold ? 'STANDARD_IA' : 'STANDARD',
      );
  }
});

test('status and the commands that remove volumes count the cold placement', async () => {
  await using store = await start('safety');
  expect(await store.command('bucket placement runs hdd --copies 2 --cold')).toMatchObject({
    code: 2,
    err: expect.stringMatching(/cold data of bucket runs.*--force/s),
  });
  await store.run('bucket create single --copies 1');
  expect((await store.command('bucket placement single hdd=2 --cold')).err).toMatch(/Say how many.*--copies 2/);
  await store.run('bucket rm single --yes');
  await store.run('bucket placement runs hdd --erasure 4+2 --cold');
  await store.write(8, MiB);
  await store.setRules();
  await expect.poll(store.coldStatus, waiting).toMatchObject({ erasure: '4+2', usedBytes: 8 * MiB, waitingBytes: 0 });
  expect((await store.command(`volume drain ${store.cold[0]}`)).out).toContain('too few for the code 4+2 on hdd');

  for (const path of store.cold.slice(0, 2)) await rm(path, { recursive: true });
  await store.verify();
  const survives = async () => (await store.dev.status()).classes.find(({ erasure }) => erasure === '4+2');
  await expect.poll(survives, waiting).toMatchObject({ buckets: ['runs'], survives: { volumes: 0 } });
  await rm(store.cold[2] as string, { recursive: true });
  await expect.poll(async () => (await store.dev.status()).lost?.objects, waiting).toBe(8);
});

test('a move waits for a lost cold disk and says so, and the cold placement can be removed again', async () => {
  await using store = await start('waiting');
  await store.run('bucket placement runs hdd --erasure 4+2 --cold');
  await store.write(8, MiB);
  await rm(store.cold[0] as string, { recursive: true });
  await expect.poll(async () => (await store.dev.status()).volumes.some(({ isLost }) => isLost), waiting).toBe(true);
  await store.setRules();
  await expect.poll(store.waitsFor, waiting).toMatch(/another volume|offline/);
  expect(await store.coldStatus()).toMatchObject({ usedBytes: 0, waitingBytes: 8 * MiB });
  await store.run(`volume replace ${store.cold[0]} ${store.disk('hdd7', 1000)}`);
  await expect.poll(store.coldStatus, waiting).toMatchObject({ usedBytes: 8 * MiB, waitingBytes: 0 });

  expect((await store.command('bucket placement runs none --cold')).err).toMatch(/rules of bucket runs.*--force/s);
  await store.run('bucket placement runs none --cold --force');
  for (const path of store.cold.slice(1)) await rm(path, { recursive: true });
  await store.verify();
});

test('a move waits while other disks stand in for the cold ones', async () => {
  await using store = await start('standing-in');
  await store.run(`volume set ${store.cold[0]} --kind tape`);
  await store.run('bucket placement runs tape=1 --cold');
  await store.write(2, MiB);
  await rm(store.cold[0] as string, { recursive: true });
  await expect.poll(async () => (await store.dev.status()).volumes.some(({ isLost }) => isLost), waiting).toBe(true);
  await store.setRules();
  await expect.poll(store.waitsFor, waiting).toBe('another volume of the kind tape');
});

test('the cold placement may be in another S3 service, whose outage stops only the cold objects', async () => {
  await using store = await start('service');
  await using service = await startDev('/mnt/service/other', '--volumes', '1');
  const urlOf = await volumesIn(service.ready, '/mnt/service');
  await store.admin.addVolume({ path: urlOf('cold'), allowUnbalanced: true });
  await store.run('bucket placement runs s3=1 --copies 1 --cold --force');
  await store.write(4, MiB);
  await store.setRules();
  await expect.poll(store.coldStatus, waiting).toMatchObject({ usedBytes: 4 * MiB });
  await store.verify();
  await service.end('SIGKILL');
  await expect.poll(async () => (await store.dev.status()).lost?.objects, waiting).toBe(4);
  await store.write(1, MiB);
});

test('a move leaves the cold disks their reserve', async () => {
  await using store = await start('full', 40);
  await store.run('bucket placement runs hdd --erasure 4+2 --cold');
  await store.write(32, 4 * MiB);
  await store.setRules();
  await expect.poll(store.waitsFor, waiting).toMatch(/^space on volume/);
  const { usedBytes = 0, waitingBytes = 0 } = (await store.coldStatus()) ?? {};
  expect([usedBytes > 0, waitingBytes > 0]).toEqual([true, true]);
  const body = randomBytes(MiB);
  expect((await store.client.ask({ method: 'PUT', target: '/runs/more', body, headers: [asCold] })).status).toBe(200);
  await store.verify();
});
