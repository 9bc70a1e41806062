/** What a site does about damaged files of its own etcd. test/store/damaged-files tries every kind of file. */
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { expectDiagnosis } from '../../support/advice.ts';
import { flipBitInEtcd } from '../../support/etcd-damage.ts';
import { type Machine, ManagedSite, plainHttp } from './managed-site.ts';
import { leaderFirst, untilReplaced, untilVoters } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { expectObject, patience, put, siteOptions, startNodes, untilCopied, untilStatusFails } from './recovery.ts';

skipWithoutEtcd();

async function folderOf(machine: Machine): Promise<string> {
  return join(machine.directory, (await machine.file()).member?.folder ?? '');
}

test('three nodes replace a leader with a flipped bit, and keep its folder', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  await startNodes(site, 'a', 'b', 'c');
  const [leader, ...others] = await leaderFirst(site);
  await put(leader, 'precious');
  const [damaged, ...intact] = await Promise.all([leader, ...others].map(folderOf));
  await flipBitInEtcd(damaged ?? '', 'precious');
  await leader.run('catalog', 'verify');

  await expect.poll(() => folderOf(leader), patience).not.toBe(damaged);
  await untilVoters(leader, 'a b c');
  expect(await Promise.all(others.map(folderOf))).toEqual(intact);
  const hasFlip = async (folder: string) => (await readFile(join(folder, 'member/snap/db'))).includes('qrecious');
  expect(await hasFlip(join(leader.directory, 'etcd/removed'))).toBe(true);
  expect(await hasFlip(await folderOf(leader))).toBe(false);
  for (const machine of site.machines) await expectObject(machine, 'precious');

  const certificate = join(leader.directory, 'etcd-tls/node.pem');
  await writeFile(certificate, '');
  await expect.poll(() => readFile(certificate, 'utf8'), patience).toContain('CERTIFICATE');
});

test('a member whose folder is from its time as the sole voter is replaced', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  const a = site.machine('a');
  site.invitation = (await a.json('node', 'init', ...a.flags, ...plainHttp)).invitation ?? '';
  const old = join(site.root, 'old');
  await cp(await folderOf(a), old, { recursive: true });
  await a.start();
  await Promise.all([site.join('b'), site.join('c')]);
  await site.untilVoters(3);
  await untilReplaced(a, async (folder) => {
    await rm(folder, { recursive: true });
    await cp(old, folder, { recursive: true });
  });
  await untilVoters(a, 'a b c');
  expect(await readdir(join(a.directory, 'etcd/removed'))).toEqual(['member']);
});

test('a sole member with a damaged record is no source, and a copy takes its place', async () => {
  await using site = await ManagedSite.create({ ...siteOptions, disks: 3 });
  const a = site.machine('a');
  await startNodes(site, 'a');
  await put(a, 'precious');
  await untilCopied(a, 1);
  await a.stop();
  // The store cannot start without the site record, which has this id.
  await flipBitInEtcd(await folderOf(a), (await a.file()).self.id);
  a.launch();
  await untilStatusFails(a, 'fails its checksum');
  expect((await a.run('catalog', 'accept-loss', '--force', '--yes')).err).toContain('Other data may depend');
  const steps = await expectDiagnosis('members_damaged', a.directory);
  expect(steps.at(-1)?.command).toContain('catalog replace-etcd --force');
  expect((await a.run('catalog', 'replace-etcd', '--yes')).err).toMatch(/on node a cannot be read.*checksum/);
  expect(await a.json('catalog', 'replace-etcd', '--yes', '--force')).toHaveProperty('source.copy.atMs');
  await expectObject(a, 'precious');
});

test('an operator deletes the damaged record of a sole member, and keeps all others', async () => {
  await using site = await ManagedSite.create({ disks: 3 });
  const a = site.machine('a');
  await startNodes(site, 'a');
  for (const key of ['victim', 'precious']) await put(a, key);
  await a.stop();
  await flipBitInEtcd(await folderOf(a), 'victim\0');
  await a.start();
  expect((await a.run('catalog', 'accept-loss', '--yes')).out).toMatch(/victim.*a version of an object/s);
  expect((await a.run('catalog', 'verify')).code).not.toBe(0);
  expect(await a.json('catalog', 'accept-loss', '--force', '--yes')).toHaveProperty('accepted', true);
  expect((await a.run('catalog', 'verify')).code).toBe(0);
  await expectObject(a, 'precious');
});
