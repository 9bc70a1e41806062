/** Which directories and files of a node a call with an access key may name. */
import { mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type AdminClient, connectAdmin } from '../../../src/clients/admin/client.ts';
import { operationNames, operationOf } from '../../../src/contracts/admin/operations.ts';
import { type Server, startServer } from '../../../src/server/library/index.ts';
import { HttpBrowser } from '../console/http-browser.ts';

let folder: string;
let server: Server;
let origin: string;
let remote: AdminClient;
const path = (name: string) => `${folder}/${name}`;
const refusal = 'is not in the allowed-directories';
const secret = 'a'.repeat(64);

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-allowed-'));
  for (const name of ['open', 'opened', 'closed/inner']) await mkdir(path(name), { recursive: true });
  await symlink(path('open'), path('alias'));
  await symlink(path('closed/inner'), path('open/link'));
  await symlink('../closed/missing', path('open/dangling'));
  server = await startServer({ directory: path('data'), allowedDirectories: [path('alias')] });
  await server.admin.createBucket({ bucket: 'models' });
  origin = (await server.admin.status()).admin ?? '';
  remote = connectAdmin({ url: origin, credentials: server.credentials });
});
afterAll(async () => {
  await server.stop();
  await rm(folder, { recursive: true });
});

const calls: Record<string, (place: string) => Promise<unknown>> = {
  addVolume: (place) => remote.addVolume({ path: place }),
  replaceVolume: (place) => Array.fromAsync(remote.replaceVolume({ volume: '0'.repeat(16), path: place })),
  addTarget: (url) => remote.addTarget({ name: 'nas', bucket: 'models', url }),
  createBackup: (url) => Array.fromAsync(remote.createBackup({ url, secret })),
  listBackups: (url) => remote.listBackups({ url, secret }),
  pruneBackups: (url) => Array.fromAsync(remote.pruneBackups({ url, secret })),
  restoreBackup: (url) => Array.fromAsync(remote.restoreBackup({ url, secret })),
};

test('these are all operations that take a place', () => {
  const takesPlace = (field: string) => /path|url|file|director|folder/i.test(field);
  const names = operationNames.filter((name) => Object.keys(operationOf(name).input).some(takesPlace));
  expect(names.toSorted()).toEqual(Object.keys(calls).toSorted());
});

test.each(Object.entries(calls))('%s refuses all places outside the allowed directories', async (_, call) => {
  const directories = ['closed/new', 'opened', 'open/link', 'open/link/new', 'open/dangling', 'open/link/../new'];
  // The URLs name this test's own server.
  const s3 = `s3://models/x?endpoint=${server.endpoint}&credentials=`;
  const hdfs = `hdfs://${new URL(server.endpoint).host}/x?`;
  const urls = [
    s3 + path('closed/key'),
    s3 + encodeURIComponent(path('open/link/../key')),
    `${s3}key`,
    `${s3}${path('open/key')}&credentials=${path('closed/key')}`,
    `${s3}${path('open/key')}&ca=${path('closed/ca')}`,
    `${hdfs}token-file=${path('closed/token')}`,
    `${hdfs}tls=true&ca=${path('closed/ca')}`,
  ];
  for (const place of [...directories.map(path), ...urls]) await expect(call(place), place).rejects.toThrow(refusal);
  await expect(call(`file://${path('closed/new')}`)).rejects.toThrow('s3:// or hdfs://');
  expect(await readdir(path('closed'), { recursive: true })).toEqual(['inner']);
});

test('the console has the same limits', async () => {
  const browser = await HttpBrowser.signedIn(origin, server.credentials);
  expect((await browser.post('/v1/addVolume', { path: path('closed/volume') })).text).toContain(refusal);
  expect((await browser.post('/v1/addVolume', { path: path('open/volume') })).status).toBe(200);
});

test('the operator on the machine may name any place, and a key may then change that target', async () => {
  const target = { name: 'local', bucket: 'models', url: path('chosen') };
  await expect(remote.addTarget(target)).rejects.toThrow(refusal);
  await server.admin.addTarget(target);
  await remote.addTarget({ ...target, bytesPerSecond: 2048 });
  await expect(remote.listBackups({ url: target.url, secret })).rejects.toThrow(refusal);
  await remote.addTarget({ name: 'remote', bucket: 'models', url: path('open/target') });
  expect(await remote.listTargets({})).toHaveLength(2);
});

test("a server refuses to allow its data directory or the backups' credentials", async () => {
  const directory = path('other');
  await expect(startServer({ directory, allowedDirectories: [folder] })).rejects.toThrow(`${directory} (dir)`);
  await writeFile(path('backup-key'), secret);
  const backupUrl = `s3://backups/a?endpoint=${server.endpoint}&credentials=${path('open/key')}`;
  const settings = { directory, backupUrl, backupKeyFile: path('backup-key'), allowedDirectories: [path('alias')] };
  await expect(startServer(settings)).rejects.toThrow('(backup-url)');
});
