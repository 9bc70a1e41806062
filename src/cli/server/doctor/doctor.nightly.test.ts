import { once } from 'node:events';
import { chmod, chown, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { copyset, startDev } from '../../../../test/support/dev-process.ts';
import { createWithoutChecksums } from '../../../../test/support/postgres-checksums.ts';
import { runWithText } from '../../../../test/support/run-command.ts';
import { testCertificate } from '../../../../test/support/test-certificate.ts';
import { startLocalPostgres } from '../../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { mountOf, parseMounts } from '../../../base/os/mounts.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { lowestFormatLevel } from '../../../contracts/storage/format-level.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { storeCodec, storeKey } from '../../../store/catalog/records/store-entry.ts';
import { checkCatalog } from '../../../store/offline/checks/catalog.ts';
import { checkDisks } from '../../../store/offline/checks/disks.ts';
import { openCatalogAt } from '../../../store/startup/catalog/catalog-url.ts';
import { checkCertificate } from './certificate.ts';

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-doctor-'));
});

afterEach(() => rm(folder, { recursive: true }));

/** The exit code must fit the results. */
async function runDoctor(...args: readonly string[]): Promise<readonly Diagnosis[]> {
  const { code, out, err } = await copyset('doctor', '--json', ...args);
  expect(err).toBe('');
  const found = out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Diagnosis);
  expect(code).toBe(found.some(({ state }) => state === 'problem') ? 3 : 0);
  return found;
}

test('finds a used port, volumes on one disk and too much memory, and explains what to do', async () => {
  const other = createServer().listen(0, '127.0.0.1');
  await once(other, 'listening');
  const { port } = other.address() as AddressInfo;
  const config = join(folder, 'copyset.yaml');
  const volumes = ['v1', 'v2', 'v3'].map((name) => join(folder, name));
  const lines = [
    `dir: ${folder}/store`,
    `listen: 127.0.0.1:${port}`,
    'metrics-listen: 127.0.0.1:0',
    'memory-bytes: 1TiB',
  ];
  await writeFile(config, [...lines, `volumes: [${volumes.join()}]`].join('\n'));
  const problems = (await runDoctor('--config', config)).filter(({ state }) => state === 'problem');
  other.close();
  expect(problems.map(({ check }) => check)).toEqual(expect.arrayContaining(['disks', 'memory', 'port']));
  expect(problems.filter(({ fix }) => fix === undefined)).toEqual([]);
});

test('works while the server runs, and finds a missing volume after it has stopped', async () => {
  const store = join(folder, 'store');
  {
    await using dev = await startDev(store, '--volumes', '3');
    const found = await runDoctor('--dir', store);
    expect(found).toContainEqual({ check: 'server', state: 'ok', message: 'The server is ready.' });
    expect(await dev.end()).toBe(0);
  }
  await rm(join(store, 'volumes/v2'), { recursive: true });
  const message = `There is no volume at ${join(store, 'volumes/v2')}.`;
  expect(await runDoctor('--dir', store)).toContainEqual(expect.objectContaining({ state: 'problem', message }));
});

test("does not take another store's server for that of this one", async () => {
  await using other = await startDev(join(folder, 'other'));
  const port = new URL(other.ready.metrics).host;
  const found = await runDoctor('--dir', join(folder, 'store'), '--listen', '127.0.0.1:0', '--metrics-listen', port);
  expect(found).toContainEqual({ check: 'server', state: 'ok', message: 'No server is running.' });
  expect(found).toContainEqual(expect.objectContaining({ check: 'port', state: 'problem' }));
});

const isRoot = process.getuid?.() === 0;

test.skipIf(!isRoot)(`finds volumes that the server cannot use${isRoot ? '' : ', skipped: needs root'}`, async () => {
  const directory = join(folder, 'data');
  const paths = ['wrong', 'missing', 'right'].map((name) => join(folder, name)) as [string, string, string];
  for (const path of [directory, paths[0], paths[2]]) await mkdir(path);
  for (const path of [directory, paths[2]]) await chown(path, 1234, 1234);
  const found = await checkDisks({ directory, catalog: undefined, volumes: paths.map((path) => ({ path })) });
  expect(found.flatMap(({ fix = '' }) => (fix.includes('1234') ? fix : []))).toEqual([
    `chown -R 1234:1234 ${paths[0]}`,
    `install -d -o 1234 -g 1234 ${paths[1]}`,
  ]);
});

test('checks the end of a certificate and who can read its key', async () => {
  const tls = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
  await writeFile(tls.cert, testCertificate.cert);
  await writeFile(tls.key, testCertificate.key, { mode: 0o600 });
  const [whole] = await checkCertificate({ tls }, 0);
  const endMs = Number(/in (\d+) days/.exec(whole?.message ?? '')?.[1]) * 86_400_000;
  expect(await checkCertificate({ tls }, endMs - 86_400_000)).toMatchObject([{ state: 'warning' }]);
  await chmod(tls.key, 0o644);
  expect(await checkCertificate({ tls }, endMs + 2 * 86_400_000)).toMatchObject([
    { state: 'problem', message: expect.stringContaining('has expired') },
    { state: 'problem', fix: expect.stringContaining(`chmod 600 ${tls.key}`) },
  ]);
});

const noPostgres = whyNoPostgres();
const skipped = noPostgres === undefined ? '' : `, skipped: ${noPostgres}`;

test.skipIf(noPostgres !== undefined)(`checks PostgreSQL and its settings${skipped}`, async () => {
  await createWithoutChecksums(join(folder, 'postgres'));
  const server = await startLocalPostgres({ directory: join(folder, 'postgres'), settings: ['fsync=off'] });
  const found = await checkCatalog({ catalog: server.url });
  await server.stop();
  expect(found.map(({ message }) => message)).toEqual([
    expect.stringContaining('fsync=off'),
    expect.stringContaining('data_checksums=off'),
    expect.stringContaining('no synchronous standby'),
  ]);
  expect(await checkCatalog({ catalog: server.url })).toMatchObject([{ state: 'problem', fix: expect.any(String) }]);
});

test.skipIf(noPostgres !== undefined)(`refuses another format, as \`catalog recover\` does${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.adopt(await startLocalPostgres({ directory: join(folder, 'postgres') }), (each) => each.stop());
  const kv = stack.adopt(await openCatalogAt(url), (each) => each.close());
  const store = { id: '0123456789abcdef' as StoreId, createdAtMs: 0, hashAlgorithm: 0x1e, copies: 3 };
  const value = storeCodec.encode({ ...store, formatLevel: lowestFormatLevel - 1 });
  await kv.commit({ put: [{ key: storeKey, value }] });
  const refusal = expect.stringContaining('`copyset import --all-buckets');
  expect(await checkCatalog({ catalog: url })).toMatchObject([{ state: 'problem', message: refusal }]);
  const result = await runWithText(['catalog', 'recover', '--dir', join(folder, 'new'), '--catalog', url]);
  expect(result).toMatchObject({ code: 2, err: refusal });
});

test('finds the mount of a path', () => {
  const mounts = parseMounts(`28 1 254:0 / / rw,relatime - ext4 /dev/vda rw
40 28 8:1 / /mnt/my\\040disk rw,noatime shared:1 - ext4 /dev/sda1 rw,data=writeback
`);
  const disk = { path: '/mnt/my disk', type: 'ext4', source: '/dev/sda1' };
  expect(mountOf('/mnt/my disk/copyset', mounts)).toEqual({
    ...disk,
    options: ['rw', 'noatime', 'rw', 'data=writeback'],
  });
  expect(mountOf('/mnt/my disk 2', mounts)?.path).toBe('/');
});
