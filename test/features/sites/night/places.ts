/**
 * Three places, with a round trip of 40 ms between any two: the sites east and west, and a third place for the arbiter
 * and the clients. All S3 traffic uses TLS, and the clients know only HAProxy.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { launchSingleEtcd } from '../../../store/cluster/machines/databases.ts';
import { type Machine, run } from '../../../store/cluster/machines/machine.ts';
import { Network } from '../../../store/cluster/machines/network.ts';
import { connectSites } from '../../../store/cluster/machines/routed-link.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { CopysetProgram } from '../../../support/dev-process.ts';
import { command, joinGroup } from '../../../support/linked-sites.ts';
import { machinesOf, type Site, startSite } from '../../../support/machine-sites.ts';
import { type Pair, untilProtected } from './faults.ts';
import { bucket } from './subjects.ts';

/** The address of HAProxy on the machine of the clients. */
export const endpoint = 'https://localhost:8443';

export type Places = Pair & {
  readonly clients: Machine;
  /** The path of the certificate that all servers show. */
  readonly certificate: string;
};

/** `nodes` is the size of each site. */
export async function startPlaces(stack: AsyncDisposableStack, nodes: 1 | 3): Promise<Places> {
  const create = async () => stack.use(await Network.create());
  const [ofEast, ofWest, network] = [await create(), await create(), await create()];
  // torchrun must be able to resolve the name of its machine.
  const [arbiter, clients] = [await network.add('arbiter'), await network.add('localhost')];
  const certificate = await createCertificate(network.folder, [ofEast, ofWest]);
  const options = {
    'tls-cert': certificate,
    'tls-key': `${certificate}.key`,
    'admin-listen': '0.0.0.0:9003',
    'trusted-proxies': [clients.address],
  };
  const plan = { catalog: nodes > 1 ? 'etcd' : 'sqlite', nodes, arbiter: launchSingleEtcd(arbiter), options } as const;
  const [east, west] = await Promise.all([
    startSite(ofEast, { ...plan, name: 'east' }),
    startSite(ofWest, { ...plan, name: 'west' }),
  ]);
  const first = { network: ofEast, nodes: machinesOf(east) as Machine[] };
  const second = { network: ofWest, nodes: machinesOf(west) as Machine[] };
  const third = { network, nodes: [arbiter, clients] };
  for (const [near, far] of [
    [first, second],
    [second, third],
    [third, first],
  ] as const)
    await connectSites(near, far, { roundTripMs: 40 }, stack);
  // One network can cut off any machine, but it heals only its own.
  const heal = async () => void (await Promise.all([ofEast, ofWest, network].map((each) => each.heal())));
  const places: Places = {
    sites: [east, west],
    arbiter,
    clients,
    network: { cut: network.cut.bind(network), heal },
    certificate,
  };
  await protectBucket(places);
  await startBalancer(places);
  return places;
}

/** The certificate is valid for `localhost`, and for the machines that these networks will get. */
async function createCertificate(folder: string, networks: readonly Network[]): Promise<string> {
  const file = join(folder, 'certificate.pem');
  const names = networks.flatMap(({ ownAddress }) =>
    [2, 3, 4, 5].map((host) => `IP:${ownAddress.slice(0, -1)}${host}`),
  );
  await run([
    ...['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'],
    ...['-subj', '/CN=localhost', '-addext', `subjectAltName=DNS:localhost,${names.join()}`],
    ...['-keyout', `${file}.key`, '-out', file],
  ]);
  return file;
}

async function protectBucket(places: Places): Promise<void> {
  const [east, west] = places.sites;
  await joinGroup(east, west);
  await command(east, 'site', 'protect');
  await command(east, 'bucket', 'create', bucket);
  await untilProtected(places);
}

async function startBalancer({ sites: [east, west], clients, certificate }: Places): Promise<void> {
  const { accessKeyId, secretAccessKey } = east.nodes[0].target;
  const variables = [`AWS_ACCESS_KEY_ID=${accessKeyId}`, `AWS_SECRET_ACCESS_KEY=${secretAccessKey}`];
  const adminOf = ({ nodes }: Site) => `https://${nodes[0].machine.address}:9003`;
  const program = new CopysetProgram(
    [
      ...['balancer', 'haproxy', '--admin-url', adminOf(east), '--second-site', adminOf(west)],
      ...['--listen', '127.0.0.1:8443', '--tls-cert', certificate],
      ...['--node-ca', certificate, '--node-cert-name', 'localhost'],
    ],
    { under: [...clients.under, 'env', ...variables, `NODE_EXTRA_CA_CERTS=${certificate}`] },
  );
  expect(await program.ended, program.err).toBe(0);
  await writeFile(join(clients.files, 'haproxy.cfg'), program.out);
  clients.launch(['haproxy', '-db', '-f', join(clients.local, 'haproxy.cfg')]);
  await expect.poll(() => run([...clients.under, 'ss', '-Hltn']), patiently).toContain(':8443');
}
