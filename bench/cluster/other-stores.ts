/** MinIO, Garage and SeaweedFS on three nodes. Everything that is not set here has its default value. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Machine, run } from '../../test/store/cluster/machines/machine.ts';
import { until } from '../../test/support/until.ts';
import { serviceKey } from '../../tools/engines/s3-services.ts';
import { region } from '../load/signed-head.ts';
import type { Certificate } from './certificate.ts';
import { s3Port } from './cluster.ts';

export type OtherStore = {
  readonly package: 'minio' | 'garage' | 'seaweedfs';
  readonly title: (version: string) => string;
  readonly onlyWrites?: boolean;
  readonly hasTls: boolean;
  /** May return before the store answers. */
  launch(program: string, nodes: readonly Machine[], tls: Certificate | undefined): Promise<void>;
};

const { accessKeyId, secretAccessKey } = serviceKey;

/** MinIO has only erasure codes. On three drives, it stores two data shards and one parity shard. */
export const minio: OtherStore = {
  package: 'minio',
  title: (version) => `MinIO ${version}`,
  hasTls: true,
  launch: async (program, nodes, tls) => {
    const flags = ['--quiet', `--address=:${s3Port}`, ...(tls ? ['--certs-dir', tls.folder] : [])];
    const hostOf = ({ address }: Machine) =>
      nodes.length > 1 ? `${tls ? 'https' : 'http'}://${address}:${s3Port}` : '';
    const drives = nodes.map((node) => `${hostOf(node)}${node.local}/drive`);
    const settings = [`MINIO_ROOT_USER=${accessKeyId}`, `MINIO_ROOT_PASSWORD=${secretAccessKey}`];
    // Without the threshold, MinIO refuses a drive that also has the root file system.
    settings.push('MINIO_UPDATE=off', 'MINIO_BROWSER=off', 'MINIO_ROOTDRIVE_THRESHOLD_SIZE=1MiB');
    for (const node of nodes)
      node.launch(['env', `HOME=${node.local}`, ...settings, program, 'server', ...flags, ...drives]);
  },
};

function garage({ syncs }: { readonly syncs: boolean }): OtherStore {
  const settings = ({ address, local }: Machine) => [
    ...[`metadata_dir = "${local}/meta"`, `data_dir = "${local}/data"`, 'replication_factor = 3'],
    ...[`metadata_fsync = ${syncs}`, `data_fsync = ${syncs}`, `rpc_secret = "${'3'.repeat(64)}"`],
    ...[`rpc_bind_addr = "${address}:3901"`, `rpc_public_addr = "${address}:3901"`],
    ...['[s3_api]', `s3_region = "${region}"`, `api_bind_addr = "${address}:${s3Port}"`],
  ];
  return {
    package: 'garage',
    onlyWrites: syncs,
    hasTls: false,
    title: (version) => `Garage ${version}${syncs ? ' with fsync' : ''}`,
    launch: async (program, nodes) => {
      for (const node of nodes) {
        await writeFile(join(node.files, 'garage.toml'), settings(node).join('\n'));
        node.launch(['env', 'RUST_LOG=garage=error', program, '-c', join(node.local, 'garage.toml'), 'server']);
      }
      await joinGarage(program, nodes);
    },
  };
}

async function joinGarage(program: string, nodes: readonly Machine[]): Promise<void> {
  const ask = ({ under, local }: Machine, ...args: readonly string[]) =>
    run([...under, program, '-c', join(local, 'garage.toml'), ...args]);
  const first = nodes[0] as Machine;
  for (const node of nodes) {
    await until('Garage to answer', () => succeeds(ask(node, 'status')));
    const id = (await ask(node, 'node', 'id', '-q')).trim();
    if (node !== first) await ask(first, 'node', 'connect', id);
    await ask(first, 'layout', 'assign', '-z', node.name, '-c', '100G', id.split('@')[0] ?? '');
  }
  await ask(first, 'layout', 'apply', '--version', '1');
  const importKey = () => succeeds(ask(first, 'key', 'import', '--yes', '-n', 'bench', accessKeyId, secretAccessKey));
  await until('Garage to accept a key', importKey, { withinMs: 60_000 });
  await ask(first, 'key', 'allow', '--create-bucket', 'bench');
}

/**
 * Each node runs a master, a volume server, a filer and the S3 gateway. `002` means two more copies in the rack. The
 * nodes use different ports, because SeaweedFS sends every call for one of its own ports to itself.
 */
const seaweedfs: OtherStore = {
  package: 'seaweedfs',
  title: (version) => `SeaweedFS ${version}`,
  hasTls: true,
  launch: async (program, nodes, tls) => {
    const credentials = [{ accessKey: accessKeyId, secretKey: secretAccessKey }];
    const identities = [{ name: 'bench', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }];
    const masters = nodes.map(({ address }, at) => `${address}:${9333 + at}`).join();
    for (const [at, node] of nodes.entries()) {
      const { address, local, files } = node;
      await writeFile(join(files, 's3.json'), JSON.stringify({ identities }));
      node.launch([
        ...['env', `--chdir=${local}`, `HOME=${local}`, program, `-logdir=${local}`, 'server', `-dir=${local}`],
        ...[`-ip=${address}`, `-master.port=${9333 + at}`, `-master.peers=${masters}`, '-master.telemetry=false'],
        ...['-master.defaultReplication=002', `-volume.port=${8080 + at}`, '-volume.max=100'],
        ...['-filer', `-filer.port=${8888 + at}`, `-filer.localSocket=${local}/filer.sock`],
        ...['-s3', `-s3.port=${s3Port}`, `-s3.port.grpc=${19_000 + at}`, '-s3.port.iceberg=0'],
        ...[`-s3.config=${local}/s3.json`, `-s3.localSocket=${local}/s3.sock`],
        ...(tls ? [`-s3.cert.file=${tls.certFile}`, `-s3.key.file=${tls.keyFile}`] : []),
      ]);
    }
  },
};

function succeeds(work: Promise<unknown>): Promise<boolean> {
  return work.then(
    () => true,
    () => false,
  );
}

export const otherStores: Readonly<Record<string, OtherStore>> = {
  minio,
  garage: garage({ syncs: false }),
  'garage-fsync': garage({ syncs: true }),
  seaweedfs,
};
