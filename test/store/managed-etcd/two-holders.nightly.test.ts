/** Follows docs/operating/second-site.md. Instead of a broken network, one side is off while the other one starts. */
import { cp, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { recoverSite, surveySite } from '../../../src/store/managed-etcd/recovery/recover-site.ts';
import { readSiteKey } from '../../../src/store/startup/site/site-key.ts';
import { followAdvice, remedyByHand, untilReported } from '../../support/advice.ts';
import { contentOf, expectSaved, putObjectsToSave } from '../../support/save-objects.ts';
import { whole } from '../../support/whole.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { untilVoters, withholdMember } from './members-support.ts';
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

const kill = (...machines: Machine[]) => Promise.all(machines.map((machine) => machine.stop('SIGKILL')));
const start = (...machines: Machine[]) => Promise.all(machines.map((machine) => machine.start()));
const codesAt = async (machine: Machine) => (await machine.status()).issues.map(({ code }) => code);

async function recover(machines: readonly [Machine, ...Machine[]], lost: string): Promise<void> {
  for (const machine of machines) machine.launch();
  for (const machine of machines) await untilStatusFails(machine, 'catalog');
  await machines[0].json('catalog', 'replace-etcd', '--lost', lost, '--force', '--yes');
  await machines[0].json('catalog', 'accept-old', '--yes');
}

/** With one copy, a node that is down can be forgotten only after its disk was given up. */
async function forget(machine: Machine, { name, volumes }: Machine): Promise<void> {
  await machine.json('volume', 'retire', ...volumes, '--force');
  await machine.json('node', 'forget', name, '--yes');
}

async function rootKeyFile({ root, rootKey }: ManagedSite): Promise<string> {
  const path = join(root, 'root-key');
  await writeFile(
    path,
    `aws_access_key_id = ${rootKey.accessKeyId}\naws_secret_access_key = ${rootKey.secretAccessKey}`,
  );
  return path;
}

async function startClone(site: ManagedSite, original: Machine, { isMove = false } = {}): Promise<Machine> {
  const clone = site.machine(`clone-of-${original.name}`);
  await original.stop();
  await cp(original.directory, clone.directory, { recursive: true });
  if (isMove) await clone.json('node', 'reconnect', clone.host);
  await clone.start(['--listen', new URL(clone.endpoint).host, '--metrics-listen', `${clone.host}:0`]);
  return clone;
}

test('two halves report each other, and become one site with the writes of both', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await put(a, 'before');
  await untilCopied(c, 3);
  await kill(a, b, c);
  await recover([a], 'b,c');
  // A lone node accepts no objects. The next test rescues some.
  await a.json('mb', 's3://left');
  await kill(a);
  await recover([b], 'a,c');
  await site.invite(b);
  await site.join('c', '--force');
  await put(b, 'right');
  expect(await codesAt(b)).not.toContain('site.duplicate');

  await a.start();
  for (const { directory } of [a, c]) await untilReported('site.duplicate', directory);
  expect((await codesAt(a))[0]).toBe('site.duplicate');
  await followAdvice('site.duplicate', b.directory, { fill: { FILE: await rootKeyFile(site) }, after: () => a.stop() });
  expect((await a.run('node', 'join', site.invitation, '--no-start')).err).toContain('separate catalog');
  await a.json('node', 'join', site.invitation, '--force', '--no-start');
  await a.start();
  await followAdvice('catalog.old', b.directory);
  await expect.poll(() => b.status(), patience).toMatchObject({ safety: whole, problems: [] });
  await b.json('scrub');
  for (const key of ['before', 'right']) await expectObject(a, key);
  expect((await c.run('ls')).out).toContain('left');
});

