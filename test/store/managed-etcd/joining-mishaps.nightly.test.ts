/** The rarer events in the life of a node with managed etcd. */
import { existsSync } from 'node:fs';
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { lowestFormatLevel } from '../../../src/contracts/storage/format-level.ts';
import { CopysetProgram, copyset } from '../../support/dev-process.ts';
import { fakeTimeVariables } from '../../support/faketime.ts';
import { until } from '../../support/until.ts';
import { allLocks, keysOf, openedBy } from './locks.ts';
import { type Machine, ManagedSite, plainHttp } from './managed-site.ts';
import { etcdOf, withholdMember } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

const patiently = { timeout: 120_000, interval: 250 };
const object = { Bucket: 'photos', Key: 'cat' };
/** It is too large to be stored in the catalog. */
const content = 'meow'.repeat(100_000);

async function store(machine: Machine): Promise<void> {
  await machine.s3().send(new CreateBucketCommand(object));
  await machine.s3().send(new PutObjectCommand({ ...object, Body: content }));
}

async function expectObject(machine: Machine): Promise<void> {
  const read = async () => (await machine.s3().send(new GetObjectCommand(object))).Body?.transformToString();
  await expect.poll(async () => (await read()) === content, patiently).toBe(true);
}

async function threeNodes(site: ManagedSite) {
  const a = await site.init('a');
  await store(a);
  const [b, c] = await Promise.all([site.join('b'), site.join('c')]);
  await site.untilVoters(3);
  return { a, b, c };
}

const membersUp = async (machine: Machine) =>
  (await machine.status()).database?.members.flatMap(({ name, state }) => (state === 'up' ? name : []));

test('a single server becomes the first node, although `node init` is killed at each step', async () => {
  await using site = await ManagedSite.create({ disks: 3 });
  const a = site.machine('a');
  const textOf = (name: string) => readFile(join(a.directory, name), 'utf8').catch(() => '');
  const single = [
    '--listen',
    new URL(a.endpoint).host,
    '--metrics-listen',
    `${a.host}:0`,
    '--volumes',
    a.volumes.join(),
  ];
  const killInitWhen = async (isReached: () => Promise<boolean>) => {
    const init = new CopysetProgram(['node', 'init', '--dir', a.directory, ...a.flags, ...plainHttp]);
    await until('the step', async () => init.err !== '' || (await isReached()), { pollMs: 1 });
    init.signal('SIGKILL');
    await init.ended;
    expect(init.out + init.err).toBe('');
  };
  await a.start(single);
  const { crc32c: _, ...rootKey } = JSON.parse(await textOf('root-key.json'));
  site.rootKey = rootKey;
  expect((await a.run('node', 'init', ...a.flags)).err).toMatch(/A server is running/);
  await a.stop();
  await killInitWhen(async () => (await textOf('etcd-tls/ca.pem')) !== '');
  await killInitWhen(async () => (await textOf('site.json')) !== '');
  await a.start(single);
  await store(a);
  await a.stop();
  await killInitWhen(async () => (await textOf('store.json')).includes('"managed"'));
  expect((await copyset('serve', '--dir', a.directory, ...single)).err).toMatch(/copyset node init/);
  await site.init('a');
  expect(site.rootKey).toEqual(rootKey);
  await expectObject(await site.join('b'));
});

test('etcd outlives the store but not the process, and never starts without its data', async () => {
  await using site = await ManagedSite.create();
  const a = await site.init('a');
  await store(a);
  const b = await site.join('b');
  const first = etcdOf(a);
  a.program?.signal('SIGSTOP');
  await expect.poll(async () => (await b.status()).nodes?.[0]?.state, patiently).toBe('down');
  a.program?.signal('SIGCONT');
  await expect.poll(() => a.program?.err, patiently).toContain('Restarting it');
  await expectObject(a);
  expect(etcdOf(a)).toBe(first);

  process.kill(first, 'SIGKILL');
  await expect.poll(() => etcdOf(a), patiently).not.toBe(first);
  await expectObject(a);
  const keys = await keysOf(a, site);
  await a.stop('SIGKILL');
  await expect.poll(() => openedBy(keys, a)).toEqual([]);

  const folder = join(a.directory, 'etcd');
  await rename(folder, `${folder}.away`);
  const program = a.launch();
  await expect.poll(() => program.err, patiently).toContain('has lost its data');
  expect(existsSync(folder)).toBe(false);
  await rename(`${folder}.away`, folder);
  await expectObject(a);
});

