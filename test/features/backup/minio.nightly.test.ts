/** Backups in a real MinIO: the guide's recipe against thieves, and what can go wrong with such a service. */
import { randomBytes } from 'node:crypto';
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import type { SnapshotStatus } from '../../../src/contracts/admin/backup-service.ts';
import { minio, type S3Service, serviceKey, startS3Service } from '../../../tools/engines/s3-services.ts';
import { describeClient, type Missing } from '../../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../project/deploy/conda.ts';
import { followAdvice, untilReported } from '../../support/advice.ts';
import { findText, S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { startOnDisks, whyNoPrivateDisks } from '../../support/private-disks.ts';
import { runCommand } from '../../support/run-command.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { exampleWith, shellIn } from './guide.ts';
import { backup, backupFolder, failure, objectsIn } from './support.ts';

const patiently = { timeout: 90_000, interval: 500 };

/** A quota follows MinIO's scans of the bucket, which by default take minutes to notice a change. */
const eagerMinio: S3Service = {
  ...minio,
  configure: async (at) => ['env', 'MINIO_SCANNER_SPEED=fastest', ...(await minio.configure(at))],
};

type Programs = { readonly server: string; readonly client: string };

async function installMinio(): Promise<Programs | Missing> {
  const server = await programsOf('minio', [minio.condaPackage]);
  const client = await programsOf('minio-client', ['minio-client']);
  if ('missing' in server) return server;
  return 'missing' in client ? client : { server: server.bin, client: client.bin };
}

/** Starts MinIO, and follows the guide's recipe. `setUp` may change its commands. */
async function startVault(programs: Programs, setUp = (recipe: string) => recipe) {
  const server = await startS3Service(eagerMinio, programs.server);
  onTestFinished(() => server.stop());
  const { endpoint } = server;
  const { path } = await backupFolder();
  const shell = await shellIn(path(), {
    PATH: `${programs.client}:${process.env.PATH}`,
    MC_HOST_vault: endpoint.replace('://', `://${serviceKey.accessKeyId}:${serviceKey.secretAccessKey}@`),
  });
  await shell(setUp(exampleWith('mc mb')));
  await mkdir(path('etc'));
  await copyFile(path('backup-credentials'), path('etc/backup-credentials'));
  await copyFile(path('key'), path('copyset-backup.key'));
  const urlAt = (address: string) =>
    exampleWith('backup-url: s3://')
      .replace(/^backup-url: (.*)\n$/, '$1')
      .replace('https://minio.example.com', address)
      .replace('/etc/', `${path('etc')}/`);
  const keyFile = ['--backup-key-file', path('key')];
  /** The server backs up only on request, and its prunings keep only the last snapshot. */
  const flagsAt = (address: string) => [
    ...['--backup-url', urlAt(address), ...keyFile, '--backup-schedule', 'off', '--drill-schedule', 'off'],
    ...['--backup-keep-all', '0s', '--backup-keep-daily', '0', '--backup-keep-weekly', '0'],
  ];
  const url = urlAt(endpoint);
  return { endpoint, path, shell, url, keyFile, flagsAt, from: [url, ...keyFile] };
}

type Vault = Awaited<ReturnType<typeof startVault>>;

/** Starts a store with the bucket `models`. `changeAndBackUp` replaces all its objects. */
async function startStore({ path, flagsAt, endpoint }: Vault) {
  const directory = path('store');
  const server = await startDev(directory, '--volumes', '1', ...flagsAt(endpoint));
  onTestFinished(() => server[Symbol.asyncDispose]());
  const client = new S3Client(server.ready);
  onTestFinished(() => client[Symbol.dispose]());
  await client.createBucket('models');
  const dir = ['--dir', directory];
  const changeAndBackUp = async () => {
    for (let at = 0; at < 4; at++) await client.put('models', `shard-${at}`, randomBytes(MiB));
    return (await backup('create', ...dir)).snapshot as SnapshotStatus;
  };
  return { server, client, directory, dir, changeAndBackUp };
}

/** Makes two backups, and prunes the first. Returns what the second has, and a time before the attack. */
async function makeHistory(vault: Vault) {
  const store = await startStore(vault);
  await store.changeAndBackUp();
  const snapshot = await store.changeAndBackUp();
  expect(await backup('prune', ...store.dir)).toMatchObject({ removed: [{}] });
  expect(await vault.shell('mc ls --recursive --versions vault/backups/site-a/packs')).toContain(' DEL ');
  const time = new Date().toISOString();
  return { ...store, snapshot, time, objects: await objectsIn(store.client, 'models') };
}

/** Follows the guide's steps after an attack, and expects all objects in the rebuilt store. */
async function expectRecovery({ shell, path }: Vault, history: Awaited<ReturnType<typeof makeHistory>>) {
  await history.server.end('SIGKILL');
  const printed = await shell(exampleWith('--rewind').replace(/(?<=--rewind )\S+/, history.time));
  expect(printed.trim().split('\n').at(-1)).toContain(history.snapshot.id);
  await shell(exampleWith('copyset-backup.key --dir /var/lib').replace('/mnt/backup/copyset', '/mnt/rescue'));
  await using rebuilt = await startDev(path('var/lib/copyset'));
  using reader = new S3Client(rebuilt.ready);
  expect(await objectsIn(reader, 'models')).toEqual(history.objects);
}

/** Changes the recipe, so that deleting a file frees its space. */
const withoutVersions = (recipe: string) => recipe.replace(' --with-lock', '').replace(/^mc ilm .*$/m, '');

describeClient('MinIO', await installMinio(), (programs) => {
  test('the history survives a thief who has the root key of the store', async () => {
    const vault = await startVault(programs);
    const history = await makeHistory(vault);
    const { ready } = history.server;
    const stolen = { AWS_ACCESS_KEY_ID: ready.accessKeyId, AWS_SECRET_ACCESS_KEY: ready.secretAccessKey };
    const asThief = (...args: readonly string[]) => runCommand([...args, '--admin-url', ready.admin], stolen);
    for (const flags of [[], ['--force']]) {
      for (const key of Object.keys(history.objects)) await history.client.put('models', key, randomBytes(100));
      expect(await asThief('backup', 'create')).toMatchObject({ code: 0 });
      expect(await asThief('backup', 'prune', ...flags)).toMatchObject({ last: { result: { removed: [{}] } } });
    }

    // An operator can give a target the credentials of the backups. If it passed this metadata on, MinIO would unpack
    // the archive anywhere in the bucket, and with its dates. So the forged files would be in the bucket's past.
    const earlier = new Date(Date.parse(history.time) - 1).toISOString();
    await vault.shell(`mkdir forged; cd forged
      mc cp --recursive --rewind ${history.time} vault/backups/site-a .
      for file in $(find site-a -type f); do echo forged > $file; done
      tar --format pax --mtime ${earlier} -cf ../forged.tar $(find site-a -type f)`);
    await history.client.createBucket('forged');
    const headers = [['x-amz-meta-snowball-auto-extract', 'true']] as const;
    const body = await readFile(vault.path('forged.tar'));
    await history.client.ask({ method: 'PUT', target: '/forged/archive', headers, body });
    const admin = connectAdmin(history.directory);
    await admin.addTarget({ name: 'forged', bucket: 'forged', url: vault.url.replace('site-a', 'beside') });
    await expect.poll(() => admin.listTargets({})).toMatchObject([{ state: 'in-sync', pendingObjects: 0 }]);

    expect((await runCommand(['backup', 'verify', ...vault.from, '--at', history.snapshot.id])).code).not.toBe(0);
    await expectRecovery(vault, history);
  });

  test("the history survives a thief who also has a node's credentials and backup key", async () => {
    const vault = await startVault(programs);
    const history = await makeHistory(vault);
    await backup('rm', ...vault.from, '--series', history.snapshot.series, '--force');

    const [, accessKeyId = '', secretAccessKey = ''] =
      /= (\S+)\n.*= (\S+)/.exec(await readFile(vault.path('etc/backup-credentials'), 'utf8')) ?? [];
    using thief = new S3Client({ endpoint: vault.endpoint, accessKeyId, secretAccessKey });
    using owner = new S3Client({ endpoint: vault.endpoint, ...serviceKey });
    const body = Buffer.from('Pay us.');
    for (const version of await owner.listVersions('backups')) {
      const key = findText(version, 'Key') ?? '';
      const target = `/backups/${key}?versionId=${findText(version, 'VersionId')}`;
      await thief.put('backups', key, body);
      await thief.delete('backups', key);
      await thief.ask({ method: 'PUT', target, body });
      await thief.ask({ method: 'DELETE', target });
      await thief.ask({ method: 'DELETE', target: `/backups/${key}`, headers: [['x-minio-force-delete', 'true']] });
    }
    const MC_HOST_thief = vault.endpoint.replace('://', `://${accessKeyId}:${secretAccessKey}@`);
    for (const command of [
      'version suspend thief/backups',
      'ilm rule rm --all --force thief/backups',
      'anonymous set public thief/backups',
      'admin policy attach thief readwrite --user copyset-backup',
      'rb --force thief/backups',
    ])
      await expect(vault.shell(`mc ${command}`, { MC_HOST_thief }), command).rejects.toThrow(/Access Denied/i);

    expect(await owner.list('backups')).toEqual([]);
    await expectRecovery(vault, history);
  });

  test('a key that cannot delete makes backups, and the failed pruning names the cause', async () => {
    const vault = await startVault(programs, (recipe) => recipe.replace(', "s3:DeleteObject"]', ']'));
    const { changeAndBackUp, directory, dir } = await startStore(vault);
    for (let round = 0; round < 2; round++) await changeAndBackUp();
    expect(await runCommand(['backup', 'prune', ...dir])).toMatchObject(failure('s3:DeleteObject'));
    await untilReported('backup.prune_failed', directory);
    for (let round = 0; round < 2; round++) await changeAndBackUp();
    const { lines } = await runCommand(['backup', 'ls', ...vault.from]);
    expect(lines).toHaveLength(4);
    for (const { id } of lines) await backup('verify', ...vault.from, '--at', String(id));
  });

  test('space can be freed in a bucket that is over its quota', async () => {
    const vault = await startVault(programs, withoutVersions);
    const { changeAndBackUp, directory, dir } = await startStore(vault);
    using owner = new S3Client({ endpoint: vault.endpoint, ...serviceKey });
    const usedBytes = async () => (await owner.list('backups')).reduce((sum, { bytes }) => sum + bytes, 0);
    const first = await changeAndBackUp();
    for (let round = 0; round < 2; round++) await changeAndBackUp();
    await vault.shell('mc quota set vault/backups --size 8MiB');
    const isRefused = async () =>
      (await owner.ask({ method: 'PUT', target: '/backups/probe', body: randomBytes(1) })).status !== 200;
    await expect.poll(isRefused, patiently).toBe(true);

    const full = { code: 3, last: { errorCode: 'disk.full' } };
    expect(await runCommand(['backup', 'create', ...dir])).toMatchObject(full);
    await backup('rm', vault.url, first.id, ...vault.keyFile, '--force');
    expect(await runCommand(['backup', 'prune', ...dir])).toMatchObject(full);
    await followAdvice('backup.prune_failed', directory, { choose: 'prune --force' });
    expect(await usedBytes()).toBeLessThan(5 * MiB);
    await expect.poll(isRefused, patiently).toBe(false);
    await followAdvice('backup.failed', directory, { choose: 'create' });
    await backup('verify', ...vault.from);
  });

  test('credentials can be rotated while the server runs', async () => {
    const vault = await startVault(programs);
    const { changeAndBackUp, directory, dir } = await startStore(vault);
    await changeAndBackUp();
    await vault.shell('mc admin user add vault copyset-backup the-new-secret');
    expect(await runCommand(['backup', 'create', ...dir])).toMatchObject(failure('credentials'));
    const credentials = 'aws_access_key_id = copyset-backup\naws_secret_access_key = the-new-secret\n';
    const before = () => writeFile(vault.path('etc/backup-credentials'), credentials);
    await followAdvice('backup.failed', directory, { before });
    await backup('verify', ...dir);
  });

  test.skipIf(whyNoPrivateDisks)('clients keep writing to a small disk while the link is too slow', async () => {
    const vault = await startVault(programs);
    using link = new SlowLink({ bytesPerSecond: 8 * MiB, delayMs: 10 });
    const address = await link.expose('far', Number(new URL(vault.endpoint).port));
    await using stack = new AsyncDisposableStack();
    const args = [...vault.flagsAt(`http://${address}`), '--collect-period', '200ms', '--keep-deleted', '0s'];
    const { client, directory } = await startOnDisks(stack, { sizes: [400], volumes: ['d0/v'], args });
    const dir = ['--dir', directory];
    let written = 0;
    const write = () => client.put('models', `shard-${written++ % 40}`, randomBytes(MiB));
    while (written < 40) await write();

    // The backup holds up garbage collection only in its second round, which copies what has changed during the first.
    const creating = runCommand(['backup', 'create', ...dir]);
    while (link.arrived.far < 44 * MiB) await write();
    link.quality = { bytesPerSecond: MiB / 4, delayMs: 10 };
    for (let count = 0; count < 800; count++) await write();
    link.quality = { bytesPerSecond: 1_000 * MiB, delayMs: 0 };
    // It succeeds if it had read all its blocks before they were collected.
    expect((await creating).last.error ?? 'cannot keep up').toContain('cannot keep up');
    await backup('create', ...dir);
    await backup('verify', ...vault.from);
  });
});