test('objects that the kept side refuses are saved as files, and uploaded when its nodes are back', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await untilCopied(c, 3);
  await kill(a, b, c);
  await recover([a], 'b,c');
  await kill(a);
  await recover([b], 'a,c');
  await site.invite(b);
  await site.join('c', '--force');
  await putObjectsToSave((key) => put(b, key), [...b.volumes, ...c.volumes]);
  await a.start();
  const source = ['--force', '--from-endpoint', b.endpoint, '--from-credentials', await rootKeyFile(site)];
  const imported = await a.run('import', '--all-buckets', ...source, '--state-dir', join(site.root, 'state'));
  expect([imported.code, imported.out]).toEqual([3, expect.stringContaining('"failed":3')]);

  const page = await readFile(new URL('../../../docs/operating/second-site.md', import.meta.url), 'utf8');
  const directory = join(site.root, 'saved');
  await expectSaved(page, { bucket: 'data', directory, flags: ['--dir', b.directory] });
  await writeFile(join(directory, 'odd'), contentOf('odd//key'));
  await kill(b, c);
  await site.invite(a);
  for (const name of ['b', 'c']) await site.join(name, '--force');
  await a.json('catalog', 'accept-old', '--yes');
  await a.json('scrub');
  for (const [file, key] of Object.entries({ plain: 'plain', odd: 'odd//key' })) {
    await a.json('cp', join(directory, file), `s3://data/${key}`);
    await expectObject(c, key);
  }
});

test('the writes of an old majority are rescued, and a conflict is named', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await untilCopied(c, 3);
  await kill(a, b, c);
  await recover([c], 'a,b');
  await site.invite(c);
  const [d, e] = await Promise.all([site.join('d'), site.join('e')]);
  await site.untilVoters(3, [c, d, e]);
  await c.json('node', 'replace', 'a', 'd');
  await put(c, 'disputed');
  await kill(c, d, e);
  await start(a, b);
  for (const key of ['late', 'table/part-0', 'table/_SUCCESS']) await put(a, key);
  await a.s3({ maxAttempts: 5 }).send(new PutObjectCommand({ Bucket: 'data', Key: 'disputed', Body: 'other' }));
  await start(c, d, e);
  await Promise.all([a, b].map(expectFenced));
  await untilStatusFails(a, 'second-site.md');

  await b.json('node', 'rekey', (await a.json('node', 'rekey')).siteKey ?? '');
  await kill(a, b);
  await recover([a, b], 'c');
  await expectObject(a, 'late');
  const source = ['--force', '--from-endpoint', a.endpoint, '--from-credentials', await rootKeyFile(site)];
  const { code, out, err } = await c.run('import', '--all-buckets', ...source, '--state-dir', join(site.root, 'state'));
  expect([code, out + err]).toEqual([3, expect.stringContaining('disputed')]);
  expect((await c.run('ls', 's3://data')).out, out + err).toContain('late');
  await kill(a, b);
  await site.invite(c);
  await site.join('a', '--force');
  for (const key of ['late', 'disputed']) await expectObject(a, key);
  // The address now leads to this side. A copy onto itself would delete the last file of the folder.
  const again = await c.run('import', '--all-buckets', ...source, '--state-dir', join(site.root, 'state'));
  expect((await c.run('ls', 's3://data/table/')).out).toContain('_SUCCESS');
  expect(again.err).toContain('belong to the same store');
});

test('an old majority that was switched off never joins by accident', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await kill(c);
  await put(a, 'late');
  await kill(a, b);
  await recover([c], 'a,b');
  await site.invite(c);
  const expectRefusal = async (when: string) =>
    expect.soft((await a.run('node', 'join', site.invitation, '--no-start')).err, when).toContain('--force');
  await expectRefusal('before it has heard');

  // A container joins by itself.
  await rename(join(b.directory, 'site.json'), join(site.root, 'site.json'));
  const peers = ['--node-address', `${b.host}:19001`, '--node-listen', `${b.host}:19001`, '--node-peers'];
  const key = `COPYSET_SITE_KEY=${await readSiteKey(b.directory)}`;
  const container = b.launch([...peers, `${(await c.file()).self.address},${b.host}:19001`], { under: ['env', key] });
  await expect.poll(() => container.err, patience).toMatch(/rename that folder|has joined/);
  expect(container.err).toContain('rename that folder');
  await rename(join(b.directory, 'etcd'), join(b.directory, 'etcd.old'));
  await container.printed('\n');

  a.launch();
  await expectFenced(a);
  await kill(b, c);
  const onStep = (text: string) => expect(text).toContain('Stopping');
  const options = { force: true, lost: ['b', 'c'], onStep };
  await expect(recoverSite(await surveySite(a.directory, options), options)).rejects.toThrow('Comparing');
  await kill(a);
  await c.start();
  await expectRefusal('after an interrupted rescue');
});

