/** Folders, keys and servers for the tests of backups. */
import { createHash, randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import type { BackupResult } from '../../../src/contracts/admin/backup-service.ts';
import type { S3Client } from '../../support/client.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';

/** Creates a key and an empty directory for backups, and returns the flags that make a server use them. */
export async function backupFlags(folder: string): Promise<string[]> {
  const [url, keyFile] = [join(folder, 'backups'), join(folder, 'key')];
  await mkdir(url);
  await writeFile(keyFile, randomBytes(32).toString('hex'));
  return ['--backup-url', url, '--backup-key-file', keyFile];
}

/** A folder that is deleted after the test. `from` has the arguments with which a command reads the backups. */
export async function backupFolder() {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-backups-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const flags = await backupFlags(folder);
  const path = (...names: readonly string[]) => join(folder, ...names);
  const manual = [...flags, '--backup-schedule', 'off', '--drill-schedule', 'off'];
  return { path, flags, manual, url: path('backups'), from: [path('backups'), '--backup-key-file', path('key')] };
}

/** Runs `copyset backup …` in this process, and expects it to succeed. */
export async function backup(...args: readonly string[]): Promise<BackupResult> {
  const { code, last, err } = await runCommand(['backup', ...args]);
  expect({ code, error: last.error, err }).toEqual({ code: 0, err: '' });
  return last.result as BackupResult;
}

/** Matches the result of a command whose job has failed with this text in its error. */
export function failure(text: string) {
  return { code: 3, last: { state: 'failed', error: expect.stringContaining(text) } };
}

/** Starts a store in this process that backs up only on request. It has the bucket `models`. */
export async function startWithBackups() {
  const folder = await backupFolder();
  const settings = { backupUrl: folder.url, backupKeyFile: folder.path('key'), backupSchedule: 'off' };
  const site = await TestSite.start('a', { ...settings, drillSchedule: 'off' });
  onTestFinished(() => site[Symbol.asyncDispose]());
  const client = site.client();
  await client.createBucket({ Bucket: 'models' });
  const dir = ['--dir', site.directory];
  const run = (...args: readonly string[]) => runCommand(['backup', ...args, ...dir]);
  const create = async () => (await backup('create', ...dir)).snapshot?.id.slice(0, 8) ?? '';
  const metrics = async () => (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text();
  return { ...folder, site, client, dir, run, create, metrics };
}

export function digestOf(content: Uint8Array): string {
  return createHash('sha256').update(content).digest('hex');
}

/** The digest of every file below a directory. */
export async function filesIn(directory: string): Promise<Record<string, string>> {
  const files: Record<string, string> = {};
  for (const name of await readdir(directory, { recursive: true })) {
    const path = join(directory, name);
    if ((await stat(path)).isFile()) files[name] = digestOf(await readFile(path));
  }
  return files;
}

/** The digest of every current object. */
export async function objectsIn(client: S3Client, bucket: string): Promise<Record<string, string>> {
  const objects: Record<string, string> = {};
  for (const { key } of await client.list(bucket))
    objects[key] = digestOf((await client.get(bucket, key))?.body ?? Buffer.alloc(0));
  return objects;
}
