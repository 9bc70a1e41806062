/** All nodes of a site give new buckets the same number of copies, also after it was raised. */
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ManagedSite, plainHttp } from './managed-site.ts';
import { withholdMember } from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { patience } from './recovery.ts';

skipWithoutEtcd();

test('a raised number is neither forgotten nor limited to one node', { timeout: 300_000 }, async () => {
  await using site = await ManagedSite.create();
  const [a, b] = [site.machine('a'), site.machine('b')];
  const addresses = ['--listen', new URL(a.endpoint).host, '--metrics-listen', `${a.host}:0`];
  await a.start([...addresses, '--volumes', a.volumes.join(), '--replicas', '1']);
  await a.stop();
  const init = ['node', 'init', ...a.flags, ...plainHttp];
  expect((await a.run(...init, '--replicas', '2')).err).toContain('on every node, once the site has a disk');
  const { invitation = '' } = await a.json(...init, '--replicas', '1');
  await appendFile(join(a.directory, 'node.yaml'), 'replicas: 2\n');
  await expect(a.start(['--replicas', '3'])).rejects.toThrow('3 copies need at least 3 failure domains');
  await a.start();
  await withholdMember(a, 'b');

  expect((await b.json('node', 'join', invitation, ...b.flags)).inherited).toContain('replicas');
  await b.start(['--replicas', '1']);
  const difference = async () => (await a.status()).issues.find(({ code }) => code === 'node.settings_differ')?.message;
  await expect.poll(difference, patience).toContain('replicas (2 on a; 1 on b)');
  await b.stop();
  await b.start();
  expect(await b.status()).toMatchObject({ copies: 2 });
});
