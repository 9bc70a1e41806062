/** What one disk can lose or reveal on a machine that has few of them. */
import { existsSync, statSync } from 'node:fs';
import { mkdtempDisposable, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { expectDiagnosis, followDiagnosis, remedyByHand } from '../../support/advice.ts';
import { TestSite } from '../../support/joined-sites.ts';

const hasOtherDisk = existsSync('/dev/shm') && statSync('/dev/shm').dev !== statSync(tmpdir()).dev;
const folderIn = (parent: string) => mkdtempDisposable(join(parent, 'copyset-disks-'));
const object = { Bucket: 'data', Key: 'object' };
const patience = { timeout: 30_000 };

test('a server that has lost the disk of its data directory continues with the other one', async () => {
  await using disks = await folderIn(tmpdir());
  const [lost, left] = [join(disks.path, 'a'), join(disks.path, 'b')];
  await using site = await TestSite.start('a', { volumes: `${lost},${left}` });
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  const body = 'x'.repeat(300_000);
  await site.client().createBucket({ Bucket: 'data' });
  await site.client().putObject({ ...object, Body: body });
  await site.stop();
  await site.erase();
  await rm(lost, { recursive: true });

  const starting = site.start({ volumes: left });
  const failure = expect(starting).rejects.toThrow('delete root-key-shares.json');
  await expect.poll(() => site.log.join(), patience).toContain('Startup blocked');
  await expectDiagnosis('journals_lost', site.directory);
  expect(existsSync(join(site.directory, 'store.json'))).toBe(false);
  await followDiagnosis('journals_lost', site.directory);
  await failure;
  await site.start({ rootAccessKeyId: accessKeyId, rootSecretKey: secretAccessKey });
  expect(await (await site.client().getObject(object)).Body?.transformToString()).toBe(body);
  expect(await readdir(site.directory)).not.toContain('found-volumes.json');
});

test.skipIf(!hasOtherDisk)('a server is not safe while the loss of one disk loses the root key', async () => {
  await using first = await folderIn(tmpdir());
  await using second = await folderIn('/dev/shm');
  await using site = await TestSite.start('a', { volumes: `${first.path}/v,${second.path}/v` });
  const { accessKeyId, secretAccessKey } = site.server.credentials;
  const safety = async () => (await site.admin.status({})).safety;
  await expect.poll(safety, patience).toBe('exposed');
  await remedyByHand(
    'root_key.few_disks',
    () => site.admin.status({}),
    async () => {
      await site.stop();
      await site.start({ rootAccessKeyId: accessKeyId, rootSecretKey: secretAccessKey });
    },
  );
  await expect.poll(safety, patience).toBe('safe');
});

test('a drain says so if it could not erase the whole root key', async () => {
  await using disks = await folderIn(tmpdir());
  const [first, second, third] = [join(disks.path, 'a'), join(disks.path, 'b'), join(disks.path, 'c')];
  await using site = await TestSite.start('a', { volumes: first });
  const findingsOf = async (old: string, path: string) => {
    const volume = (await site.admin.status({})).volumes.find((each) => each.path === old)?.id ?? '';
    const steps = await Array.fromAsync(site.admin.replaceVolume({ volume, path }));
    expect(steps.at(-1)).toMatchObject({ state: 'done' });
    return steps.flatMap(({ findings = [] }) => findings);
  };
  expect(await findingsOf(first, second)).toEqual([]);
  expect(await readdir(first)).not.toContain('root-key.json');
  // A directory cannot be overwritten, like a file on a disk that has become read-only.
  const leftover = join(second, 'root-key.json');
  await rm(leftover);
  await rename(first, leftover);
  expect(await findingsOf(second, third)).toEqual([
    { where: second, problem: expect.stringContaining('copyset key replace-root') },
  ]);
});
