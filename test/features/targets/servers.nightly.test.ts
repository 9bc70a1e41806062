/** Targets of real servers: the commands, the checks of a new target, encryption, replicas, and kill -9. */
import { randomBytes } from 'node:crypto';
import { symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { putInParts } from '../../support/put-in-parts.ts';
import { runWithText } from '../../support/run-command.ts';
import { caughtUp, clientOf, Elsewhere, patiently, statusOf, untilStatus, writeCredentials } from './support.ts';

vi.setConfig({ testTimeout: 180_000 });

const running = new AsyncDisposableStack();
const small = { volumes: 1 };
let elsewhere: Elsewhere;
let site: TestSite;
beforeAll(async () => {
  elsewhere = running.use(await Elsewhere.start());
  site = running.use(await TestSite.start('a', { ...small, metricsListen: '127.0.0.1:0' }));
}, 120_000);
afterAll(() => running.disposeAsync());

const run = (line: string) => runWithText([...line.split(' '), '--dir', site.directory]);

describe.concurrent('a server', () => {
  test('copies multipart and encrypted objects, reports SSE-C, and shows no credentials', async () => {
    const [s3, Bucket, place] = [site.client(), 'models', await elsewhere.bucket()];
    await s3.createBucket({ Bucket });
    const client = running.adopt(clientOf(site.server.endpoint, site.server.credentials), (each) => each.close());
    const content = randomBytes(12 * MiB);
    await putInParts(client, { bucket: Bucket, key: 'parts' }, { content });
    await s3.putObject({ Bucket, Key: 'sse-s3', Body: 'plain', ServerSideEncryption: 'AES256' });
    const access = `--to-endpoint ${place.proxy.endpoint} --to-credentials ${elsewhere.credentials}`;
    const added = await run(`target add cloud s3://models s3://${place.bucket} ${access} --delete --bandwidth 1GiB`);
    expect(added.out, added.err).toContain('Target cloud copies s3://models to');
    await caughtUp(site.admin, 'cloud');
    const copies = await place.read();
    expect([copies['sse-s3'], copies.parts === content.toString('latin1')]).toEqual(['plain', true]);
    expect((await elsewhere.client.head({ bucket: place.bucket, key: 'parts' })).etag).toMatch(/-3$/);

    await s3.putObject({
      Bucket,
      Key: 'sse-c',
      Body: 'x',
      SSECustomerAlgorithm: 'AES256',
      SSECustomerKey: 'k'.repeat(32),
    });
    await caughtUp(site.admin, 'cloud', { uncopiedObjects: 1 });
    const shown = [];
    for (const line of ['status', 'target ls', 'target ls cloud', 'target limit cloud off', 'target ls --json'])
      shown.push((await run(line)).out);
    expect(shown[0]).toMatch(/s3:\/\/models → cloud: in sync, 1 object NOT copied; everything else written before/);
    expect(shown[0]).toContain('1 object cannot be copied to target cloud');
    expect(shown[1]).toContain('copies deletes, at most 1');
    expect(shown[2]).toContain("sse-c: it is encrypted with a client's key");
    const metrics = await (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text();
    expect(metrics).toContain('copyset_target_uncopied_objects{target="cloud"} 1');
    expect([...shown, ...site.log].join()).not.toContain(elsewhere.site.server.credentials.secretAccessKey);
    expect((await run('target rm cloud')).out).toContain('was removed');
    expect((await run('target scan cloud')).err).toContain('There is no target cloud');
  });

  test("refuses a target that is the store's own, taken or unusable", async () => {
    await site.client().createBucket({ Bucket: 'own' });
    const add = (url: string, name = 'bad') => site.admin.addTarget({ name, bucket: 'own', url });
    const link = join(elsewhere.folder, 'link');
    await symlink(site.directory, link);
    const [volume] = (await site.admin.status()).volumes;
    for (const url of [site.directory, `${volume?.path}/x`, `${link}/new/x`, '/'])
      await expect(add(url)).rejects.toThrow('where this store keeps its own files');
    const file = await writeCredentials(join(elsewhere.folder, 'own-key'), site.server.credentials);
    const access = `?endpoint=${site.server.endpoint.replace('127.0.0.1', 'localhost')}&credentials=${file}`;
    await expect(add(`s3://own/copy${access}`)).rejects.toThrow('the bucket own itself');
    await expect(add(`s3://missing${access}`)).rejects.toThrow('the bucket missing does not exist');
    const otherKey = access.replace(file, elsewhere.credentials);
    await expect(add(`s3://own${otherKey}`)).rejects.toThrow('the access key is wrong');
    const withoutScheme = await run(`target add bad s3://own ${elsewhere.directory().url} --to-endpoint http://host`);
    expect(withoutScheme.err).toContain('begins with s3://');
    await expect(add(join(elsewhere.folder, 'no/parent'))).rejects.toThrow('Cannot use');
    await expect(add('s3://b?endpoint=http://me:hunter2@host&credentials=/x')).rejects.toThrow('must not contain');
    expect(site.log.join()).not.toContain('hunter2');
    const { url } = elsewhere.directory();
    await add(url, 'good');
    await expect(add(`${url}/below`)).rejects.toThrow('Target good writes to the same place');
    await expect(add(elsewhere.directory().url, 'good')).rejects.toMatchObject({ code: 'already_exists' });
  });

  test('at a replica claims only what its link has brought, and goes on after a failover', async () => {
    await using a = await TestSite.start('a', small);
    await using b = await TestSite.start('b', small);
    const [Bucket, place] = ['runs', elsewhere.directory()];
    await a.admit(b);
    await a.client().createBucket({ Bucket });
    await a.admin.replicateBucket({ bucket: Bucket, sites: ['a', 'b'] });
    await b.admin.addTarget({ name: 'nas', bucket: Bucket, url: place.url, deletes: true });
    await a.client().putObject({ Bucket, Key: 'first', Body: '1' });
    await caughtUp(b.admin, 'nas');
    expect(await place.read()).toEqual({ first: '1' });
    await a.stop();
    const stoppedMs = Date.now();
    await b.admin.scanTarget({ name: 'nas' });
    await untilStatus(b.admin, 'nas', { state: 'in-sync' });
    expect((await statusOf(b.admin, 'nas'))?.watermarkMs).toBeLessThanOrEqual(stoppedMs);
    await b.admin.takeOverBucket({ bucket: Bucket, force: true });
    await b.client().putObject({ Bucket, Key: 'second', Body: '2' });
    await b.client().deleteObject({ Bucket, Key: 'first' });
    await caughtUp(b.admin, 'nas');
    expect(await place.read()).toEqual({ second: '2' });
  });

  test('that is killed after a write has arrived still knows that the copy is its own', async () => {
    const [directory, place] = [elsewhere.directory().url, await elsewhere.bucket()];
    const start = async () => {
      const dev = running.use(await startDev(directory, '--volumes', '1'));
      return { dev, s3: running.adopt(clientOf(dev.ready.endpoint, dev.ready), (client) => client.close()) };
    };
    const [first, admin, path] = [await start(), connectAdmin(directory), { bucket: 'runs', key: 'late' }];
    await first.s3.createBucket('runs');
    await admin.addTarget({ name: 'cloud', bucket: 'runs', url: place.url, deletes: true });
    place.proxy.decide = ({ method }) => (method === 'PUT' ? 'late' : undefined);
    await first.s3.put(path, Buffer.from('1'));
    await vi.waitUntil(() => place.proxy.deliverLate().then(async () => (await place.read()).late), patiently);
    await first.dev.end('SIGKILL');
    const second = await start();
    await second.s3.delete(path);
    await caughtUp(admin, 'cloud');
    expect(await place.read()).toEqual({});
  });
});
