/** Starts MinIO, Garage or SeaweedFS as a single server on the loopback address, with one access key. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freePorts, hasEnded, kill } from './child.ts';

/** Garage accepts only keys of this form. */
export const serviceKey = { accessKeyId: `GK${'1'.repeat(24)}`, secretAccessKey: '2'.repeat(64) };

/** `bin` is the folder with the programs. The first port is that of the S3 API. */
type Installation = { readonly bin: string; readonly folder: string; readonly ports: readonly number[] };

export type S3Service = {
  readonly name: string;
  /** The package of conda-forge, with its version. */
  readonly condaPackage: string;
  /** This path answers with a server error until the service is ready. The default is the root. */
  readonly healthPath?: string;
  /** Writes the configuration, and returns the program with its arguments. */
  configure(at: Installation): Promise<readonly string[]>;
  /** Runs once, after the first start. */
  initialize?(at: Installation): Promise<void>;
};

export type RunningS3Service = {
  readonly endpoint: string;
  /** Contains the configuration and the data. */
  readonly folder: string;
  /** Kills the server, and starts it again with its data. */
  restart(): Promise<void>;
  stop(): Promise<void>;
};

export const minio: S3Service = {
  name: 'MinIO',
  condaPackage: 'minio-server=2025.01.20',
  healthPath: '/minio/health/cluster',
  configure: async ({ bin, folder, ports }) => [
    ...['env', `MINIO_ROOT_USER=${serviceKey.accessKeyId}`, `MINIO_ROOT_PASSWORD=${serviceKey.secretAccessKey}`],
    ...['MINIO_UPDATE=off', 'MINIO_BROWSER=off', join(bin, 'minio'), 'server', '--quiet'],
    ...['--address', `127.0.0.1:${ports[0]}`, join(folder, 'data')],
  ],
};

export const garage: S3Service = {
  name: 'Garage',
  condaPackage: 'garage=2.2.0',
  configure: async ({ bin, folder, ports }) => {
    const lines = [
      `metadata_dir = "${folder}/meta"`,
      `data_dir = "${folder}/data"`,
      'db_engine = "sqlite"',
      'replication_factor = 1',
      'metadata_fsync = true',
      'data_fsync = true',
      `rpc_bind_addr = "127.0.0.1:${ports[1]}"`,
      `rpc_public_addr = "127.0.0.1:${ports[1]}"`,
      `rpc_secret = "${'3'.repeat(64)}"`,
      '[s3_api]',
      's3_region = "us-east-1"',
      `api_bind_addr = "127.0.0.1:${ports[0]}"`,
    ];
    await writeFile(join(folder, 'garage.toml'), lines.join('\n'));
    return [join(bin, 'garage'), '-c', join(folder, 'garage.toml'), 'server'];
  },
  initialize: async ({ bin, folder }) => {
    const run = async (...args: readonly string[]) =>
      (await promisify(execFile)(join(bin, 'garage'), ['-c', join(folder, 'garage.toml'), ...args])).stdout;
    const [node = ''] = (await run('node', 'id', '-q')).split('@');
    await run('layout', 'assign', '-z', 'zone', '-c', '100G', node);
    await run('layout', 'apply', '--version', '1');
    await run('key', 'import', '--yes', '-n', 'copyset', serviceKey.accessKeyId, serviceKey.secretAccessKey);
    await run('key', 'allow', '--create-bucket', 'copyset');
  },
};

export const seaweedfs: S3Service = {
  name: 'SeaweedFS',
  condaPackage: 'seaweedfs=4.18',
  configure: async ({ bin, folder, ports }) => {
    const credentials = [{ accessKey: serviceKey.accessKeyId, secretKey: serviceKey.secretAccessKey }];
    const identities = [{ name: 'copyset', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }];
    await writeFile(join(folder, 's3.json'), JSON.stringify({ identities }));
    const listeners = ['s3', 'master', 'volume', 'filer'].flatMap((part) => [`${part}.port`, `${part}.port.grpc`]);
    return [
      ...[join(bin, 'weed'), `-logdir=${folder}`, 'server', `-dir=${folder}`, '-ip=127.0.0.1', '-volume.max=100'],
      ...['-s3', `-s3.config=${folder}/s3.json`, '-s3.port.iceberg=0'],
      ...listeners.map((listener, at) => `-${listener}=${ports[at]}`),
    ];
  },
};

const readyWithinMs = 120_000;

export async function startS3Service(service: S3Service, bin: string): Promise<RunningS3Service> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-s3-service-'));
  const at = { bin, folder, ports: await freePorts(8) };
  const endpoint = `http://127.0.0.1:${at.ports[0]}`;
  const healthUrl = endpoint + (service.healthPath ?? '/');
  const [program = '', ...args] = await service.configure(at);
  const launch = () =>
    spawn(program, args, { stdio: 'ignore', cwd: folder, env: { PATH: process.env.PATH, HOME: folder } });
  let child = launch();
  const stop = async () => {
    await kill(child);
    await rm(folder, { recursive: true, force: true });
  };
  try {
    await untilAnswered(child, healthUrl);
    await service.initialize?.(at);
  } catch (error) {
    await stop();
    throw error;
  }
  const restart = async () => {
    await kill(child);
    child = launch();
    await untilAnswered(child, healthUrl);
  };
  return { endpoint, folder, restart, stop };
}

/** A server that is ready may still refuse the anonymous request. */
async function untilAnswered(child: ChildProcess, endpoint: string): Promise<void> {
  for (const start = performance.now(); performance.now() < start + readyWithinMs; await wait(100)) {
    if (hasEnded(child)) throw new Error(`${child.spawnargs.join(' ')} ended`);
    const response = await fetch(endpoint, { method: 'HEAD' }).catch(() => undefined);
    if (response !== undefined && response.status < 500) return;
  }
  throw new Error(`${endpoint} did not answer within ${readyWithinMs} ms`);
}
