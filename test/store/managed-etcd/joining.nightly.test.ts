/** `node init`, `join`, `invite`, `forget` and `rekey` with a real etcd. The tests share one site, to save time. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { changeSiteRecord } from '../../../src/store/catalog/records/site.ts';
import { invitationIdentity, parseInvitation } from '../../../src/store/managed-etcd/admission/invitation.ts';
import { callNode, votersCall } from '../../../src/store/managed-etcd/site-calls.ts';
import { nodeCredentials, serverCertificate } from '../../../src/store/startup/site/authority.ts';
import { openCatalogOfNode } from '../../../src/store/startup/site/site-catalog.ts';
import { readSiteKey } from '../../../src/store/startup/site/site-key.ts';
import { remedyByHand } from '../../support/advice.ts';
import { allLocks, keysOf, openedBy } from './locks.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
import { withholdMember } from './members-support.ts';
import { hasEtcd, skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

let site: ManagedSite;
let a: Machine;
const patience = { timeout: 60_000 };
const object = { Bucket: 'photos', Key: 'cat' };
const read = async (machine: Machine) =>
  (await machine.s3().send(new GetObjectCommand(object))).Body?.transformToString();

beforeAll(async () => {
  site = await ManagedSite.create({ disks: 3 });
  if (!hasEtcd) return;
  a = await site.init('a');
  await a.s3().send(new CreateBucketCommand(object));
  await a.s3().send(new PutObjectCommand({ ...object, Body: 'meow' }));
});
afterAll(() => site[Symbol.asyncDispose]());
afterEach(() => void vi.unstubAllEnvs());

describe('a refusal leaves the machine as it was', () => {
  const emptyMachine = async () => {
    const machine = site.machine(`x${site.machines.length}`);
    await mkdir(machine.root);
    return machine;
  };
  const both = () => [['init'], ['join', site.invitation]];

  async function expectRefusal(machine: Machine, command: string[], message: RegExp, ...flags: string[]) {
    const before = await readdir(machine.root, { recursive: true });
    const { code, err } = await machine.run('node', ...command, ...machine.flags, ...flags);
    expect(err).toMatch(message);
    expect(code).not.toBe(0);
    expect(await readdir(machine.root, { recursive: true })).toEqual(before);
  }

  test('an invitation that is incomplete, expired or replaced', async () => {
    const machine = await emptyMachine();
    const old = site.invitation;
    await expectRefusal(machine, ['join', old.slice(0, -3)], /not a complete invitation/);
    const kv = await openCatalogOfNode(a.directory);
    await changeSiteRecord(kv, (record) => ({
      ...record,
      invitation: { id: record.invitation?.id ?? '', expiresAtMs: Date.now() },
    }));
    await kv.close();
    // The node must refuse the session, so that it reads no request. Otherwise this call would be `unsupported`.
    const { address } = (await a.file()).self;
    const entrance = { address, identity: invitationIdentity, secret: parseInvitation(old).secret };
    const call = () => callNode(entrance, votersCall, undefined, {}).catch(String);
    await expect.poll(call, patience).toMatch(/has expired/);
    await expectRefusal(machine, ['join', old], /has expired.*copyset node invite/);
    await site.invite(a);
    await expectRefusal(machine, ['join', old], /refuses this invitation.*copyset node invite/);
  });

  test('a disk that has files', async () => {
    const machine = await emptyMachine();
    await mkdir(join(machine.root, 'disk2'));
    await writeFile(join(machine.root, 'disk2/thesis.tex'), 'the only copy');
    for (const command of both()) await expectRefusal(machine, command, /disk2 holds thesis.tex/);
  });

  test('the disks of a site found no second site, and serve no second node', async () => {
    const machine = await emptyMachine();
    await expectRefusal(machine, ['init'], /has data of store.*node join/, '--volumes', a.volumes.join());
    await expectRefusal(machine, ['join', site.invitation], /another node is using it/, '--volumes', a.volumes.join());
    expect((await a.run('node', 'init', ...a.flags)).err).toMatch(/is a node of a site already/);
  });

  test('an etcd that is missing, or does not start', async () => {
    const machine = await emptyMachine();
    const { PATH } = process.env;
    vi.stubEnv('PATH', machine.root);
    for (const command of both()) await expectRefusal(machine, command, /etcd is not installed/);
    const script = `#!/bin/sh\nPATH='${PATH}'\n[ "$1" = --version ] && exec etcd "$1"
      exec etcd "$@" --election-timeout=1`;
    await writeFile(join(machine.root, 'etcd'), script, { mode: 0o755 });
    await expectRefusal(machine, ['init'], /etcd did not start.*election-timeout/);
  });

  test('a port that is in use, or that the site cannot reach', async () => {
    const machine = await emptyMachine();
    const taken = `${machine.host}:19001`;
    await using server = createServer().listen(19_001, machine.host);
    await once(server, 'listening');
    for (const command of both())
      for (const flag of ['--listen', '--node-listen'])
        await expectRefusal(machine, command, /19001.*in use/, flag, taken);
    const behindNat = ['--node-listen', `${machine.host}:19002`, '--node-address', `${site.machine('nat').host}:19002`];
    await expectRefusal(
      machine,
      ['join', site.invitation],
      /a cannot reach this machine.*19002.*firewall/,
      ...behindNat,
    );
  });

  test('a configuration file that would override a flag', async () => {
    const machine = await emptyMachine();
    const config = join(machine.root, 'copyset.yaml');
    await writeFile(config, 'listen: 127.0.0.1:1\n');
    await expectRefusal(machine, ['init'], /copyset.yaml:1 sets `listen`/, '--config', config);
  });
});

test('etcd gives nothing to a client without a certificate of the site', async () => {
  const siteKey = await readSiteKey(a.directory);
  const validity = { notBefore: new Date(0), notAfter: new Date('2999-01-01') };
  const wrong = [
    await nodeCredentials('the key of another site', []),
    await serverCertificate(siteKey, [a.host], validity),
  ];
  expect(await openedBy({}, a)).toEqual([]);
  for (const certificate of wrong) expect(await openedBy({ certificate }, a)).toEqual([]);
  expect(await openedBy({ certificate: await nodeCredentials(siteKey, []) }, a)).toEqual(['etcd client', 'etcd peer']);
});

test('an invitation opens no other entrance of the node port', async () => {
  const { entrances } = await keysOf(a, site);
  const secret = entrances.at(-1)?.secret ?? new Uint8Array();
  const tried = entrances.map(({ identity }) => ({ identity, secret }));
  expect(await openedBy({ entrances: tried }, a)).toEqual(['copyset-invitation']);
});

test('a join can be repeated, and a forgotten node returns only with an invitation', async () => {
  const b = site.machine('b');
  const names = async () => (await a.file()).record.nodes.map(({ name }) => name);
  for (const _ of [1, 2]) await b.json('node', 'join', site.invitation, ...b.flags);
  await expect.poll(names, patience).toEqual(['a', 'b']);
  await a.json('node', 'forget', 'b');
  const program = b.launch();
  // A slow start may first log that the catalog does not answer.
  await expect.poll(() => (program.out === '' ? program.err : 'b serves'), patience).toMatch(/b was removed|b serves/);
  expect(program.out).toBe('');
  expect(program.err).toMatch(/b was removed from its site/);
  await b.stop();
  await withholdMember(a, 'b');
  await site.join('b');
  expect(await read(b)).toBe('meow');
  await expect.poll(() => existsSync(join(b.root, 'disk1/root-key-shares.json')), patience).toBe(true);
});

test('after `node rekey`, the old keys open no port', async () => {
  const b = site.machine('b');
  const stolen = await keysOf(a, site);
  expect(await openedBy(stolen, a)).toEqual(allLocks);
  const { siteKey = '' } = await a.json('node', 'rekey');
  expect((await a.json('node', 'rekey')).siteKey).toBe(siteKey);
  expect((await b.run('node', 'rekey', siteKey.slice(0, -2))).err).toMatch(/not a complete site key/);
  await remedyByHand('site_key.not_replaced', a.directory, async () => {
    await b.json('node', 'rekey', siteKey);
    await b.stop();
    // A repeated join keeps the new key.
    await b.json('node', 'join', site.invitation, ...b.flags);
    await a.stop();
    await Promise.all([a.start(), b.start()]);
  });
  for (const machine of [a, b]) expect(await openedBy(stolen, machine)).toEqual([]);
  expect(await read(b)).toBe('meow');
});
