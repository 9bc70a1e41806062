/** `copyset balancer lvs` with two real directors, in front of three nodes that use TLS. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { Agent, get } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, describe, expect, onTestFailed, onTestFinished, test } from 'vitest';
import { sum } from '../../../planner/model/math.ts';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { schedulers } from '../../../src/clients/balancer/lvs.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { launchSingleEtcd } from '../../store/cluster/machines/databases.ts';
import { type Machine, run } from '../../store/cluster/machines/machine.ts';
import { Network, whyNoNetwork } from '../../store/cluster/machines/network.ts';
import { patiently, Site, type SiteNode } from '../../store/cluster/machines/site.ts';
import type { S3Client } from '../../support/client.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { Director, directorImage, type Row, whyNoDirectors } from './directors.ts';
import { countReads, withReadOnlyKey } from './proxy.ts';

const missing = whyNoNetwork() ?? whyNoEtcd() ?? whyNoDirectors();

/** The addresses in the first network of a test. The test itself is the client. */
const [client, stranger, shared] = ['198.18.1.1', '198.18.1.99', '198.18.1.100'];
const weights = [50, 30, 20];

type Policy = keyof typeof schedulers;
type Spread = Record<'weights' | 'whileDrained' | 'afterwards', readonly number[]>;

/**
 * The open connections of each node after 120 were opened while the third node was drained, and after 30 more were
 * opened when it was back. Only `least-connections` lets that node catch up.
 */
const spreads: Record<Policy, Spread> = {
  'round-robin': { weights: [1, 1, 1], whileDrained: [60, 60, 0], afterwards: [70, 70, 10] },
  weighted: { weights, whileDrained: [75, 45, 0], afterwards: [90, 54, 6] },
  'least-connections': { weights, whileDrained: [75, 45, 0], afterwards: [75, 45, 30] },
};

const [clientCount, uploadBytes, partCount, partBytes] = [10, 8 * 2 ** 20, 8, 16 * 2 ** 20];

