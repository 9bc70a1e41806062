/** The rarer recoveries of a site with managed etcd. recovery.ci.test.ts has the usual one. */
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { recoverSite, surveySite } from '../../../src/store/managed-etcd/recovery/recover-site.ts';
import { followAdvice, followDiagnosis } from '../../support/advice.ts';
import { whole } from '../../support/whole.ts';
import { ManagedSite, plainHttp } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import {
  expectFenced,
  expectObject,
  patience,
  put,
  siteOptions,
  startNodes,
  untilCopied,
  untilStatusFails,
} from './recovery.ts';

skipWithoutEtcd();

test('an old majority stops when it hears of the recovery, and new machines make the site whole', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await put(a, 'before');
  await untilCopied(c, 3);
  await Promise.all([a, b, c].map((machine) => machine.stop('SIGKILL')));
  expect((await c.run('catalog', 'replace-etcd')).err).toContain('is not running');
  c.launch();
  await untilStatusFails(c, 'waits for its catalog');
  const found = JSON.parse((await c.run('catalog', 'replace-etcd')).out);
  expect(found).toMatchObject({ recovered: false, silent: ['a', 'b'], voters: ['c'], copies: [{ node: 'c' }] });
  expect(found.next).toBe(`copyset catalog replace-etcd --lost a,b --yes --dir ${c.directory}`);
  expect((await c.run('catalog', 'replace-etcd', '--lost', 'a', '--yes')).err).toContain('may still be serving: b');
  await c.json('catalog', 'replace-etcd', '--lost', 'a,b', '--yes');
  await c.stop();

  // This is the documented limit: no informed node can be reached.
  await Promise.all([a.start(), b.start()]);
  await put(a, 'split');
  await c.start();
  await Promise.all([a, b].map(expectFenced));
  expect.soft((await c.run('node', 'maintenance', 'on', 'b')).err).toContain('has not started');
  expect.soft((await c.status()).problems.join()).toContain('second-site.md');
  await a.stop();
  await site.invite(c);
  expect((await a.run('node', 'join', site.invitation, '--no-start')).err).toContain('writes would be lost');
  await Promise.all([a.destroy(), b.destroy()]);

  await c.json('catalog', 'accept-old', '--yes');
  const [d, e] = await Promise.all([site.join('d'), site.join('e')]);
  await site.untilVoters(3, [c, d, e]);
  await followAdvice('node.left_out', c.directory, { choose: 'node replace a', fill: { NEW: 'd' } });
  await c.json('node', 'replace', 'b', 'e');
  await expect.poll(() => c.status(), patience).toMatchObject({ safety: whole, problems: [] });
  const namesInFile = async () => (await c.file()).record.nodes.map(({ name }) => name).sort();
  await expect.poll(namesInFile, patience).toEqual(['c', 'd', 'e']);
  await untilCopied(c, 3);
  await c.destroy();
  await expectObject(d, 'before');
});

test('a damaged member is given up only with --force, and a copy takes its place', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b] = [site.machine('a'), site.machine('b')];
  await startNodes(site, 'a', 'b');
  await put(a, 'before');
  await untilCopied(a, 2);
  for (const machine of [a, b]) {
    await machine.stop();
    const wal = join(machine.directory, (await machine.file()).member?.folder ?? '', 'member/wal');
    for (const name of await readdir(wal)) await writeFile(join(wal, name), 'damaged'.repeat(1_000));
    machine.launch();
    await untilStatusFails(machine, 'Its own member of etcd has failed');
  }
  await expect
    .poll(async () => (await b.run('catalog', 'replace-etcd', '--yes')).err, patience)
    .toMatch(/on node [ab] cannot be read/);
  expect((await surveySite(b.directory, { force: false })).hasEveryCommit).toBe(false);
  expect(await b.json('catalog', 'replace-etcd', '--yes', '--force')).toHaveProperty('source.copy.atMs');
  for (const machine of [a, b]) await expectObject(machine, 'before');
  await put(a, 'after');
});

test('a recovery can be killed at every step, and only one of two attempts goes on', async () => {
  await using site = await ManagedSite.create({ disks: 1, serve: ['--catalog-copy-period', '1d'] });
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  const d = await site.join('d');
  await put(d, 'in no copy');
  await expectObject(c, 'in no copy');
  await Promise.all([a.destroy(), b.destroy()]);
  const rival = await surveySite(d.directory, { force: false });
  const hasLogged = (text: string) => async () => c.program?.err.includes(text);
  const steps = [
    hasLogged('stops for a recovery'),
    async () => (await readdir(join(c.directory, 'recovery'))).includes('etcd-tls'),
    hasLogged('Loading the catalog'),
  ];
  for (const isReached of steps) {
    const recovering = d.run('catalog', 'replace-etcd', '--lost', 'a,b', '--yes');
    await expect.poll(isReached, { ...patience, interval: 2 }).toBe(true);
    await c.stop('SIGKILL');
    expect((await recovering).code).not.toBe(0);
    c.launch();
    await untilStatusFails(c, 'has stopped for a recovery');
  }
  const options = { force: false, lost: ['a', 'b'], onStep: () => undefined };
  await expect(recoverSite(rival, options)).rejects.toThrow('Another recovery');

  // The follower is down when the new cluster is complete, and its founder dies right afterwards.
  const onStep = (text: string) => void (text.startsWith('Loading') && d.stop('SIGKILL'));
  const { source } = await recoverSite(await surveySite(d.directory, options), { ...options, onStep });
  expect(source).toEqual({ node: 'c', cluster: rival.plan.clusters[0], revision: expect.any(Number) });
  await c.stop('SIGKILL');
  await Promise.all([c.start(), d.start()]);
  await expectObject(d, 'in no copy');
});

test('a site returns from its disks and its root key alone', async () => {
  await using site = await ManagedSite.create({ ...siteOptions, disks: 2 });
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await put(a, 'before');
  await untilCopied(a, 3);
  const { volumes, catalogCopies = [] } = await b.status();
  const holders = volumes.filter(({ id }) => catalogCopies.some(({ volume }) => volume === id));
  const disk = holders.find(({ path }) => b.volumes.includes(path))?.path ?? '';
  const wipe = async (machine: typeof a) => {
    await machine.stop('SIGKILL');
    await rm(machine.directory, { recursive: true, maxRetries: 10 });
  };
  await Promise.all([a, b].map(wipe));
  await mkdir(b.directory);
  await writeFile(join(b.directory, 'root-key.json'), JSON.stringify(site.rootKey));
  expect((await b.run('catalog', 'restore', disk)).err).toContain('still running: c');
  expect(await readdir(b.directory)).toEqual(['root-key.json']);
  await wipe(c);

  await followDiagnosis('no_store', b.directory, { VOLUME: disk });
  site.invitation =
    (await b.json('node', 'init', '--listen', new URL(b.endpoint).host, '--no-start', ...plainHttp)).invitation ?? '';
  await b.start();
  await Promise.all([site.join('a'), site.join('c')]);
  await site.untilVoters(3);
  await followDiagnosis('old', b.directory);
  await expect.poll(() => a.status(), patience).toMatchObject({ safety: whole, problems: [] });
  expect((await a.status()).volumes.map(({ id }) => id).sort()).toEqual(volumes.map(({ id }) => id).sort());
  await expectObject(c, 'before');
  await put(a, 'after');
  await untilCopied(a, 3);
});
