/** A sole voter loses its system disk, which has the data directory and the first volume. The second is in memory. */
import { existsSync } from 'node:fs';
import { glob, mkdir, mkdtempDisposable, rename, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { CreateBucketCommand, DeleteObjectCommand, ListObjectsV2Command, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { runWithText } from '../../support/run-command.ts';
import { contentOf } from '../../support/save-objects.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { expectObject, patience, put, siteOptions, untilCopied } from './recovery.ts';

skipWithoutEtcd();

const otherDisk = '/dev/shm';
const withTwoDisks = test.skipIf(!existsSync(otherDisk));
/** Two disks are too few for the root key. The summary names that only if the data and the catalog are safe. */
const onlyRootKey = 'reveals the root key';

async function startSite(stack: AsyncDisposableStack, period: string) {
  const { path } = stack.use(await mkdtempDisposable(`${otherDisk}/copyset-sole-voter-`));
  const serve = ['--catalog-copy-period', period];
  const site = stack.use(await ManagedSite.create({ disks: 2, serve }));
  const a = site.machine('a');
  const [, disk = ''] = a.volumes;
  await mkdir(a.root);
  await symlink(path, disk);
  await site.init('a', '--replicas', '2');
  await untilExposed(a, onlyRootKey);
  await a.s3().send(new CreateBucketCommand({ Bucket: 'data' }));
  return { site, a, disk, logs: () => Array.fromAsync(glob(`${path}/catalog-copy/*/log/*`)) };
}

async function untilExposed(machine: Machine, reason: string): Promise<void> {
  const expected = { safety: 'exposed', summary: expect.stringContaining(reason) };
  await expect.poll(() => machine.status(), patience).toMatchObject(expected);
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

async function restoreFrom(machine: Machine, ...disks: string[]): Promise<void> {
  await rm(machine.directory, { recursive: true, maxRetries: 10 });
  await machine.json('catalog', 'restore', ...disks);
  await initAgain(machine);
}

async function initAgain(machine: Machine): Promise<void> {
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
  expect((await a.status()).safety).toBe('degraded');
  await a.json('catalog', 'accept-old', '--yes');
  await untilExposed(a, onlyRootKey);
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
  await untilExposed(a, 'the latest metadata has only one copy');
  await put(a, 'in no log');
  await rm(folder);
  await untilExposed(a, onlyRootKey);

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

withTwoDisks('a restore uses the newest copy, and claims no lost changes', async () => {
  await using stack = new AsyncDisposableStack();
  const { path: added } = stack.use(await mkdtempDisposable(`${otherDisk}/copyset-sole-voter-`));
  const site = stack.use(await ManagedSite.create(siteOptions));
  const a = await site.init('a', '--replicas', '1');
  await a.s3().send(new CreateBucketCommand({ Bucket: 'data' }));
  await untilCopied(a, 1);
  await a.json('volume', 'add', added);
  await expect.poll(async () => (await a.status()).catalogCopies, patience).toMatchObject([{ hasEveryCommit: true }]);
  await put(a, 'only in the second copy');
  await untilCopied(a, 1);
  await a.stop('SIGKILL');
  await restoreFrom(a, ...a.volumes, added);
  expect(await listKeys(a)).toEqual(['only in the second copy']);
  await expectObject(a, 'only in the second copy');
  expect((await a.status()).summary).toContain('The catalog was recovered or restored');
  expect((await runWithText(['catalog', 'accept-old', '--dir', a.directory], {}, true)).out).toContain(
    'may lack changes',
  );
});

test('without a log, the printed steps of a restore bring back what the copy has', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const a = await site.init('a', '--replicas', '1');
  await a.s3().send(new CreateBucketCommand({ Bucket: 'data' }));
  await put(a, 'copied');
  await untilCopied(a, 1);
  await a.stop();
  await a.start(['--catalog-copy-period', '1d']);
  await put(a, 'after the copy');
  await a.stop();
  await rm(a.directory, { recursive: true, maxRetries: 10 });
  const { out } = await runWithText(['catalog', 'restore', ...a.volumes, '--dir', a.directory], {}, true);
  expect(out).toMatch(/node init.*take-volumes --other-site-is-gone.*accept-old/s);
  await initAgain(a);
  expect(await a.json('catalog', 'take-volumes', '--other-site-is-gone')).toMatchObject({ taken: true });
  expect((await a.status()).summary).toContain('recent changes are missing');
  await a.json('catalog', 'accept-old', '--yes');
  expect(await listKeys(a)).toEqual(['copied']);
  await expectObject(a, 'copied');
});
