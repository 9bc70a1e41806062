/** Follows docs/operating/change-nodes.md. The nodes are killed during writes, and return at other addresses. */
import { expect, test } from 'vitest';
import { readSection } from '../../../tools/docs/markdown.ts';
import { postgres, whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { untilReported } from '../../support/advice.ts';
import { run } from '../cluster/machines/machine.ts';
import { Network, whyNoNetwork } from '../cluster/machines/network.ts';
import { ServedSite } from '../cluster/served-site.ts';
import { type Machine, ManagedSite } from './managed-site.ts';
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
import { startOnNetwork } from './on-network.ts';
import { untilStatusFails } from './recovery.ts';

skipWithoutEtcd();

const timeoutMs = 600_000;
const section = readSection('docs/operating/change-nodes.md', 'Change the addresses of nodes');
const commands = [...section.matchAll(/^ {4}(.*)$/gm)].map(([, line = '']) => line.split(' '));

/** Kills all nodes during writes, calls `move`, and checks that the returning nodes have kept everything. */
async function expectMove(
  site: ManagedSite,
  returning: readonly [Machine, ...Machine[]],
  move: () => Promise<unknown>,
) {
  const [first] = returning;
  const { cluster } = await first.file();
  using before = writeTo(site, first);
  await untilWritten(before);
  await Promise.all(site.machines.map((machine) => machine.stop('SIGKILL')));
  before[Symbol.dispose]();
  await move();
  for (const machine of returning)
    await expect.poll(async () => (await machine.file()).self.listedPeers, patience).toBeUndefined();
  await expect.poll(() => expectIntact(before, clientOf(site, first)), patience).toBeUndefined();
  using after = writeTo(site, first);
  await untilWritten(after);
  expect(await first.file()).toMatchObject({ cluster });
}

test(
  'on loopback, nodes with new hosts and ports find each other',
  async () => {
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await site.init('a');
    await clientOf(site, a).createBucket(bucket);
    const [b, c] = await Promise.all([site.join('b'), site.join('c')]);
    await untilVoters(a, 'a b c');
    await expectMove(site, [a, b, c], async () => {
      const starts = site.machines.map(async (machine) => {
        machine.host = machine.host.replace(/\d+$/, '10$&');
        await machine.json('node', 'reconnect', `${machine.host}:19001`);
        return machine.start(['--listen', new URL(machine.endpoint).host, '--node-listen', `${machine.host}:19001`]);
      });
      await Promise.all(starts);
    });
    await untilVoters(a, 'a b c');

    // Without the command, the others replace the member.
    c.host = site.machine('elsewhere').host;
    await untilReplaced(c, () => undefined, ['--listen', new URL(c.endpoint).host]);
    await untilVoters(a, 'a b c');
  },
  timeoutMs,
);

async function addNode(network: Network, site: ManagedSite, name: string) {
  const node = await startOnNetwork(network, site, name);
  const { machine, under, copyset, start } = node;
  const moveTo = async (host: string) => {
    machine.host = host;
    await run([...under, 'sh', '-ec', `ip address flush dev eth0; ip address add ${host}/24 dev eth0`]);
    await run(['ip', 'neighbour', 'flush', 'all']);
  };
  const followPage = async () => {
    for (const [program, ...args] of commands) await (program === 'systemctl' ? start() : copyset(...args));
  };
  return { ...node, moveTo, followPage };
}

test.skipIf(whyNoNetwork() !== undefined)(
  "machines move to another network, one of them late, and then take each other's addresses",
  async () => {
    await using network = await Network.create();
    await run(['ip', 'address', 'add', '10.2.0.1/24', 'dev', 'switch1']);
    await using site = await ManagedSite.create({ disks: 1 });
    const a = await addNode(network, site, 'a');
    await clientOf(site, a.machine).createBucket(bucket);
    const [b, c] = await Promise.all([addNode(network, site, 'b'), addNode(network, site, 'c')]);
    await untilVoters(a.machine, 'a b c');

    await expectMove(site, [a.machine, b.machine], async () => {
      await Promise.all([a.moveTo('10.2.0.11'), b.moveTo('10.2.0.12'), c.moveTo('10.2.0.13')]);
      await expect(a.start()).rejects.toThrow('copyset node reconnect');
      const followAdvice = async () => {
        await untilStatusFails(a.machine, 'copyset node reconnect');
        expect((await a.machine.run('catalog', 'recover')).out).toContain('copyset node reconnect');
        await b.followPage();
      };
      await Promise.all([a.followPage(), followAdvice()]);
    });
    // The late member must form a quorum with one that has finished its move.
    await b.machine.stop();
    await c.followPage();
    await b.start();
    await untilVoters(a.machine, 'a b c');

    await expectMove(site, [c.machine, a.machine, b.machine], async () => {
      await Promise.all([a.moveTo('10.2.0.12'), b.moveTo('10.2.0.13'), c.moveTo('10.2.0.11')]);
      await Promise.all([a, b, c].map((node) => node.followPage()));
    });
    await untilVoters(a.machine, 'a b c');
    await expect.poll(() => a.machine.status(), patience).toMatchObject({ problems: [] });
  },
  timeoutMs,
);

test.skipIf(whyNoNetwork() !== undefined)('a node takes the listed address, although it has its old one', async () => {
  await using network = await Network.create();
  await using site = await ManagedSite.create({ disks: 1 });
  const a = await addNode(network, site, 'a');
  await run([...a.under, 'ip', 'address', 'add', '10.2.0.11/24', 'dev', 'eth0']);
  await a.machine.stop();
  await a.followPage();
  expect((await a.machine.file()).self.address).toBe('10.2.0.11:9001');
});

test.skipIf(whyNoPostgres() !== undefined)(
  'nodes on PostgreSQL only restart, and a forgotten option is reported',
  async () => {
    await using stack = new AsyncDisposableStack();
    const database = stack.adopt(await postgres.start(), (each) => each.stop());
    const site = stack.use(await ServedSite.create(String(database.options.catalog)));
    const start = (name: string, host: string, ...more: string[]) =>
      site.start(name, { args: ['--volumes', '1', '--threads', '0', '--node-listen', `${host}:0`, ...more] });
    const [a, b] = [await start('a', '127.0.1.1'), await start('b', '127.0.1.2')];
    const body = Buffer.alloc(200_000, 'x');
    await a.client.createBucket(bucket);
    await expect.poll(() => a.client.put(bucket, 'before', body).then(() => true), patience).toBe(true);
    await Promise.all([a.stop(), b.stop()]);
    const [moved] = await Promise.all([
      start('a', '127.0.2.1', '--trusted-proxies', '127.0.2.9'),
      start('b', '127.0.2.2'),
    ]);
    await expect.poll(() => moved.client.put(bucket, 'after', body).then(() => true), patience).toBe(true);
    expect((await moved.client.get(bucket, 'before'))?.body.equals(body)).toBe(true);
    expect((await untilReported('node.settings_differ', moved.directory)).message).toContain('trusted-proxies');
  },
);
