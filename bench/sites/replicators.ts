/** The three ways to get a bucket from the near end of a link to its far end. Every store keeps one copy. */
import { join } from 'node:path';
import { awsEnvironment } from '../../test/api/s3/stock-clients/python-tool.ts';
import { findProgram, type Missing, output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../test/project/deploy/conda.ts';
import { S3Client, type S3Target } from '../../test/support/client.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { command, startLinkedSites } from '../../test/support/linked-sites.ts';
import type { SlowLink } from '../../test/support/slow-link.ts';
import { until } from '../../test/support/until.ts';
import { minio, serviceKey, startS3Service } from '../../tools/engines/s3-services.ts';
import { bucket } from '../load/endpoint.ts';

/** The benchmark reaches both stores directly. Only their replication crosses the link. */
export type Replicator = {
  readonly name: string;
  readonly source: S3Target;
  readonly target: S3Target;
  /** Copies a folder of the bucket, if that does not happen by itself. */
  readonly sync?: (folder: string) => Promise<void>;
};

/** `folder` is empty. Whatever is started is added to `cleanUp`. */
export type Place = { readonly link: SlowLink; readonly folder: string; readonly cleanUp: AsyncDisposableStack };

export const replicators: Readonly<Record<string, (place: Place) => Promise<Replicator | Missing>>> = {
  copyset: startCopyset,
  minio: startMinio,
  rclone: startRclone,
};

export const oneCopy = ['--volumes', '1', '--replicas', '1'];

async function startCopyset({ link, folder, cleanUp }: Place): Promise<Replicator> {
  const { home, replica } = cleanUp.use(await startLinkedSites(folder, link, oneCopy));
  await createBucket(home.dev.ready);
  await command(home, 'bucket', 'replicate', bucket, '--sites', replica.name);
  // A new replica forwards reads to the home until its scan has ended, which would look like an instant arrival.
  await until('the replica to be in sync', async () => {
    const { replication = [] } = await replica.dev.status();
    return replication.some(({ links }) => links.some(({ state }) => state === 'in-sync'));
  });
  const target = { ...home.dev.ready, endpoint: replica.dev.ready.endpoint };
  return { name: 'Copyset', source: home.dev.ready, target };
}

/** Bucket replication with its default settings. It requires versioning. */
async function startMinio({ link, folder, cleanUp }: Place): Promise<Replicator | Missing> {
  const server = await programsOf('minio', [minio.condaPackage]);
  if ('missing' in server) return server;
  const client = await programsOf('minio-client', ['minio-client']);
  if ('missing' in client) return client;
  const start = async () => {
    const { endpoint } = cleanUp.adopt(await startS3Service(minio, server.bin), (running) => running.stop());
    return { endpoint, ...serviceKey };
  };
  const [source, target] = [await start(), await start()];
  const withKey = (url: string) => url.replace('://', `://${serviceKey.accessKeyId}:${serviceKey.secretAccessKey}@`);
  const env = { HOME: folder, MC_HOST_source: withKey(source.endpoint), MC_HOST_target: withKey(target.endpoint) };
  const mc = (...args: readonly string[]) => output(join(client.bin, 'mc'), args, env);
  for (const alias of ['source', 'target']) await mc('mb', '--with-versioning', `${alias}/${bucket}`);
  const remote = `${withKey(await throughLink(link, target))}/${bucket}`;
  await mc('replicate', 'add', `source/${bucket}`, '--remote-bucket', remote);
  return { name: `MinIO ${minio.condaPackage.split('=')[1]}`, source, target };
}

/** With its default of four transfers, rclone would spend most of its time waiting for the link's delay. */
const rcloneFlags = ['--transfers=64', '--checkers=64', '--checksum', '--track-renames', '--s3-no-check-bucket'];

/** rclone runs at the near end, between two Copyset stores that do not know each other. */
async function startRclone({ link, folder, cleanUp }: Place): Promise<Replicator | Missing> {
  const rclone = findProgram('rclone');
  if ('missing' in rclone) return rclone;
  const start = async (name: string) => {
    const { ready } = cleanUp.use(await startDev(join(folder, name), ...oneCopy));
    await createBucket(ready);
    return ready;
  };
  const [source, target] = [await start('source'), await start('target')];
  const remote = ({ accessKeyId, secretAccessKey }: S3Target, endpoint: string) =>
    `:s3,provider=Other,endpoint='${endpoint}',access_key_id=${accessKeyId},secret_access_key='${secretAccessKey}':`;
  const remotes = [remote(source, source.endpoint), remote(target, await throughLink(link, target))];
  const run = (...args: readonly string[]) => output(rclone.path, args, { ...awsEnvironment(source), HOME: folder });
  const sync = async (path: string) => {
    await run('sync', ...rcloneFlags, ...remotes.map((each) => `${each}${bucket}/${path}`));
  };
  return { name: /^rclone v[\d.]+/.exec(await run('version'))?.[0] ?? 'rclone', source, target, sync };
}

async function throughLink(link: SlowLink, { endpoint }: S3Target): Promise<string> {
  return `http://${await link.expose('far', Number(new URL(endpoint).port))}`;
}

async function createBucket(store: S3Target): Promise<void> {
  using client = new S3Client(store);
  await client.createBucket(bucket);
}
