/**
 * Starts Copyset and MinIO, by default with TLS, in the layouts that the rows need. All their disks are directories.
 */
import { mkdir, rename, writeFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { waitUntilAcquainted } from '../../src/cli/server/dev-site/connect-fleet.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Refusal } from '../../test/support/client.ts';
import { CopysetProgram, whenReady } from '../../test/support/dev-process.ts';
import { until } from '../../test/support/until.ts';
import { freePort, kill } from '../../tools/engines/child.ts';
import { serviceKey } from '../../tools/engines/s3-services.ts';
import { certificateFor } from '../cluster/certificate.ts';
import { scrape } from '../cluster/meters.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { clientFor, makeBucket } from '../targets/bucket.ts';
import { loopback, startServer } from '../targets/server-process.ts';
import { writeCertificate } from '../targets/write-certificate.ts';

const layouts = {
  single: { nodes: 1, disks: 1 },
  coded: { nodes: 1, disks: 6 },
  site: { nodes: 3, disks: 2 },
  /** Copyset adds a fleet of two members. */
  fleet: { nodes: 1, disks: 1 },
};

export type Setup = {
  readonly layout: keyof typeof layouts;
  /** MinIO keeps its default, and computes the MD5 anyway. */
  readonly withoutMd5?: boolean;
  readonly isEncrypted?: boolean;
  /** Only for a single server. */
  readonly withoutTls?: boolean;
  /** The erasure code of Copyset's bucket. */
  readonly erasure?: string;
};

export type Store = {
  readonly endpoints: readonly HttpEndpoint[];
  /** The member of a fleet through which clients download. */
  readonly member?: HttpEndpoint | undefined;
  /** All its processes. */
  readonly pids: readonly number[];
  /** The processes of Copyset. The main thread of each has the same id. */
  readonly mainThreads: readonly number[];
  /** Counts the calls that etcd has got since its start. Only Copyset's sites have it. */
  readonly catalogCalls?: (() => Promise<number>) | undefined;
  loseTwoDisks(): Promise<void>;
};

/** The store keeps its files in `folder`, and ends with `stack`. */
export type Place = { readonly folder: string; readonly stack: AsyncDisposableStack };

type Version = {
  /** The directory of a clone, with a final slash. */
  readonly root: string;
  readonly threads: string;
  /** Variables in the form NAME=VALUE. */
  readonly environment: readonly string[];
};

const patience = { withinMs: 60_000 };
/** Without TLS this is the same as `off`, which a baseline may not know. */
const plainBlocks = '--encrypt-blocks=auto';

export async function startCopyset(setup: Setup, place: Place, version: Version): Promise<Store> {
  const { layout, withoutMd5, isEncrypted, erasure = layout === 'coded' ? '4+2' : undefined } = setup;
  const disks = await createDisks(setup, place);
  const etcd = layout === 'site' ? await startEtcd(place) : undefined;
  const [secret, masterKey] = [join(place.folder, 'secret'), join(place.folder, 'master-key')];
  await writeFile(secret, serviceKey.secretAccessKey, { mode: 0o600 });
  if (isEncrypted) await new CopysetProgram(['encryption', 'create-master-key', masterKey], version).ended;
  const launch = await launcherFor(place, version, !setup.withoutTls);
  const startNode = (volumes: readonly string[], at: number) =>
    launch(`node${at}`, [
      ...['serve', '--threads', version.threads, '--volumes', volumes.join()],
      ...['--root-access-key-id', serviceKey.accessKeyId, '--root-secret-key-file', secret],
      ...(volumes.length === 1 ? ['--replicas', '1'] : []),
      ...(etcd ? ['--catalog', etcd.url, '--node-name', `node${at}`, plainBlocks] : []),
      ...(isEncrypted ? ['--master-key-file', masterKey] : []),
    ]);
  const nodes = await Promise.all(disks.map(startNode));
  const untilVolumes = async (state: string, count: number) => {
    for (const { directory } of nodes) {
      const isReached = async () => {
        const { volumes, isRebalancing } = await connectAdmin(directory).status({});
        return volumes.filter((volume) => volume.state === state).length === count && isRebalancing !== true;
      };
      await until(`${count} volumes to be ${state}`, isReached, patience);
    }
  };
  await untilVolumes('active', disks.flat().length);
  const admin = connectAdmin(join(place.folder, 'node0'));
  await admin.createBucket({ bucket, md5Etags: !withoutMd5, ...(erasure !== undefined && { erasure }) });
  const endpoints = nodes.map(({ endpoint }) => endpoint);
  await prepareBucket(endpoints, setup);
  const edge = layout === 'fleet' ? await admin.addEdge({ name: 'gpu', buckets: [bucket] }) : undefined;
  const members = edge ? await startFleet(edge.token, launch, version) : [];
  const mainThreads = [...nodes, ...members].map(({ pid }) => pid);
  const pids = etcd ? [...mainThreads, etcd.pid] : mainThreads;
  const loseTwoDisks = () => removeTwo(disks).then(() => untilVolumes('gone', 2));
  return { endpoints, member: members[0]?.endpoint, pids, mainThreads, catalogCalls: etcd?.calls, loseTwoDisks };
}

type Server = { readonly directory: string; readonly pid: number; readonly endpoint: HttpEndpoint };
type Launcher = (name: string, command: readonly string[]) => Promise<Server>;

async function launcherFor(
  { folder, stack }: Place,
  { root, environment }: Version,
  isTls: boolean,
): Promise<Launcher> {
  const { cert, key } = await writeCertificate(folder);
  const ports = ['--listen', `${loopback}:0`, '--metrics-listen', `${loopback}:0`];
  return async (name, command) => {
    const directory = join(folder, name);
    const args = [
      ...command,
      '--json',
      '--dir',
      directory,
      ...(isTls ? ['--tls-cert', cert, '--tls-key', key] : []),
      ...ports,
    ];
    const program = new CopysetProgram(args, { root, under: ['env', `--chdir=${folder}`, ...environment] });
    stack.defer(async () => {
      program.signal('SIGKILL');
      await program.ended;
    });
    const { ready } = await whenReady(program);
    return { directory, pid: program.pid, endpoint: endpointAt(Number(new URL(ready.endpoint).port), isTls) };
  };
}

async function startFleet(token: string, launch: Launcher, version: Version): Promise<readonly Server[]> {
  const command = ['edge', 'serve', '--token', token, '--budget', '100GiB', '--member-listen', `${loopback}:0`];
  command.push(plainBlocks);
  // The edges of a baseline may have no threads.
  const help = new CopysetProgram(['edge', 'serve', '--help'], version);
  await help.ended;
  if (help.out.includes('--threads')) command.push('--threads', version.threads);
  const members = await Promise.all(['gpu1', 'gpu2'].map((name) => launch(name, [...command, '--machine', name])));
  const directories = members.map(({ directory }) => directory);
  await waitUntilAcquainted(directories, {});
  return members;
}

async function startEtcd({ folder, stack }: Place) {
  const [port, peerPort] = [await freePort(), await freePort()];
  const args = [
    ...[`--data-dir=${join(folder, 'etcd')}`, `--listen-peer-urls=http://${loopback}:${peerPort}`],
    ...[`--listen-client-urls=http://${loopback}:${port}`, `--advertise-client-urls=http://${loopback}:${port}`],
  ];
  const { pid } = stack.adopt(await startServer('etcd', args, { port, isQuiet: true }), kill);
  const calls = async () => (await scrape([{ address: loopback }], port))('grpc_server_started_total');
  return { pid, url: `etcd://${loopback}:${port}/copyset`, calls };
}

/** In a container, the nodes of MinIO refuse 127.0.0.1. So they get this address in the private network. */
export const minioAddress = '192.0.2.1';

/** On three nodes with two disks each, MinIO's default code is 3+3. */
export async function startMinio(setup: Setup, place: Place, program: string): Promise<Store> {
  const { folder, stack } = place;
  const host = networkInterfaces().lo?.some(({ address }) => address === minioAddress) ? minioAddress : loopback;
  const { pem } = setup.withoutTls ? { pem: undefined } : await certificateFor(place, [{ address: host }]);
  const disks = await createDisks(setup, place);
  const ports = await Array.fromAsync(disks, () => freePort());
  const drives = disks.flatMap((paths, at) =>
    paths.map((path) => (disks.length === 1 ? path : `https://${host}:${ports[at]}${path}`)),
  );
  const env = {
    HOME: folder,
    MINIO_ROOT_USER: serviceKey.accessKeyId,
    MINIO_ROOT_PASSWORD: serviceKey.secretAccessKey,
    MINIO_UPDATE: 'off',
    MINIO_BROWSER: 'off',
    // Without this, MinIO refuses directories on the disk of the operating system.
    MINIO_CI_CD: '1',
    ...(setup.layout === 'coded' && { MINIO_STORAGE_CLASS_STANDARD: 'EC:2' }),
    ...(setup.isEncrypted && { MINIO_KMS_SECRET_KEY: `bench:${Buffer.alloc(32, 1).toString('base64')}` }),
  };
  const pids: number[] = [];
  for (const port of ports) {
    const args = ['server', '--quiet', '--certs-dir', folder, '--address', `${host}:${port}`, ...drives];
    pids.push(stack.adopt(await startServer(program, args, { host, port, env, isQuiet: true }), kill).pid);
  }
  const endpoints = ports.map((port) => ({ ...endpointAt(port, pem !== undefined), host, ...(pem && { ca: pem }) }));
  await makeBucket(endpoints[0] as HttpEndpoint);
  await prepareBucket(endpoints, setup);
  return { endpoints, pids, mainThreads: [], loseTwoDisks: () => removeTwo(disks) };
}

function endpointAt(port: number, isTls: boolean): HttpEndpoint {
  return { host: loopback, port, isTls, ...serviceKey };
}

/** Returns the disks of each node. */
async function createDisks({ layout }: Setup, { folder }: Place): Promise<string[][]> {
  const { nodes, disks } = layouts[layout];
  const paths = Array.from({ length: nodes }, (_, node) =>
    Array.from({ length: disks }, (_, disk) => join(folder, `disk-${node}-${disk}`)),
  );
  for (const path of paths.flat()) await mkdir(path);
  return paths;
}

async function removeTwo(disks: readonly string[][]): Promise<void> {
  for (const path of disks.flat().slice(0, 2)) {
    await rename(path, `${path}-lost`);
    // A file in the directory's place keeps MinIO from creating and filling it again.
    await writeFile(path, '');
  }
}

const encryption = `<ServerSideEncryptionConfiguration><Rule>
<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>
</Rule></ServerSideEncryptionConfiguration>`;

/** Waits until every node accepts objects, and turns on encryption if the setup has it. */
async function prepareBucket(endpoints: readonly HttpEndpoint[], { isEncrypted }: Setup): Promise<void> {
  for (const endpoint of endpoints) {
    using client = clientFor(endpoint);
    const put = { method: 'PUT', target: `/${bucket}/first`, body: Buffer.alloc(8192) };
    await until('a node to accept an object', async () => (await client.ask(put)).status === 200, patience);
    if (!isEncrypted) continue;
    const request = { method: 'PUT', target: `/${bucket}?encryption=`, body: Buffer.from(encryption) };
    const answer = await client.ask(request);
    if (answer.status !== 200) throw new S3Refusal(request, answer);
  }
}
