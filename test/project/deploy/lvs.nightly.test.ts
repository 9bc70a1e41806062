/** `copyset balancer lvs` with two real directors, in front of three nodes that use TLS. */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { Agent, get } from 'node:https';
import { join } from 'node:path';
import { describe, expect, onTestFailed, onTestFinished, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { launchSingleEtcd } from '../../store/cluster/machines/databases.ts';
import { run } from '../../store/cluster/machines/machine.ts';
import { Network, whyNoNetwork } from '../../store/cluster/machines/network.ts';
import { patiently, Site, type SiteNode } from '../../store/cluster/machines/site.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { Director, directorImage, whyNoDirectors } from './directors.ts';
import { countReads, withReadOnlyKey } from './proxy.ts';

const missing = whyNoNetwork() ?? whyNoEtcd() ?? whyNoDirectors();

/** The addresses in the first network of a test. The test itself is the client. */
const [client, stranger, shared] = ['198.18.1.1', '198.18.1.99', '198.18.1.100'];
const weights = [50, 30, 20];

const policy = JSON.stringify({
  Statement: {
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:GetObject',
    Resource: 'arn:aws:s3:::bucket/*',
    Condition: { IpAddress: { 'aws:SourceIp': client }, Bool: { 'aws:SecureTransport': true } },
  },
});

/** The status of an anonymous GET through the shared address. By default it uses a new connection. */
async function read({ from = client, agent = false as Agent | false, timeoutMs = 20_000 } = {}) {
  const tls = { ca: testCertificate.cert, servername: 'localhost' };
  const options = { ...tls, agent, localAddress: from, signal: AbortSignal.timeout(timeoutMs) };
  const request = get(`https://${shared}:9000/bucket/key`, options);
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  await response.toArray();
  return { status: response.statusCode, isReused: request.reusedSocket };
}

const readsAt = ({ machine }: SiteNode) => countReads(`http://${machine.address}:9101`);

/** Sends requests, which must all succeed, and returns the percentage that each of the nodes has served. */
async function percentages(nodes: readonly SiteNode[], requests: number): Promise<number[]> {
  const before = await Promise.all(nodes.map(readsAt));
  await mapBounded(Array.from({ length: requests }), 4, async () => expect((await read()).status).toBe(200));
  const after = await Promise.all(nodes.map(readsAt));
  return after.map((count, at) => (100 * (count - (before[at] ?? 0))) / requests);
}

async function startSite(network: Network): Promise<Site> {
  const machine = await network.add('db');
  const database = { url: launchSingleEtcd(machine), machines: [machine], leader: async () => machine, restart() {} };
  const site = await Site.install(network, database, { nodes: 3, volumes: 1, tls: true, options: {} });
  const [cert, key] = [join(network.folder, 'admin.pem'), join(network.folder, 'admin.key')];
  const names = `subjectAltName=${site.nodes.map(({ machine }) => `IP:${machine.address}`).join()}`;
  await run([
    'openssl',
    'req',
    '-x509',
    '-nodes',
    '-subj',
    '/CN=nodes',
    '-addext',
    names,
    '-out',
    cert,
    '-keyout',
    key,
  ]);
  const admin = ['--admin-listen', '0.0.0.0:9001', '--admin-tls-cert', cert, '--admin-tls-key', key];
  for (const [at, node] of site.nodes.entries()) node.start('--balancer-weight', String(weights[at]), ...admin);
  await site.whole();
  using root = (site.nodes[0] as SiteNode).client();
  await root.createBucket('bucket');
  await root.put('bucket', 'key', Buffer.from('content'));
  await root.ask({ method: 'PUT', target: '/bucket?policy', body: Buffer.from(policy) });
  return site;
}

/** Checks that the other director takes over, also an open connection. Returns how long that took. */
async function killActiveDirector(left: Director, right: Director, nodes: readonly SiteNode[]): Promise<number> {
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  await read({ agent });
  const holders = await Promise.all([left, right].map((director) => director.hasAddress(shared)));
  expect(holders.filter(Boolean)).toHaveLength(1);
  await percentages(nodes, 100);
  await (holders[0] ? left : right)[Symbol.asyncDispose]();
  const failedAtMs = performance.now();
  await expect.poll(() => read({ timeoutMs: 500 }), patiently).toMatchObject({ status: 200 });
  const failoverMs = performance.now() - failedAtMs;
  expect(await read({ agent })).toEqual({ status: 200, isReused: true });
  await percentages(nodes, 100);
  return failoverMs;
}

describe.skipIf(missing)(`LVS${missing ? `, skipped: ${missing}` : ''}`, () => {
  test('meets the weights, and survives the loss of a node and of a director', { timeout: 900_000 }, async () => {
    const image = await directorImage();
    await using network = await Network.create();
    await using left = await Director.launch(network, image);
    await using right = await Director.launch(network, image);
    await Promise.all([left.booted(), right.booted()]);
    const site = await startSite(network);
    const { nodes, database } = site;
    const [first, second, third] = nodes as [SiteNode, SiteNode, SiteNode];
    const expectTables = async (...wanted: readonly number[]) => {
      const table = Object.fromEntries(wanted.map((weight, at) => [nodes[at]?.machine.address, weight]));
      for (const director of [left, right]) await expect.poll(() => director.weights(), patiently).toEqual(table);
    };

    // The command runs on a machine that sees no data directory.
    const manager = await network.add('manager');
    const environment = await withReadOnlyKey(join(first.machine.files, 'data'));
    const under = [...manager.under, ...environment, `NODE_EXTRA_CA_CERTS=${join(network.folder, 'admin.pem')}`];
    const adminUrls = nodes.map(({ machine }) => `https://${machine.address}:9001`).join();
    const command = ['balancer', 'lvs', '--listen', `${shared}:9000`, '--interface', 'eth0', '--admin-url', adminUrls];

    // The nodes are prepared with the commands that the configuration lists for them.
    const printing = new CopysetProgram(command, { under });
    expect(await printing.ended, printing.err).toBe(0);
    const steps = /^# On every node.*\n((?:# {3}.*\n)+)/m.exec(printing.out)?.[1]?.replaceAll(/^#/gm, '') ?? 'false';
    for (const { machine } of nodes) await run([...machine.under, 'sh', '-ec', steps]);

    const file = join(network.folder, 'keepalived.conf');
    const reload = [left, right].map((director) => director.reloadCommand(file)).join(' && ');
    const watcher = new CopysetProgram([...command, '--watch', '--file', file, '--reload', reload], { under });
    onTestFailed(() => void process.stderr.write([watcher.out, watcher.err, left.log, right.log].join('\n')));
    await expectTables(50, 30, 20);
    await expect.poll(() => read({ timeoutMs: 2_000 }), patiently).toMatchObject({ status: 200 });
    const shares = await percentages(nodes, 1_000);
    for (const [at, weight] of weights.entries()) expect(Math.abs((shares[at] ?? 0) - weight)).toBeLessThanOrEqual(3);

    // Policies see the client's own address, without `trusted-proxies`.
    await run(['ip', 'address', 'add', `${stranger}/32`, 'dev', 'switch1']);
    expect((await read({ from: stranger })).status).toBe(403);

    await first.admin.setMaintenance({ node: second.name, isOn: true });
    await expectTables(50, 0, 20);
    expect(await percentages([second], 50)).toEqual([0]);
    await first.admin.setMaintenance({ node: second.name, isOn: false });
    await expectTables(50, 30, 20);

    // The node that the watcher asks loses the catalog, but keeps running.
    await site.network.cut([first.machine], database.machines);
    const installed = () => readFile(file, 'utf8');
    await expect.poll(installed, patiently).toContain('Node node1 is left out');
    await network.heal();
    await expectTables(50, 30, 20);
    await expect.poll(installed, patiently).not.toContain('left out');
    await site.whole();

    // Without the watcher, only the checks of keepalived can remove the node.
    manager.signal('SIGTERM');
    expect(await watcher.ended).toBe(0);
    await third.machine.killPrograms();
    const killedAtMs = performance.now();
    await expectTables(50, 30);
    const removalMs = performance.now() - killedAtMs;
    await percentages([first, second], 100);

    const failoverMs = await killActiveDirector(left, right, [first, second]);
    console.log({ shares, removalMs: Math.round(removalMs), failoverMs: Math.round(failoverMs) });
  });
});
