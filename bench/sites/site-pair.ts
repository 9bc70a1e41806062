/** Two sites of Copyset or MinIO with TLS, whose nodes run on machines of their own. */
import { join } from 'node:path';
import { type Missing, output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../test/project/deploy/conda.ts';
import { etcdMembers } from '../../test/store/cluster/machines/databases.ts';
import type { Machine } from '../../test/store/cluster/machines/machine.ts';
import { Network } from '../../test/store/cluster/machines/network.ts';
import { connectSites, type LinkShape } from '../../test/store/cluster/machines/routed-link.ts';
import { S3Client } from '../../test/support/client.ts';
import { command, joinGroup } from '../../test/support/linked-sites.ts';
import { until } from '../../test/support/until.ts';
import { serviceKey } from '../../tools/engines/s3-services.ts';
import { certificateFor } from '../cluster/certificate.ts';
import { addNodes, type Cluster, s3Port, untilWritable } from '../cluster/cluster.ts';
import { adminOf, startCopyset } from '../cluster/copyset-site.ts';
import { minio } from '../cluster/other-stores.ts';
import { installPeer } from '../peers/packages.ts';

export type PairShape = LinkShape & {
  /** The nodes in each site. */
  readonly count: number;
  /** The volumes in each node of Copyset, and more options for it. */
  readonly volumes?: number;
  readonly flags?: readonly string[];
};

export type Site = Cluster & { /** One for each node. */ readonly clients: readonly [S3Client, ...S3Client[]] };

export type Pair = {
  readonly home: Site;
  readonly replica: Site;
  /** Creates a bucket in the home. `flags` are options of `copyset bucket create`. */
  addBucket(bucket: string, ...flags: readonly string[]): Promise<void>;
  replicate(bucket: string): Promise<void>;
};

/** Whatever is started is added to `cleanUp`. */
export type StartPair = (shape: PairShape, cleanUp: AsyncDisposableStack) => Promise<Pair>;

/** A small machine gets no data threads by default, unlike the servers behind a fast link. */
export const dataThreads = ['--threads', '2'];

export const startCopysetPair: StartPair = async (shape, cleanUp) => {
  const { count, volumes = 1, flags = [] } = shape;
  const flagsOf = ({ address }: Machine) => ['--site-listen', `${address}:9200`, ...dataThreads, ...flags];
  const start = async (name: string) => {
    const network = cleanUp.use(await Network.create());
    const catalog = count === 1 ? undefined : etcdMembers;
    const site = withClients(await startCopyset(network, { count, volumes, catalog, isTls: true, flagsOf }), cleanUp);
    return { ...site, name, dir: join(site.nodes[0]?.files ?? '', 'data') };
  };
  const [home, replica] = [await start('home'), await start('replica')];
  await connectSites(home, replica, shape, cleanUp);
  await joinGroup(home, replica);
  return {
    home,
    replica,
    addBucket: async (bucket, ...options) => void (await command(home, 'bucket', 'create', bucket, ...options)),
    replicate: async (bucket) => {
      await command(home, 'bucket', 'replicate', bucket, '--sites', replica.name);
      // A new replica forwards reads to the home until its scan has ended, which would look like an instant arrival.
      await until(`the replica of ${bucket} to be in sync`, async () => {
        const { replication = [] } = await adminOf(replica.nodes[0] as Machine).status({});
        return replication.find((each) => each.bucket === bucket)?.links[0]?.state === 'in-sync';
      });
    },
  };
};

/** Call it before the first network is created, because the installation needs the real one. */
export async function installMinio(): Promise<{ readonly name: string; readonly start: StartPair } | Missing> {
  const server = await installPeer('minio');
  if ('missing' in server) return server;
  const client = await programsOf('minio-client', ['minio-client']);
  if ('missing' in client) return client;
  const programs = { server: server.program, client: join(client.bin, 'mc') };
  return { name: minio.title(server.version), start: (shape, cleanUp) => startMinioPair(programs, shape, cleanUp) };
}

/** Replication requires versioning, so all buckets have it. */
async function startMinioPair(
  programs: Readonly<Record<'server' | 'client', string>>,
  shape: PairShape,
  cleanUp: AsyncDisposableStack,
): Promise<Pair> {
  const addMachines = async () => {
    const network = cleanUp.use(await Network.create());
    return { network, nodes: await addNodes(network, shape.count) };
  };
  const [near, far] = [await addMachines(), await addMachines()];
  await connectSites(near, far, shape, cleanUp);
  // MinIO trusts its own certificate, so both sites use the same one.
  const tls = await certificateFor(near.network, [...near.nodes, ...far.nodes]);
  const start = async (machines: typeof near) => {
    await minio.launch(programs.server, machines.nodes, tls);
    const site = { ...machines, title: 'MinIO', catalog: [], ca: tls.pem };
    await untilWritable(site);
    return withClients(site, cleanUp);
  };
  const [home, replica] = [await start(near), await start(far)];
  const urlOf = ({ nodes }: Site) =>
    `https://${serviceKey.accessKeyId}:${serviceKey.secretAccessKey}@${nodes[0]?.address}:${s3Port}`;
  const env = { HOME: near.network.folder, SSL_CERT_FILE: tls.certFile, MC_HOST_home: urlOf(home) };
  const create = async ({ clients: [client] }: Site, bucket: string) => {
    await client.createBucket(bucket);
    await client.enableVersioning(bucket);
  };
  return {
    home,
    replica,
    addBucket: (bucket) => create(home, bucket),
    replicate: async (bucket) => {
      await create(replica, bucket);
      const remote = `${urlOf(replica)}/${bucket}`;
      await output(programs.client, ['replicate', 'add', `home/${bucket}`, '--remote-bucket', remote], env);
    },
  };
}

export function withClients(site: Cluster, cleanUp: AsyncDisposableStack): Site {
  const clientOf = ({ address }: Machine) =>
    cleanUp.use(new S3Client({ ...serviceKey, endpoint: `https://${address}:${s3Port}`, ca: site.ca }));
  return { ...site, clients: site.nodes.map(clientOf) as [S3Client, ...S3Client[]] };
}
