import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { hasMemberData } from '../../../src/store/managed-etcd/etcd-process.ts';
import { expectDiagnosis } from '../../support/advice.ts';
import { ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';
import { expectFenced, expectObject, put, siteOptions, startNodes, untilCopied, untilStatusFails } from './recovery.ts';

skipWithoutEtcd();

test('one of three nodes recovers, and the other two serve nothing when they return', {
  timeout: 300_000,
}, async () => {
  await using site = await ManagedSite.create(siteOptions);
  const [a, b, c] = [site.machine('a'), site.machine('b'), site.machine('c')];
  await startNodes(site, 'a', 'b', 'c');
  await put(a, 'before');
  await untilCopied(c, 3);
  expect((await c.run('catalog', 'replace-etcd', '--yes', '--force')).err).toContain('needs no recovery');
  const files = await Promise.all(site.machines.map((machine) => machine.file()));
  const [siteFile, unaware] = [join(a.directory, 'site.json'), join(site.root, 'unaware.json')];
  await Promise.all([a.stop('SIGKILL'), b.stop('SIGKILL')]);
  await cp(siteFile, unaware);

  await untilStatusFails(c, 'copyset catalog recover');
  await expectDiagnosis('stopped', a.directory);
  expect(await expectDiagnosis('majority_lost', c.directory)).toMatchObject([
    { text: expect.stringContaining('a, b') },
    { loses: expect.any(String), command: `copyset catalog replace-etcd --lost a,b --dir ${c.directory}` },
  ]);
  const result = await c.json('catalog', 'replace-etcd', '--lost', 'a,b', '--yes');
  expect(result).toMatchObject({ source: { node: 'c' }, isServing: true });
  expect(result.source).not.toHaveProperty('copy');
  expect(result.cluster).not.toBe(files[0]?.cluster);
  await expectObject(c, 'before');
  expect((await c.status()).nodes?.map(({ state }) => state)).toEqual(['down', 'down', 'up']);

  a.launch();
  await expectFenced(a);
  await expectDiagnosis('node_excluded', a.directory);
  await a.stop('SIGKILL');
  await cp(unaware, siteFile);
  const programs = [a.launch(), b.launch()];
  await Promise.all([a, b].map(expectFenced));
  expect(programs.map(({ out }) => out)).toEqual(['', '']);

  await untilStatusFails(b, 'node join INVITATION --force');
  await b.stop();
  await site.invite(c);
  await site.join('b', '--force');
  await put(b, 'after');
  await expectObject(c, 'after');
  for (const [at, { directory }] of site.machines.entries())
    expect(await hasMemberData(directory, files[at]?.member?.folder ?? '')).toBe(true);
});