test('a stolen voter is locked out by a new site key and a new root key', async () => {
  await using site = await ManagedSite.create();
  const { a, b, c } = await threeNodes(site);
  await expect.poll(() => existsSync(join(a.root, 'disk1/root-key-shares.json'))).toBe(false);
  const stolen = await keysOf(c, site);
  expect(await openedBy(stolen, b)).toEqual(allLocks);
  await c.stop();
  const restart = async () => {
    await Promise.all([a.stop(), b.stop()]);
    await Promise.all([a.start(), b.start()]);
  };
  await b.json('node', 'rekey', (await a.json('node', 'rekey')).siteKey ?? '');
  await restart();
  for (const machine of [a, b]) expect(await openedBy(stolen, machine)).toEqual([]);

  const secretFile = join(site.root, 'secret');
  await writeFile(secretFile, 'a-new-root-secret-that-the-thief-lacks');
  expect((await a.run('key', 'replace-root')).err).toMatch(/All nodes must have the same root key/);
  for (const machine of [a, b]) await machine.json('key', 'replace-root', '--root-secret-key-file', secretFile);
  await restart();
  await expect(b.s3().send(new GetObjectCommand(object))).rejects.toMatchObject({ name: 'SignatureDoesNotMatch' });
  site.rootKey.secretAccessKey = await readFile(secretFile, 'utf8');
  await expectObject(b);

  // The machine turns out to have been only mislaid, and gets both keys by joining again.
  const program = c.launch();
  await expect.poll(() => program.err, patiently).toContain('another site key');
  await c.stop();
  await site.invite(b);
  await expectObject(await site.join('c'));
  await expect.poll(() => membersUp(a), patiently).toEqual(['a', 'b', 'c']);
});

test('a node that was off for twelve years rejoins', async () => {
  // etcd ignores a faked clock, so the site is created in the past, and returns in the present.
  await using site = await ManagedSite.create();
  const past = { under: ['env', ...fakeTimeVariables(), 'FAKETIME=-12y'] };
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  for (const machine of [a, b, c]) {
    const command = machine === a ? ['init', ...plainHttp] : ['join', site.invitation];
    const program = new CopysetProgram(['node', ...command, '--dir', machine.directory, ...machine.flags], past);
    expect(await program.ended, program.err).toBe(0);
    if (machine === a) {
      const { invitation, accessKeyId, secretAccessKey, expiresAtMs } = JSON.parse(program.out);
      Object.assign(site, { invitation, rootKey: { accessKeyId, secretAccessKey } });
      expect(new Date(expiresAtMs).getFullYear()).toBeLessThan(new Date().getFullYear() - 10);
    }
    await machine.start([], past);
  }
  await site.untilVoters(3);
  await Promise.all([a.stop(), b.stop(), c.stop()]);
  await Promise.all([a.start(), b.start()]);
  await a.json('clock', 'confirm', new Date().toISOString().slice(0, 10));
  await store(a);
  await c.start();
  await expectObject(c);
  await expect.poll(() => membersUp(c), patiently).toEqual(['a', 'b', 'c']);
});

test('a node finds voters that it has never heard of, and is recognized by its disks', async () => {
  await using site = await ManagedSite.create();
  const a = await site.init('a');
  await store(a);
  await withholdMember(a, 'b');
  const b = await site.join('b');
  await b.stop();
  const outdated = { format: lowestFormatLevel, ...(await b.file()), voters: [`${site.machine('gone').host}:9004`] };
  await writeFile(join(b.directory, 'site.json'), JSON.stringify(outdated));
  await b.start();
  await b.stop();

  await rm(b.directory, { recursive: true });
  b.host = site.machine('elsewhere').host;
  const withoutName = b.flags.slice(2);
  expect((await b.json('node', 'join', site.invitation, ...withoutName)).node).toBe('b');
  await b.start();
  await expectObject(b);
  expect((await b.status()).volumes).toHaveLength(4);
});

test('a forgotten node that joins again brings its disks back', async () => {
  await using site = await ManagedSite.create({ disks: 3 });
  const a = await site.init('a', '--replicas', '1');
  await store(a);
  const b = await site.join('b');
  await a.json('node', 'drain', 'b', '--force');
  await b.stop();
  await a.json('node', 'forget', 'b');
  await site.join('b');
  const active = async () => (await a.status()).volumes.filter(({ state }) => state === 'active').length;
  await expect.poll(active, patiently).toBe(6);
  await expectObject(b);
});