const bucketPolicy = JSON.stringify({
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

async function expectReads(requests: number): Promise<void> {
  await mapBounded(Array.from({ length: requests }), 4, async () => expect((await read()).status).toBe(200));
}

/** Opens connections one after the other. A director counts them until the test ends, even if a node closes them. */
async function holdConnections(count: number): Promise<void> {
  for (let opened = 0; opened < count; opened++) {
    const socket = connect({ host: shared, port: 9000, allowHalfOpen: true });
    onTestFinished(() => void socket.destroy());
    await once(socket, 'connect');
  }
}

async function expectObject(s3: S3Client, key: string, content: Buffer): Promise<void> {
  expect((await s3.get('bucket', key))?.body.equals(content), `the content of ${key}`).toBe(true);
}

const growth = (before: readonly number[], after: readonly number[]) =>
  after.map((number, at) => number - (before[at] ?? 0));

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
  await root.ask({ method: 'PUT', target: '/bucket?policy', body: Buffer.from(bucketPolicy) });
  return site;
}

type Setup = {
  readonly network: Network;
  readonly site: Site;
  readonly nodes: readonly [SiteNode, SiteNode, SiteNode];
  readonly directors: readonly Director[];
  /** The command runs on this machine, which sees no data directory. */
  readonly manager: Machine;
  startCommand(...args: readonly string[]): CopysetProgram;
};

/** Starts all machines, and prepares them with the commands that the printed configuration lists for them. */
async function setUp(running: AsyncDisposableStack): Promise<Setup> {
  const image = await directorImage();
  const network = running.use(await Network.create());
  const launch = async () => running.use(await Director.launch(network, image));
  const directors = [await launch(), await launch()];
  await Promise.all(directors.map((director) => director.booted()));
  const site = await startSite(network);
  const nodes = site.nodes as Setup['nodes'];
  const manager = await network.add('manager');
  const environment = await withReadOnlyKey(join(nodes[0].machine.files, 'data'));
  const under = [...manager.under, ...environment, `NODE_EXTRA_CA_CERTS=${join(network.folder, 'admin.pem')}`];
  const adminUrls = nodes.map(({ machine }) => `https://${machine.address}:9001`).join();
  const command = ['balancer', 'lvs', '--listen', `${shared}:9000`, '--interface', 'eth0', '--admin-url', adminUrls];
  const startCommand = (...args: readonly string[]) => new CopysetProgram([...command, ...args], { under });

  const printing = startCommand();
  expect(await printing.ended, printing.err).toBe(0);
  const stepsOn = (where: string) =>
    new RegExp(`^# On ${where}.*\\n((?:# {3}.*\\n)+)`, 'm').exec(printing.out)?.[1]?.replaceAll(/^#/gm, '') ?? 'false';
  for (const director of directors) await director.run(stepsOn('both directors'));
  for (const { machine } of nodes) await run([...machine.under, 'sh', '-ec', stepsOn('every node')]);
  return { network, site, nodes, directors, manager, startCommand };
}

/** Runs the command with `--watch` until the test ends, and waits until the directors use its configuration. */
async function follow(setup: Setup, policy: Policy) {
  const { network, directors, manager } = setup;
  const file = join(network.folder, 'keepalived.conf');
  const reload = directors.map((director) => director.reloadCommand(file)).join(' && ');
  const watcher = setup.startCommand('--policy', policy, '--watch', '--file', file, '--reload', reload);
  const logs = () => [watcher.out, watcher.err, ...directors.map(({ log }) => log)];
  onTestFailed(() => void process.stderr.write(logs().join('\n')));
  onTestFinished(() => manager.killPrograms());
  for (const director of directors)
    await expect.poll(() => director.table(), patiently).toMatchObject({ scheduler: schedulers[policy] });
  await expectWeights(setup, spreads[policy].weights);
  await expect.poll(() => activeDirector(setup), patiently).toBeDefined();
  // The nodes close these connections. If they reset one, the directors would keep counting it as open.
  await expectReads(10);
  return { watcher, file };
}

/** One column of a director's table, in the order of the nodes. A node that the table lacks is left out. */
async function column({ nodes }: Setup, director: Director, name: keyof Row): Promise<number[]> {
  const table = await director.table();
  return nodes.flatMap(({ machine }) => table.nodes.get(machine.address)?.[name] ?? []);
}

async function expectWeights(setup: Setup, wanted: readonly number[]): Promise<void> {
  for (const director of setup.directors)
    await expect.poll(() => column(setup, director, 'weight'), patiently).toEqual(wanted);
}

async function activeDirector({ directors }: Setup): Promise<Director> {
  const holders = await Promise.all(directors.map((director) => director.hasAddress(shared)));
  expect(holders.filter(Boolean)).toHaveLength(1);
  return directors[holders.indexOf(true)] as Director;
}

/** One client uploads a large object in parts. Then each of several uploads an object, and downloads both. */
async function expectTransfers(setup: Setup, policy: Policy): Promise<void> {
  const { nodes } = setup;
  const director = await activeDirector(setup);
  const connections = () => column(setup, director, 'connections');
  const [bytesBefore, readsBefore] = [await column(setup, director, 'bytes'), await Promise.all(nodes.map(readsAt))];
  const parts = Array.from({ length: partCount }, () => randomBytes(partBytes));
  const large = Buffer.concat(parts);
  {
    using uploader = nodes[0].client(shared);
    await uploader.putParts('bucket', `${policy}/large`, parts);
  }
  await expect.poll(connections, patiently).toEqual([0, 0, 0]);

  using open = new DisposableStack();
  const clients = Array.from({ length: clientCount }, () => open.use(nodes[0].client(shared)));
  for (const s3 of clients) await s3.ask({ method: 'HEAD', target: '/bucket' });
  const clientsAt = await connections();
  expect(clientsAt).not.toContain(0);
  const transfer = async (s3: S3Client, at: number) => {
    const content = randomBytes(uploadBytes);
    await s3.put('bucket', `${policy}/${at}`, content);
    await expectObject(s3, `${policy}/${at}`, content);
    await expectObject(s3, `${policy}/large`, large);
  };
  await Promise.all(clients.map(transfer));

  // Each node has served the clients that the director counts for it.
  const reads = async () => growth(readsBefore, await Promise.all(nodes.map(readsAt)));
  await expect.poll(reads, patiently).toEqual(clientsAt.map((count) => 2 * count));
  // The uploads have passed through the director, but the downloads, which are far larger, have not.
  const uploadedBytes = large.length + clientCount * uploadBytes;
  const passedBytes = async () => sum(growth(bytesBefore, await column(setup, director, 'bytes')));
  await expect.poll(passedBytes, patiently).toBeGreaterThan(uploadedBytes);
  expect(await passedBytes()).toBeLessThan(1.5 * uploadedBytes);
}

async function expectSpread(setup: Setup, { weights, whileDrained, afterwards }: Spread): Promise<void> {
  const [first, , third] = setup.nodes;
  const director = await activeDirector(setup);
  const expectConnections = (wanted: readonly number[]) =>
    expect.poll(() => column(setup, director, 'connections'), patiently).toEqual(wanted);
  await expectConnections([0, 0, 0]);
  await first.admin.setMaintenance({ node: third.name, isOn: true });
  await expectWeights(setup, weights.with(2, 0));
  await holdConnections(sum(whileDrained));
  await expectConnections(whileDrained);
  await first.admin.setMaintenance({ node: third.name, isOn: false });
  await expectWeights(setup, weights);
  await holdConnections(sum(afterwards) - sum(whileDrained));
  await expectConnections(afterwards);
}

/** Checks that the other director takes over, also an open connection. Returns how long that took. */
async function killActiveDirector(setup: Setup): Promise<number> {
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  await read({ agent });
  const director = await activeDirector(setup);
  await expectReads(100);
  await director[Symbol.asyncDispose]();
  const failedAtMs = performance.now();
  await expect.poll(() => read({ timeoutMs: 500 }), patiently).toMatchObject({ status: 200 });
  const failoverMs = performance.now() - failedAtMs;
  expect(await read({ agent })).toEqual({ status: 200, isReused: true });
  await expectReads(100);
  return failoverMs;
}

describe.skipIf(missing)(`LVS${missing ? `, skipped: ${missing}` : ''}`, { timeout: 600_000 }, () => {
  const running = new AsyncDisposableStack();
  let started: Promise<Setup> | undefined;
  // The first test starts the machines for all, because `expect.poll` does not work in `beforeAll`.
  const machines = () => {
    started ??= setUp(running);
    return started;
  };
  afterAll(() => running.disposeAsync());

  test.each(Object.keys(schedulers) as Policy[])('%s carries transfers and spreads connections', async (policy) => {
    const setup = await machines();
    await follow(setup, policy);
    await expectTransfers(setup, policy);
    await expectSpread(setup, spreads[policy]);
  });

  // This test is the last one, because it destroys machines.
  test("shows the client's address, and survives the loss of a node and of a director", async () => {
    const setup = await machines();
    const { network, site, nodes, manager } = setup;
    const [first, , third] = nodes;
    const { watcher, file } = await follow(setup, 'weighted');

    // Bucket policies see the client's own address, without `trusted-proxies`.
    await run(['ip', 'address', 'add', `${stranger}/32`, 'dev', 'switch1']);
    expect((await read({ from: stranger })).status).toBe(403);

    // The node that the watcher asks loses the catalog, but keeps running.
    await site.network.cut([first.machine], site.database.machines);
    const installed = () => readFile(file, 'utf8');
    await expect.poll(installed, patiently).toContain('Node node1 is left out');
    await network.heal();
    await expectWeights(setup, weights);
    await expect.poll(installed, patiently).not.toContain('left out');
    await site.whole();

    // Without the watcher, only the checks of keepalived can remove the node.
    manager.signal('SIGTERM');
    expect(await watcher.ended).toBe(0);
    await third.machine.killPrograms();
    const killedAtMs = performance.now();
    await expectWeights(setup, weights.slice(0, 2));
    const removalMs = performance.now() - killedAtMs;
    await expectReads(100);

    const failoverMs = await killActiveDirector(setup);
    console.log({ removalMs: Math.round(removalMs), failoverMs: Math.round(failoverMs) });
  });
});
