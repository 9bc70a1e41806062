/** The members of a site's own etcd, with real processes. test/simulation/members has the races and the kills. */
import { readdir, rm, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { runWithText } from '../../support/run-command.ts';
import { ManagedSite } from './managed-site.ts';
import {
  bucket,
  clientOf,
  expectIntact,
  patience,
  untilReplaced,
  untilVoters,
  untilWritten,
  writeTo,
} from './members-support.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

const timeoutMs = 600_000;

test(
  'a site grows to three voters under load, promises only what they survive, and heals wiped, moved and damaged ones',
  async () => {
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await site.init('a');
    const { member } = await a.file();
    await a.stop();
    a.host += '01';
    const newAddress = ['--listen', new URL(a.endpoint).host];
    await a.start(newAddress);
    await site.invite(a);

    const b = await site.join('b');
    await clientOf(site, a).createBucket(bucket);
    using writes = writeTo(site, b);
    await untilWritten(writes);
    await untilVoters(b, 'a b');
    expect(await b.status()).toMatchObject({ hasSingleCopy: false, survives: { nodesForReads: 0 } });

    const c = await site.join('c');
    await untilVoters(b, 'a b c');
    expect({ ...(await a.file()).member, ages: member?.ages }).toEqual(member);
    expect((await runWithText(['node', 'ls', '--dir', b.directory])).out).toContain('Copyset runs etcd on 3 nodes.');
    expect((await b.run('node', 'drain', 'c')).err).toContain('the catalog would be on two nodes');

    await untilReplaced(a, (folder) => rm(folder, { recursive: true }), newAddress);
    await untilVoters(b, 'a b c');
    await untilWritten(writes);
    await expectIntact(writes, clientOf(site, c));

    b.host += '01';
    await b.stop();
    await b.start(['--listen', new URL(b.endpoint).host]);
    await expect.poll(async () => (await b.file()).self.listedPeers, patience).toBeUndefined();
    await untilVoters(a, 'a b c');

    await untilReplaced(c, (folder) => writeFile(`${folder}/member/snap/db`, Buffer.alloc(65_536, 'damage')));
    await untilVoters(a, 'a b c');
    expect(await readdir(`${c.directory}/etcd/removed`)).toEqual(['member']);
  },
  timeoutMs,
);

test(
  'a site grows from one node to five under load, loses the first machine for good, and replaces it',
  async () => {
    await using site = await ManagedSite.create();
    const a = await site.init('a');
    await clientOf(site, a).createBucket(bucket);
    using early = writeTo(site, a);
    await untilWritten(early);
    const b = await site.join('b');
    using writes = writeTo(site, b);
    for (const name of ['c', 'd', 'e']) await site.join(name);
    await untilVoters(b, 'a b c d e');
    // The first writes had all their copies on the first machine.
    const readSurvival = async () => (await b.status()).survives?.nodesForReads;
    await expect.poll(readSurvival, { timeout: 300_000, interval: 2_000 }).toBeGreaterThan(0);

    await a.destroy();
    await untilWritten(writes);
    await site.invite(b);
    const f = await site.join('f');
    await followAdvice('catalog.member_down', b.directory, { fill: { NEW: 'f' } });
    await untilVoters(b, 'b c d e f');
    await untilWritten(writes);
    for (const each of [writes, early]) await expectIntact(each, clientOf(site, f));
  },
  timeoutMs,
);

test(
  'a drain moves the voter before it ends, and a lost voter is replaced without a command',
  async () => {
    await using site = await ManagedSite.create({ disks: 1, serve: ['--node-lost-after', '10s'] });
    const a = await site.init('a');
    const [b, c] = [await site.join('b'), await site.join('c')];
    await untilVoters(b, 'a b c');
    const d = await site.join('d');
    await clientOf(site, a).createBucket(bucket);
    using writes = writeTo(site, b);

    await b.json('node', 'drain', 'a');
    expect((await b.status()).database?.members.map(({ name }) => name)).toEqual(['b', 'c', 'd']);
    await b.json('node', 'drain', 'a', '--undo');
    await c.destroy();
    await untilVoters(b, 'a b d');
    await untilWritten(writes);
    await expectIntact(writes, clientOf(site, d));
  },
  timeoutMs,
);

test(
  'a site of two nodes shrinks to one with a drain',
  async () => {
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await site.init('a', '--replicas', '1');
    const b = await site.join('b');
    await clientOf(site, a).createBucket(bucket);
    using writes = writeTo(site, b);
    await untilVoters(b, 'a b');
    expect((await a.run('node', 'drain', 'a')).err).toContain('would be on a single node');
    await a.json('node', 'drain', 'a', '--force');
    await a.destroy();
    await untilVoters(b, 'b');
    await untilWritten(writes);
    await expectIntact(writes, clientOf(site, b));
  },
  timeoutMs,
);
