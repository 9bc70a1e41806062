/** A sole voter loses its system disk, which has the data directory and the first volume. The second is in memory. */
import { existsSync } from 'node:fs';
import { glob, mkdir, mkdtempDisposable, rename, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { CreateBucketCommand, DeleteObjectCommand, ListObjectsV2Command, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { contentOf } from '../../support/save-objects.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { expectObject, patience, put, untilCopied } from './recovery.ts';

skipWithoutEtcd();

const otherDisk = '/dev/shm';
const withTwoDisks = test.skipIf(!existsSync(otherDisk));

async function startSite(stack: AsyncDisposableStack, period: string) {
  const { path } = stack.use(await mkdtempDisposable(`${otherDisk}/copyset-sole-voter-`));
  const serve = ['--catalog-copy-period', period];
  const site = stack.use(await ManagedSite.create({ disks: 2, serve }));
  const a = site.machine('a');
  const [, disk = ''] = a.volumes;
  await mkdir(a.root);
  await symlink(path, disk);
  await site.init('a', '--replicas', '2');
  await untilSafety(a, 'safe');
  await a.s3().send(new CreateBucketCommand({ Bucket: 'data' }));
  return { site, a, disk, logs: () => Array.fromAsync(glob(`${path}/catalog-copy/*/log/*`)) };
}

async function untilSafety(machine: Machine, safety: string): Promise<void> {
  await expect.poll(async () => (await machine.status()).safety, patience).toBe(safety);
}

/** Kills the node while four clients write, once `isEnough` says so. Returns the keys that were acknowledged. */
async function writeAndKill(machine: Machine, prefix: string, isEnough: (count: number) => Promise<boolean>) {
  const s3 = machine.s3();
  const keys: string[] = [];
  const write = async (client: number) => {
    for (let count = 0; ; count++) {
      const key = `${prefix}-${client}-${count}`;
      await s3.send(new PutObjectCommand({ Bucket: 'data', Key: key, Body: contentOf(key) }));
      keys.push(key);
    }
  };
  const writers = Promise.allSettled([0, 1, 2, 3].map(write));
  await expect.poll(() => isEnough(keys.length), patience).toBe(true);
  await machine.stop('SIGKILL');
  await writers;
  return keys;
}

async function restoreFrom(machine: Machine, disk: string): Promise<void> {
  await rm(machine.directory, { recursive: true, maxRetries: 10 });
  await machine.json('catalog', 'restore', disk);
  await machine.json('node', 'init', '--listen', new URL(machine.endpoint).host, '--tls', 'off', '--no-start');
  await machine.start();
}

async function listKeys(machine: Machine): Promise<string[]> {
  const keys: string[] = [];
  for (;;) {
    const page = await machine.s3().send(new ListObjectsV2Command({ Bucket: 'data', StartAfter: keys.at(-1) }));
    keys.push(...(page.Contents ?? []).map(({ Key = '' }) => Key));
    if (page.IsTruncated !== true) return keys;
  }
}

withTwoDisks('no acknowledged commit is lost, after a restart or in the cluster of a recovery', async () => {
  await using stack = new AsyncDisposableStack();
  const { a, disk } = await startSite(stack, '1d');
  await put(a, 'deleted');
  const first = await writeAndKill(a, 'first', async (count) => count > 20);
  await a.start();
  await a.s3().send(new DeleteObjectCommand({ Bucket: 'data', Key: 'deleted' }));
  const second = await writeAndKill(a, 'second', async (count) => count > 20);
  await restoreFrom(a, disk);
  expect(await listKeys(a)).toEqual(expect.arrayContaining([...first, ...second]));
  expect(await listKeys(a)).not.toContain('deleted');

  // An old catalog gets no copies, and so no log.
  expect((await a.status()).safety).not.toBe('safe');
  await a.json('catalog', 'accept-old', '--yes');
  await untilSafety(a, 'safe');
  const third = await writeAndKill(a, 'third', async (count) => count > 20);
  await rm(a.volumes[0] ?? '', { recursive: true });
  await restoreFrom(a, disk);
  for (const key of [...first, ...second, ...third]) await expectObject(a, key);
});

withTwoDisks('every snapshot cuts the log, and none loses a commit', async () => {
  await using stack = new AsyncDisposableStack();
  const { a, disk, logs } = await startSite(stack, '1s');
  const seen = new Set<string>();
  const keys = await writeAndKill(a, 'key', async () => {
    for (const name of await logs()) seen.add(name);
    return seen.size > 4;
  });
  expect((await logs()).length).toBeLessThanOrEqual(2);
  await restoreFrom(a, disk);
  expect(keys).not.toEqual([]);
  expect(await listKeys(a)).toEqual(expect.arrayContaining(keys));
});

withTwoDisks('without a log the site goes on and is exposed, and with two voters it keeps none', async () => {
  await using stack = new AsyncDisposableStack();
  const { site, a, logs } = await startSite(stack, '1s');
  const folder = (await logs())[0]?.replace(/\/[^/]+$/, '') ?? '';
  await rename(folder, `${folder}-away`);
  await writeFile(folder, 'This file keeps the node from creating a log.');
  await put(a, 'causes a snapshot');
  await untilSafety(a, 'exposed');
  await put(a, 'in no log');
  await rm(folder);
  await untilSafety(a, 'safe');

  await site.join('b');
  await site.untilVoters(2);
  await put(a, 'on two voters');
  await untilCopied(a, 2);
  expect((await a.status()).catalogCopies?.some(({ hasEveryCommit }) => hasEveryCommit)).toBe(false);
  const sizes = async () => Promise.all((await logs()).map(async (name) => (await stat(name)).size));
  const before = await sizes();
  await put(a, 'in no log either');
  expect(await sizes()).toEqual(before);
});
