/** A site's own etcd at its quota, which these tests make small, and the move to PostgreSQL. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { openCatalogOfNode } from '../../../src/store/startup/site/site-catalog.ts';
import { postgres } from '../../../tools/engines/postgres.ts';
import { expectDiagnosis, followAdvice } from '../../support/advice.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import {
  bucket,
  clientOf,
  emptyCatalog,
  expectIntact,
  fillCatalog,
  patience,
  restartWithQuota,
  untilVoters,
  untilWritten,
  writeTo,
} from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

const quotaBytes = 16 * MiB;
const timeoutMs = 600_000;

const untilLogged = (machine: Machine, text: string) =>
  expect.poll(() => machine.program?.err, patience).toContain(text);

test(
  'long before the quota is reached, status names the command that moves the running site to PostgreSQL',
  async () => {
    await using stack = new AsyncDisposableStack();
    const url = String(stack.adopt(await postgres.start(), (engine) => engine.stop()).options.catalog);
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await site.init('a');
    await fillCatalog(a, 0.55 * quotaBytes);
    await restartWithQuota(a, quotaBytes);
    const b = await site.join('b');
    await clientOf(site, a).createBucket(bucket);
    using writes = writeTo(site, b);
    expect((await a.run('catalog', 'migrate', 'postgres://127.0.0.1:1/wrong')).code).not.toBe(0);
    await untilWritten(writes);
    expect(b.program?.err).not.toContain('the catalog is being moved');

    const restartAll = async () => {
      for (const machine of [a, b]) await untilLogged(machine, 'The catalog was moved to');
      expect((await a.run('status')).err).not.toContain('catalog recover');
      expect((await b.file()).movedTo).toMatch(/^postgres/);
      const [step] = await expectDiagnosis('waiting', b.directory);
      expect(step?.text).toContain(`copyset catalog replace-etcd --force --dir ${b.directory}`);
      await Promise.all([a.stop(), b.stop()]);
      await Promise.all([a.start(['--catalog', url, '--tls', 'site']), b.start(['--catalog', url])]);
    };
    await followAdvice('catalog.large', a.directory, { fill: { URL: `'${url}'` }, after: restartAll });
    const nodes = await Promise.all([a, b].map(async (machine) => ({ address: (await machine.file()).self.address })));
    expect(await a.status()).toMatchObject({
      endpoint: expect.stringMatching(/^https:/),
      database: { engine: 'PostgreSQL' },
      nodes,
    });
    await untilWritten(writes);
    await expectIntact(writes, clientOf(site, b));
  },
  timeoutMs,
);

test(
  'a full etcd is defragmented once it has free pages, and then accepts writes again',
  async () => {
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await site.init('a');
    const [b, c] = [await site.join('b'), await site.join('c')];
    await untilVoters(a, 'a b c');
    for (const machine of [a, b, c]) await restartWithQuota(machine, quotaBytes);
    await clientOf(site, a).createBucket(bucket);
    using writes = writeTo(site, b);
    await untilWritten(writes);
    await expect(fillCatalog(a, 2 * quotaBytes)).rejects.toMatchObject({ code: 'disk.full' });
    await emptyCatalog(a);
    for (const machine of [a, b, c]) await untilLogged(machine, 'Defragmented the member of etcd.');
    await untilWritten(writes);
    await untilVoters(a, 'a b c');
    await expectIntact(writes, clientOf(site, c));
  },
  timeoutMs,
);

test('a catalog that has no space left can still be moved', { timeout: timeoutMs }, async () => {
  await using stack = new AsyncDisposableStack();
  const url = String(stack.adopt(await postgres.start(), (engine) => engine.stop()).options.catalog);
  await using site = await ManagedSite.create({ disks: 1 });
  const a = await site.init('a');
  // A node measures often only if etcd is rather full already.
  await fillCatalog(a, 0.5 * quotaBytes);
  await restartWithQuota(a, quotaBytes);
  // One client fills the catalog, because each new one could overshoot this small quota by a MiB before it measures.
  await using clients = new AsyncDisposableStack();
  const kv = clients.adopt(await openCatalogOfNode(a.directory), (each) => each.close());
  let names = 0;
  const addRecords = async () => {
    const value = new Uint8Array(16 * KiB);
    for (;;) await kv.commit({ put: [{ key: Uint8Array.of(0xff, ...utf8(`record-${names++}`)), value }] });
  };
  // The node frees what it can, so the catalog is filled again before each attempt.
  const whenFull = (attempt: () => Promise<string>) => async () => {
    await expect(addRecords()).rejects.toMatchObject({ code: 'disk.full' });
    return await attempt();
  };
  const create = () => clientOf(site, a).createBucket(`bucket-${names++}`).then(String, String);
  const problems = async () => (await a.status()).problems.join();
  await expect.poll(whenFull(create), patience).toContain('the quota of etcd');
  await expect.poll(whenFull(problems), patience).toMatch(/uses [89]\d% of etcd's quota.*rejected.*catalog migrate/);
  expect(await a.run('catalog', 'migrate', url)).toMatchObject({ code: 0 });
  await untilLogged(a, 'The catalog was moved to');
});

test('a node frees a member at the quota itself, because no store can run then', async () => {
  await using site = await ManagedSite.create({ disks: 3 });
  const a = await site.init('a');
  // The second round overwrites the first, which then remains only in the change log.
  for (let round = 0; round < 2; round++) await fillCatalog(a, 0.6 * quotaBytes);
  await restartWithQuota(a, quotaBytes);
  expect(a.program?.err).toContain('etcd has reached its quota');
  await clientOf(site, a).createBucket(bucket);
});
