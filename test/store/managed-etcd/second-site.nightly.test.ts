/** Mistakes of an operator that must not make a second site. To save time, the nodes run here, without their stores. */
import { X509Certificate } from 'node:crypto';
import { cp, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { silentAudit } from '../../../src/base/observe/audit.ts';
import { silentLog } from '../../../src/base/observe/log.ts';
import { openOsDisk } from '../../../src/store/disk/os/os-disk.ts';
import { parseAddress } from '../../../src/store/managed-etcd/addresses.ts';
import { type ManagedNode, openManagedNode } from '../../../src/store/managed-etcd/managed-node.ts';
import { answerRecoveries } from '../../../src/store/managed-etcd/recovery/participant.ts';
import { openEntrance } from '../../../src/store/managed-etcd/site-calls.ts';
import { startFormerNode } from '../../../src/store/managed-etcd/start-node.ts';
import { nodeIdentity } from '../../../src/store/rpc/handshake.ts';
import { openRpcPort } from '../../../src/store/rpc/listen.ts';
import { readStoreFile, writeStoreFile } from '../../../src/store/startup/directory/store-file.ts';
import { type Machine, ManagedSite, plainHttp } from './managed-site.ts';
import { hasEtcd, skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

let site: ManagedSite;
let first: Machine;

beforeAll(async () => {
  site = await ManagedSite.create();
  if (!hasEtcd) return;
  first = site.machine('a');
  await first.json('node', 'init', ...first.flags, ...plainHttp);
});
afterAll(() => site[Symbol.asyncDispose]());

async function cloneOfFirst(): Promise<Machine> {
  const machine = site.machine(`clone${site.machines.length}`);
  await cp(first.directory, machine.directory, { recursive: true });
  return machine;
}

function open(stack: AsyncDisposableStack, { directory, host }: Machine, addresses = {}): Promise<ManagedNode> {
  const listen = { host, port: 19_000 };
  return openManagedNode(stack, { directory, listen, ...addresses, log: silentLog, audit: silentAudit });
}

/** Opens one of two voters. The other one is called b, and has its node port at `address`. */
async function openWithoutQuorum(stack: AsyncDisposableStack, address: string) {
  const machine = await cloneOfFirst();
  const node = await open(stack, machine);
  const b = { ...node.self, name: 'b', id: 'b', address, client: `${machine.host}:1` };
  const record = { ...node.file.record, nodes: [node.self, b] };
  await node.update((file) => ({ ...file, record, voters: [...file.voters, b.client] }));
  answerRecoveries({ node, withCopy: () => expect.unreachable('it has no volumes'), onFounded: async () => undefined });
  return { machine, node };
}

async function expectNeedsForce(machine: Machine, reason: string): Promise<void> {
  const { out, err } = await machine.run('catalog', 'replace-etcd');
  expect(err, out).toContain(reason);
  expect((await machine.run('catalog', 'replace-etcd', '--force')).out).toContain('--lost b --force --yes');
}

test('a node that runs with another site key is not taken for lost', async () => {
  await using stack = new AsyncDisposableStack();
  const other = await cloneOfFirst();
  await other.json('node', 'rekey');
  const { machine } = await openWithoutQuorum(stack, (await open(stack, other)).self.address);
  await expectNeedsForce(machine, "running, but refuse this node's site key: b");
});

test('a node that runs with an external database by now is not taken for lost', async () => {
  await using stack = new AsyncDisposableStack();
  const listen = { host: site.machine('moved').host, port: 19_001 };
  const port = stack.adopt(await openRpcPort({ listen }), (opened) => opened.close());
  const service = { identity: nodeIdentity, secret: new Uint8Array(32), handlers: {} };
  stack.adopt(openEntrance(port, service), (entrance) => entrance.close());
  const { machine } = await openWithoutQuorum(stack, `${listen.host}:${listen.port}`);
  await expectNeedsForce(machine, "running, but refuse this node's site key: b");
});

test('a catalog that was moved is not recovered while the other nodes restart', async () => {
  await using stack = new AsyncDisposableStack();
  const { machine, node } = await openWithoutQuorum(stack, `${first.host}:1`);
  await node.update((file) => ({ ...file, movedTo: 'postgres://db/copyset' }));
  await expectNeedsForce(machine, 'was moved to postgres://db/copyset');
});

test('a voter that waits for `node reconnect` does not count as running', async () => {
  await using stack = new AsyncDisposableStack();
  const { machine, node } = await openWithoutQuorum(stack, `${first.host}:1`);
  const member = node.file.member && { ...node.file.member, mayRunAt: `${first.host}:2` };
  await node.update((file) => ({ ...file, member, voters: [file.self.client] }));
  await expectNeedsForce(machine, 'because they have new addresses: a');
});

test('a node with an external database is not told to start', async () => {
  const machine = await cloneOfFirst();
  const home = openOsDisk(machine.directory);
  const store = (await readStoreFile(home)) ?? expect.unreachable();
  await writeStoreFile(home, { ...store, catalog: 'postgres://db/copyset' });
  expect((await machine.run('node', 'invite')).err).toContain('no longer runs its own etcd');
  expect((await machine.run('catalog', 'replace-etcd')).err).toContain('no longer runs its own etcd');
});

test('a node remembers why its new member has failed', async () => {
  await using stack = new AsyncDisposableStack();
  const { member } = await open(stack, await cloneOfFirst());
  await member.setAside();
  await member.join({ id: '1', initialCluster: 'a=nonsense' });
  await expect.poll(() => member.state, { timeout: 30_000 }).toBe('empty');
  await member.setAside();
  expect(member.joinFailure).toContain('nonsense');
  expect(member.joinFailure).not.toMatch(/"level"|\.go:\d/);
});

test('`node rekey` also replaces the authority after the catalog was moved', async () => {
  const machine = await cloneOfFirst();
  const { directory } = machine;
  const authorityAfterStart = async () => {
    await using stack = new AsyncDisposableStack();
    const siteTls = { path: join(directory, 'tls/server.pem'), names: [] };
    await startFormerNode(stack, { directory, siteTls, log: silentLog });
    const { publicKey } = new X509Certificate(await readFile(join(directory, 'tls/authority.pem')));
    return publicKey.export({ format: 'jwk' });
  };
  const stolen = await authorityAfterStart();
  await machine.json('node', 'rekey');
  expect(await authorityAfterStart()).not.toEqual(stolen);
});

test('the clone of a running node does not start, but a node whose address another one has taken does', async () => {
  await using stack = new AsyncDisposableStack();
  const [early, late] = [await cloneOfFirst(), await cloneOfFirst()];
  const original = await open(stack, first);
  const nodeAddress = parseAddress(original.self.address);
  for (const addresses of [{}, { nodeAddress, nodeListen: { ...nodeAddress, host: early.host } }]) {
    await using attempt = new AsyncDisposableStack();
    await expect(open(attempt, early, addresses).then(() => 'started')).rejects.toThrow('Node a is already running');
  }
  await original.update((file) => ({ ...file, self: { ...file.self, id: 'another' } }));
  expect((await open(stack, late)).self.address).toContain(late.host);
});