test('an old copy of a voter does not vote at its own address, and is replaced', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await b.stop();
  await cp(b.root, `${b.root}.old`, { recursive: true });
  const { id = '', ages } = (await b.file()).member ?? {};
  await b.start();
  await expect.poll(async () => (await c.file()).member?.ages?.[id], patience).toBeGreaterThan(ages?.[id] ?? 0);
  await c.stop();
  await put(a, 'late');
  await Promise.all([kill(a), b.destroy()]);
  await rename(`${b.root}.old`, b.root);

  const copy = b.launch();
  await untilStatusFails(b, 'waits for its catalog');
  const witness = c.launch();
  await expect.poll(() => witness.out !== '' || copy.err.includes('old copy whose vote'), patience).toBe(true);
  expect(await c.run('ls', 's3://data')).not.toMatchObject({ code: 0 });
  await b.stop();
  b.launch();
  await untilStatusFails(b, 'old copy whose vote');
  expect((await c.run('catalog', 'recover')).out).toContain('which loses nothing: a');
  await a.start();
  await expect.poll(async () => (await b.file()).member?.id ?? id, patience).not.toBe(id);
  await untilVoters(a, 'a b c');
  await expectObject(b, 'late');
});

test('a forgotten node that recovers does not stop the site, and is found although it forgets the site', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const a = await site.init('a', '--replicas', '1');
  await withholdMember(a, 'b');
  const b = await site.join('b');
  await untilCopied(a, 2);
  await b.stop();
  await forget(a, b);
  await expect.poll(async () => (await a.file()).record.nodes, patience).toHaveLength(1);
  await a.stop();
  await recover([b], 'a');
  await b.stop();
  await a.start();
  // A node tells the others of its recovery before it serves.
  await b.start();
  expect((await a.file()).halted).toBeUndefined();
  await forget(b, a);
  await Promise.all([a.stop(), b.stop()]);
  await start(a, b);
  for (const { directory } of [a, b]) await untilReported('site.duplicate', directory);
});

test('a node that returns after its clone has started is refused, or reported if it is the sole voter', async () => {
  await using site = await ManagedSite.create(siteOptions);
  const inDataDirectory = ['--volumes', '1'];
  const a = await site.init('a', ...inDataDirectory);
  await withholdMember(a, 'b');
  const b = await site.join('b', ...inDataDirectory);
  const secondB = await startClone(site, b);
  b.launch();
  await untilStatusFails(b, 'Another machine has taken over node b');
  expect((await a.file()).record.nodes.map(({ address }) => address).join()).toContain(`${secondB.host}:`);
  expect(await codesAt(a)).not.toContain('site.duplicate');
  await Promise.all([b.stop(), secondB.stop()]);
  await site.join('b', ...inDataDirectory);
  await b.stop();

  const secondA = await startClone(site, a, { isMove: true });
  await a.start();
  await untilReported('site.duplicate', secondA.directory);
  await remedyByHand('site.duplicate', a.directory, () => secondA.stop());
  const flags = ['--listen', new URL(secondA.endpoint).host, '--no-start'];
  expect((await secondA.run('node', 'join', site.invitation, ...flags)).err).toContain('separate catalog');
});

test('the machine that a voter has left behind does not vote again', async () => {
  await using site = await ManagedSite.create({ disks: 1 });
  const a = await site.init('a');
  const [b, c] = await Promise.all([site.join('b', '--volumes', '1'), site.join('c')]);
  await untilVoters(a, 'a b c');
  // Without c, the site cannot replace the member that moves.
  await c.stop();
  const newB = await startClone(site, b, { isMove: true });
  await expect.poll(async () => (await newB.file()).self.listedPeers, patience).toBeUndefined();
  await c.start();
  await untilVoters(a, 'a b c');
  await c.stop();
  await expect.poll(() => a.json('mb', 's3://late'), patience).toBeDefined();
  await kill(a, newB);

  b.launch();
  await untilStatusFails(b, 'waits for its catalog');
  await Promise.race([c.start(), untilStatusFails(b, 'Another machine')]);
  expect(await c.run('ls')).not.toMatchObject({ code: 0 });
  await a.start();
  expect((await a.run('ls')).out).toContain('late');
});
