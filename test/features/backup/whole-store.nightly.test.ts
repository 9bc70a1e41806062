/** Backups and restores of whole stores, with real processes and real databases. */
import { randomBytes } from 'node:crypto';
import { readFile, rm } from 'node:fs/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { readSiteState } from '../../../src/store/catalog/nodes.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { postgres, whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { ServedSite } from '../../store/cluster/served-site.ts';
import { S3Client } from '../../support/client.ts';
import { CopysetProgram, copyset, startDev } from '../../support/dev-process.ts';
import { runCommand } from '../../support/run-command.ts';
import { RecordedWriter, readState } from './recorded-writer.ts';
import { backup, backupFolder, objectsIn } from './support.ts';

const missing = whyNoPostgres();

async function startPostgres(): Promise<string> {
  const server = await postgres.start();
  onTestFinished(() => server.stop());
  return String(server.options.catalog);
}

describe.skipIf(missing !== undefined)(`a whole store${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('that was backed up under load and destroyed returns on PostgreSQL as it was at one moment', async () => {
    const { path, manual, from } = await backupFolder();
    await using original = await startDev(
      path('store'),
      ...manual,
      '--collect-period',
      '200ms',
      '--keep-deleted',
      '0s',
    );
    const { accountId } = await original.status();
    const writers = ['one', 'two', 'three'].map((name) => new RecordedWriter(name, original.ready, path('store')));
    const stop = new AbortController();
    const load = Promise.all(writers.map((writer) => writer.run(stop.signal)));
    const afterSteps = (steps: number) =>
      expect
        .poll(() => Math.min(...writers.map(({ moments }) => moments.length)), { timeout: 300_000 })
        .toBeGreaterThan(steps);
    await afterSteps(40);
    await backup('create', '--dir', path('store'));
    await afterSteps(Math.max(...writers.map(({ moments }) => moments.length)) + 20);
    const beganMs = performance.now();
    await backup('create', '--dir', path('store'));
    const endedMs = performance.now();
    await afterSteps(Math.max(...writers.map(({ moments }) => moments.length)) + 5);
    stop.abort();
    await load;
    await original.end('SIGKILL');
    await rm(path('store'), { recursive: true });

    const catalog = await startPostgres();
    const where = ['--dir', path('new'), '--catalog', catalog];
    expect(await copyset('backup', 'restore', ...from, ...where, '--volumes', '3')).toMatchObject({ code: 0 });
    const key = [
      '--root-access-key-id',
      original.ready.accessKeyId,
      '--root-secret-key-file',
      path('new', 'root-secret-key'),
    ];
    await using restored = await startDev(path('new'), '--catalog', catalog, ...key);
    expect(await restored.status()).toMatchObject({ accountId, problems: [] });
    const target = { ...original.ready, endpoint: restored.ready.endpoint };
    const periods = [];
    for (const writer of writers) periods.push(writer.periodOf(await readState(writer, target, path('new'))));
    const earliest = Math.max(beganMs, ...periods.map(({ fromMs }) => fromMs));
    expect(earliest).toBeLessThanOrEqual(Math.min(endedMs, ...periods.map(({ toMs }) => toMs)));

    const kv = await openCatalogAt(catalog);
    const { nodes } = await readSiteState(kv);
    await kv.close();
    expect(nodes.map(({ lease }) => lease.token > 2 ** 32)).toEqual([true]);
  });

  test('is restored by a command that is killed and repeated, although there is a newer backup by then', async () => {
    const { path, manual, from } = await backupFolder();
    await using original = await startDev(path('store'), ...manual, '--volumes', '1');
    using client = new S3Client(original.ready);
    await client.createBucket('models');
    for (let at = 0; at < 300; at++) await client.put('models', `shard-${at}`, randomBytes(MiB));
    await backup('create', '--dir', path('store'));
    const objects = await objectsIn(client, 'models');

    const args = ['backup', 'restore', ...from, '--dir', path('new')];
    const killed = new CopysetProgram(args);
    const written = () =>
      connectAdmin(path('new'))
        .listBuckets()
        .then(([bucket]) => bucket?.objects ?? 0);
    await expect.poll(written, { interval: 10, timeout: 100_000 }).toBeGreaterThan(0);
    killed.signal('SIGKILL');
    expect(await killed.ended).toBeNull();
    {
      await using half = await startDev(path('new'), ...manual);
      expect((await half.status()).problems).toEqual([expect.stringContaining('not finished')]);
      expect((await runCommand(['backup', 'create', '--dir', path('new')])).code).toBe(3);
      await half.end();
    }
    await client.put('models', 'later', randomBytes(10));
    await backup('create', '--dir', path('store'));
    expect(await copyset(...args)).toMatchObject({ code: 0, out: expect.stringContaining('The store already had') });
    await using restored = await startDev(path('new'));
    using reader = new S3Client({ ...original.ready, endpoint: restored.ready.endpoint });
    expect([await objectsIn(reader, 'models'), (await restored.status()).problems]).toEqual([objects, []]);
  });

  test('continues the restore of a bucket after a crash, although the newest backup has only a part', async () => {
    const { path, manual, url } = await backupFolder();
    const dir = ['--dir', path('store')];
    const start = () => startDev(path('store'), ...manual, '--volumes', '1');
    await using first = await start();
    using client = new S3Client(first.ready);
    await client.createBucket('models');
    for (let at = 0; at < 150; at++) await client.put('models', `shard-${at}`, randomBytes(MiB));
    await backup('create', ...dir);
    const objects = await objectsIn(client, 'models');
    for (const key of Object.keys(objects)) await client.delete('models', key);
    await runCommand(['bucket', 'rm', 'models', ...dir]);

    const restore = ['restore', url, 's3://models', ...dir];
    const interrupted = runCommand(['backup', ...restore]);
    await expect.poll(() => client.get('models', 'shard-0'), { interval: 1, timeout: 100_000 }).toBeDefined();
    await first.end('SIGKILL');
    expect((await interrupted).code).not.toBe(0);
    await using second = await start();
    expect((await second.status()).problems).toContainEqual(expect.stringContaining('restore of bucket models'));
    await backup('create', ...dir);
    await backup(...restore);
    using reader = new S3Client(second.ready);
    expect([await objectsIn(reader, 'models'), (await second.status()).problems]).toEqual([objects, []]);
  });

  test('of several nodes is backed up by its coordinator, and restored into another running site', async () => {
    const { path, flags, from } = await backupFolder();
    const catalog = await startPostgres();
    await using site = await ServedSite.create(catalog);
    const args = [...flags, '--volumes', '1', '--replicas', '2', '--backup-schedule', '*/3 * * * * *'];
    const [a, b, c] = [
      await site.start('a', { args }),
      await site.start('b', { args }),
      await site.start('c', { args }),
    ];
    await b.client.createBucket('models');
    for (let at = 0; at < 20; at++) await c.client.put('models', `shard-${at}`, randomBytes(100_000));
    const statement = { Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::models/*' };
    const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
    const key = await connectAdmin(b.directory).createKey({ name: 'reader', policy });
    const objects = await objectsIn(b.client, 'models');
    const waitForBackup = async () => {
      const sinceMs = Date.now();
      const lastGoodMs = async () => (await c.status()).backups?.backup.lastGoodMs ?? 0;
      await expect.poll(lastGoodMs, { timeout: 60_000 }).toBeGreaterThan(sinceMs);
    };
    await waitForBackup();
    await a.stop();
    await waitForBackup();
    const { accountId } = await c.status();
    await Promise.all([b.stop(), c.stop()]);
    const refused = await copyset('backup', 'restore', ...from, '--dir', path('trial'), '--catalog', catalog);
    expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('that the backup was taken of') });
    await expect(readFile(path('trial', 'store.json'))).rejects.toThrow('ENOENT');

    await using other = await ServedSite.create(await startPostgres());
    other.key = { accessKeyId: 'OTHER', secretAccessKey: 'secret-of-the-other-site' };
    const empty = { args: ['--volumes', '1', '--replicas', '2'] };
    const [x, y] = [await other.start('x', empty), await other.start('y', empty)];
    await backup('restore', ...from, '--dir', x.directory);
    const status = await y.status();
    expect([status.accountId, await objectsIn(y.client, 'models')]).toEqual([accountId, objects]);
    using reader = new S3Client({ ...key, endpoint: status.endpoint });
    expect((await reader.get('models', 'shard-0'))?.status).toBe(200);
  });
});
